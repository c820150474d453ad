-- Locks the token of a term until the caller's transaction ends, or raises an error.
CREATE FUNCTION mainstay.fence(_name text, _token bigint, _idle_millis bigint DEFAULT 5000)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    idle CONSTANT text = 'idle_in_transaction_session_timeout';
    leases oid;
    ends timestamptz;
BEGIN
    -- Without the end of the lease, overlapping transactions could keep the row locked for ever.
    SELECT tableoid, expires_at INTO leases, ends FROM mainstay.leases
    WHERE name = _name AND token = _token AND expires_at > now() FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE SQLSTATE 'MS003' USING MESSAGE = 'the term has ended';
    ELSIF ends <= clock_timestamp() THEN
        -- Above READ COMMITTED, the snapshot may hide a renewal. This lock fails if it does.
        BEGIN
            PERFORM FROM mainstay.leases WHERE name = _name FOR SHARE;
            RAISE SQLSTATE 'MS003' USING MESSAGE = 'the term has ended';
        EXCEPTION WHEN serialization_failure THEN
            -- The end of the renewed lease cannot be read. No other term has begun.
        END;
    END IF;

    -- Lets a candidate find this transaction in `pg_locks`, which does not show locks of rows.
    PERFORM pg_advisory_xact_lock_shared(leases::integer, hashtext(_name || ' ' || _token));

    -- Ends the transaction if the client hangs between two statements. A lower limit is kept.
    PERFORM set_config(idle, least(
        nullif(1000 * extract(epoch FROM current_setting(idle)::interval), 0)::bigint,
        _idle_millis)::text, true);

    -- Ends the transaction if the client closes its connection during a statement.
    IF current_setting('client_connection_check_interval', true) = '0' THEN
        BEGIN
            PERFORM set_config('client_connection_check_interval', '250', true);
        EXCEPTION WHEN invalid_parameter_value THEN
            -- The operating system of the server cannot check connections.
        END;
    END IF;
END $$;
