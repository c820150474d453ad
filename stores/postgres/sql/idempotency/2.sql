-- The last renewal of a running execution. It has a row of its own, because a transaction above
-- READ COMMITTED cannot finish a key that was updated after the transaction began.
CREATE TABLE mainstay.idempotency_renewals (
    key bytea PRIMARY KEY,
    -- The renewal counts while the key has this owner and is not finished.
    owner bytea NOT NULL,
    lease_until timestamptz NOT NULL,
    expires_at timestamptz NOT NULL
);
CREATE INDEX ON mainstay.idempotency_renewals (expires_at);

-- Roles that may use the keys may use their renewals.
DO $$
DECLARE
    granted record;
BEGIN
    FOR granted IN
        SELECT privilege_type, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC') AS role
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        WHERE reltype = pg_typeof(NULL::mainstay.idempotency)
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', granted.privilege_type,
            pg_typeof(NULL::mainstay.idempotency_renewals), granted.role);
    END LOOP;
END $$;

-- Keeps a statement from taking a key away if it has missed a renewal. The key gets the times of
-- the renewal instead, and the statement changes no row. Statements of the first release miss all
-- renewals.
CREATE FUNCTION mainstay.apply_renewal() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE mainstay.idempotency k SET lease_until = r.lease_until, expires_at = r.expires_at
    FROM mainstay.idempotency_renewals r
    WHERE k.key = OLD.key AND r.key = OLD.key AND r.owner = OLD.owner
        AND r.lease_until > OLD.lease_until;
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
END $$;
CREATE TRIGGER taken_over BEFORE UPDATE ON mainstay.idempotency FOR EACH ROW
    WHEN (OLD.lease_until IS NOT NULL AND NEW.owner <> OLD.owner)
    EXECUTE FUNCTION mainstay.apply_renewal();
CREATE TRIGGER expired BEFORE DELETE ON mainstay.idempotency FOR EACH ROW
    WHEN (OLD.lease_until IS NOT NULL AND OLD.expires_at <= clock_timestamp())
    EXECUTE FUNCTION mainstay.apply_renewal();

-- Stores the result of a key in the caller's transaction, or raises an error.
--
-- ON CONFLICT finds the row without a predicate lock. An UPDATE would take one on a page or on the
-- table, and serializable transactions with different keys would abort each other.
CREATE FUNCTION mainstay.finish(
    _key bytea, _fingerprint bytea, _owner bytea, _record bytea, _tombstone text,
    _retention_micros bigint, _wait_millis bigint DEFAULT 5000
) RETURNS void LANGUAGE plpgsql
-- This clause restores the caller's setting when the function returns.
SET lock_timeout = 0 AS $$
BEGIN
    IF num_nulls(_key, _fingerprint, _owner, _retention_micros, _wait_millis) > 0
        OR num_nulls(_record, _tombstone) <> 1
    THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'either the record or the tombstone must be NULL, and nothing else';
    END IF;
    PERFORM set_config('lock_timeout', _wait_millis::text, true);
    INSERT INTO mainstay.idempotency AS known
        (key, fingerprint, owner, attempt, record, tombstone, expires_at)
    VALUES (_key, _fingerprint, _owner, 1, _record, _tombstone,
        clock_timestamp() + _retention_micros * interval '1 microsecond')
    ON CONFLICT (key) DO UPDATE SET
        fingerprint = _fingerprint, owner = _owner, record = _record, tombstone = _tombstone,
        lease_until = NULL,
        expires_at = clock_timestamp() + _retention_micros * interval '1 microsecond'
    WHERE CASE
        WHEN known.owner = _owner THEN known.lease_until IS NOT NULL
        ELSE known.expires_at <= clock_timestamp()
            OR known.owner IS NULL AND known.fingerprint = _fingerprint
    END;
    IF FOUND THEN
        RETURN;
    ELSIF EXISTS (SELECT FROM mainstay.idempotency WHERE key = _key AND owner = _owner) THEN
        RAISE SQLSTATE 'MS001' USING MESSAGE = 'an earlier transaction has finished the key';
    END IF;
    RAISE SQLSTATE 'MS002' USING MESSAGE = 'another execution has taken the key over';
END $$;
