-- The tables of all outboxes with a name. Relays of the first release take every message of the
-- other tables, so those stay with the outbox without a name.
--
-- The columns are the same. Each key begins with the name of its outbox and a slash.
CREATE TABLE mainstay.named_outbox_messages (
    LIKE mainstay.outbox_messages INCLUDING DEFAULTS INCLUDING IDENTITY,
    outbox text COLLATE "C" GENERATED ALWAYS AS (split_part(key, '/', 1)) STORED,
    PRIMARY KEY (number)
) WITH (autovacuum_vacuum_scale_factor = 0.01);
CREATE INDEX ON mainstay.named_outbox_messages (key, number) WHERE state = 0;
CREATE INDEX ON mainstay.named_outbox_messages (outbox, staged_at) WHERE state = 0;
CREATE INDEX ON mainstay.named_outbox_messages (outbox, settled_at) WHERE state = 1;
CREATE INDEX ON mainstay.named_outbox_messages (outbox, number) WHERE state = 2;

CREATE TABLE mainstay.named_outbox_queues (
    LIKE mainstay.outbox_queues INCLUDING DEFAULTS,
    outbox text COLLATE "C" GENERATED ALWAYS AS (split_part(key, '/', 1)) STORED,
    PRIMARY KEY (key)
);
CREATE INDEX ON mainstay.named_outbox_queues (outbox, due);

CREATE TABLE mainstay.named_outbox_arrivals (
    LIKE mainstay.outbox_arrivals INCLUDING IDENTITY,
    outbox text COLLATE "C" GENERATED ALWAYS AS (split_part(key, '/', 1)) STORED,
    PRIMARY KEY (outbox, number)
);

-- Roles that may use the outbox without a name may use the others.
DO $$
DECLARE
    granted record;
BEGIN
    FOR granted IN
        SELECT new, privilege_type, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC') AS role
        FROM (VALUES
            (pg_typeof(NULL::mainstay.outbox_messages),
                pg_typeof(NULL::mainstay.named_outbox_messages)),
            (pg_typeof(NULL::mainstay.outbox_queues),
                pg_typeof(NULL::mainstay.named_outbox_queues)),
            (pg_typeof(NULL::mainstay.outbox_arrivals),
                pg_typeof(NULL::mainstay.named_outbox_arrivals))
        ) AS tables (old, new)
        JOIN pg_class ON reltype = old, aclexplode(coalesce(relacl, acldefault('r', relowner)))
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', granted.privilege_type, granted.new, granted.role);
    END LOOP;
END $$;

-- Adds a message to the caller's transaction and returns its id, or raises an error.
--
-- A message without a key has a queue of its own, which no other transaction can have. A message
-- with a key leaves an arrival instead, so that transactions never wait for a queue.
CREATE FUNCTION mainstay.stage(
    _outbox text, _topic text, _key text, _payload bytea,
    _header_names text[] DEFAULT '{}', _header_values bytea[] DEFAULT '{}'
) RETURNS uuid LANGUAGE plpgsql AS $$
DECLARE
    new_id CONSTANT uuid = gen_random_uuid();
    new_key CONSTANT text = concat(_outbox || '/', coalesce(_key, new_id::text));
BEGIN
    IF _outbox COLLATE "C" !~ '^[A-Za-z0-9_.-]{1,63}$' THEN
        RAISE invalid_parameter_value USING MESSAGE = format(
            'the outbox is %L; use NULL, or 1 to 63 letters, digits, "_", "." and "-"', _outbox);
    ELSIF cardinality(_header_names) <> cardinality(_header_values)
        OR num_nulls(VARIADIC _header_names) + num_nulls(VARIADIC _header_values) > 0
    THEN
        RAISE invalid_parameter_value USING MESSAGE = 'each header needs a name and a value';
    END IF;
    IF _outbox IS NULL THEN
        INSERT INTO mainstay.outbox_messages (id, key, topic, header_names, header_values, payload)
        VALUES (new_id, new_key, _topic, _header_names, _header_values, _payload);
        IF _key IS NULL THEN
            INSERT INTO mainstay.outbox_queues (key, due) VALUES (new_key, clock_timestamp());
        ELSE
            INSERT INTO mainstay.outbox_arrivals (key) VALUES (new_key);
        END IF;
    ELSE
        INSERT INTO mainstay.named_outbox_messages
            (id, key, topic, header_names, header_values, payload)
        VALUES (new_id, new_key, _topic, _header_names, _header_values, _payload);
        IF _key IS NULL THEN
            INSERT INTO mainstay.named_outbox_queues (key, due) VALUES (new_key, clock_timestamp());
        ELSE
            INSERT INTO mainstay.named_outbox_arrivals (key) VALUES (new_key);
        END IF;
    END IF;
    RETURN new_id;
END $$;
