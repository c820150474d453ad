-- Lets logical replication identify an arrival by its number. The primary key has a generated
-- column, which is not published. So a DELETE stops a subscriber, and PostgreSQL 18 rejects it.
--
-- This file may run any number of times. It keeps a replica identity that an administrator has set.
DO $$
DECLARE
    arrivals CONSTANT regclass =
        (SELECT typrelid FROM pg_type WHERE oid = pg_typeof(NULL::mainstay.named_outbox_arrivals));
    callers_timeout CONSTANT text = current_setting('lock_timeout');
    index_name name;
BEGIN
    IF (SELECT relreplident IN ('f', 'n') OR EXISTS (
            SELECT FROM pg_index WHERE indrelid = arrivals
                AND (indisreplident OR relreplident = 'd' AND indisprimary AND indnkeyatts = 1))
        FROM pg_class WHERE oid = arrivals)
    THEN
        RETURN;
    END IF;

    -- Keeps the primary key if the publications rely on its generated column. PostgreSQL 18 can
    -- publish that column. The JSON form lets older servers, whose view has fewer columns, run this.
    IF (SELECT bool_or(entry ->> 'rowfilter' LIKE '%outbox%')
            OR bool_and(jsonb_exists(entry -> 'attnames', 'outbox'))
                AND current_setting('server_version_num')::int >= 180000
        FROM pg_publication_tables AS published JOIN pg_publication USING (pubname),
            to_jsonb(published) AS entry
        WHERE pubdelete AND ARRAY[schemaname, tablename]::text[] =
            (pg_identify_object_as_address('pg_class'::regclass, arrivals, 0)).object_names)
    THEN
        RETURN;
    END IF;

    -- Transactions that stage a message queue behind the wait for the lock.
    PERFORM set_config('lock_timeout', coalesce(nullif(callers_timeout, '0'), '5s'), true);
    -- Takes the strongest lock first, because a later upgrade could deadlock. Unlike LOCK TABLE,
    -- this fails without waiting if the role does not own the table.
    ALTER TABLE mainstay.named_outbox_arrivals REPLICA IDENTITY DEFAULT;
    PERFORM set_config('lock_timeout', callers_timeout, true);

    -- The first round finds an index that an administrator has built with CONCURRENTLY.
    FOR round IN 1..2 LOOP
        SELECT relname INTO index_name
        FROM pg_index JOIN pg_class ON oid = indexrelid
            JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
        WHERE indrelid = arrivals AND attname = 'number' AND indnatts = 1
            AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL;
        EXIT WHEN FOUND;
        -- With NULLS FIRST, the index does not match a relay's ORDER BY number. Otherwise the
        -- planner may prefer it to the primary key, and read the arrivals of all other outboxes.
        CREATE UNIQUE INDEX ON mainstay.named_outbox_arrivals (number NULLS FIRST);
    END LOOP;
    EXECUTE format('ALTER TABLE %s REPLICA IDENTITY USING INDEX %I', arrivals, index_name);
END $$;
