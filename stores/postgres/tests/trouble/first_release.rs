//! Statements of the first release, as its processes send them. This file never changes.

pub(crate) const KEY_INSERT: &str = "
INSERT INTO mainstay.idempotency (key, fingerprint, owner, attempt, lease_until, expires_at)
SELECT $1, $2, $3, 1,
    clock_timestamp() + $4 * interval '1 microsecond',
    clock_timestamp() + greatest($4, $5) * interval '1 microsecond'
WHERE NOT EXISTS (SELECT FROM mainstay.idempotency WHERE key = $1)
ON CONFLICT (key) DO NOTHING";

pub(crate) const KEY_FIND: &str = "
SELECT fingerprint, owner, attempt,
    extract(epoch FROM lease_until - clock_timestamp())::float8,
    record, tombstone
FROM mainstay.idempotency
WHERE key = $1 AND expires_at > clock_timestamp()";

pub(crate) const KEY_TAKE: &str = "
UPDATE mainstay.idempotency SET
    attempt = CASE
        WHEN expires_at <= clock_timestamp() THEN 1
        WHEN owner = $3 THEN attempt
        ELSE attempt + 1
    END,
    fingerprint = $2, owner = $3, record = NULL, tombstone = NULL,
    lease_until = clock_timestamp() + $4 * interval '1 microsecond',
    expires_at = clock_timestamp() + greatest($4, $5) * interval '1 microsecond'
WHERE key = $1 AND (expires_at <= clock_timestamp() OR fingerprint = $2
    AND (owner = $3 AND lease_until IS NOT NULL OR $6 AND lease_until <= clock_timestamp()))
RETURNING attempt";

pub(crate) const KEY_FINISH: &str = "
UPDATE mainstay.idempotency SET
    lease_until = NULL, record = $3, tombstone = $4,
    expires_at = clock_timestamp() + $5 * interval '1 microsecond'
WHERE key = $1 AND owner = $2 AND lease_until IS NOT NULL";

pub(crate) const KEY_CLEAN: &str = "
DELETE FROM mainstay.idempotency WHERE key = ANY (ARRAY(
    SELECT key FROM mainstay.idempotency WHERE expires_at <= now()
    ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED))";

pub(crate) const LEASE_TAKE: &str = "
UPDATE mainstay.leases SET
    token = greatest(token, $3) + 1, holder = $4, node = $5,
    expires_at = clock_timestamp() + $6 * interval '1 microsecond'
WHERE name = $1 AND token = $2 AND (holder IS NULL OR expires_at <= clock_timestamp())
    AND name = (SELECT name FROM mainstay.leases WHERE name = $1 FOR UPDATE SKIP LOCKED)
RETURNING token";

pub(crate) const LEASE_RENEW: &str = "
UPDATE mainstay.leases SET expires_at = clock_timestamp() + $4 * interval '1 microsecond'
WHERE name = $1 AND token = $2 AND holder = $3";

pub(crate) const FENCE_CHECK: &str = "
SELECT set_config('idle_in_transaction_session_timeout', (1000 * extract(epoch FROM least(
    nullif(current_setting('idle_in_transaction_session_timeout')::interval, interval '0'),
    $3 * interval '1 microsecond')))::bigint::text, true)
FROM (SELECT FROM mainstay.leases WHERE name = $1 AND token = $2 FOR KEY SHARE) AS term";

pub(crate) const OUTBOX_STAGE: &str = "
WITH new AS MATERIALIZED (
    SELECT gen_random_uuid() AS id
), message AS (
    INSERT INTO mainstay.outbox_messages (id, key, topic, header_names, header_values, payload)
    SELECT id, coalesce($1, id::text), $2, $3, $4, $5 FROM new
    RETURNING id, key
), arrival AS (
    INSERT INTO mainstay.outbox_arrivals (key) SELECT key FROM message WHERE $1 IS NOT NULL
), queue AS (
    INSERT INTO mainstay.outbox_queues (key, due)
    SELECT key, clock_timestamp() FROM message WHERE $1 IS NULL
)
SELECT id::text FROM message";

pub(crate) const OUTBOX_ADMIT: &str = "
WITH quick AS MATERIALIZED (
    SELECT set_config('synchronous_commit', 'off', true)
), arrived AS (
    DELETE FROM mainstay.outbox_arrivals WHERE number = ANY (ARRAY(
        SELECT number FROM mainstay.outbox_arrivals ORDER BY number LIMIT $1
        FOR UPDATE SKIP LOCKED
    ))
    RETURNING key
)
INSERT INTO mainstay.outbox_queues (key, due)
SELECT key, clock_timestamp() FROM arrived, quick GROUP BY key ORDER BY key
ON CONFLICT (key) DO UPDATE SET has_more = true";

pub(crate) const OUTBOX_CLAIM: &str = "
WITH quick AS MATERIALIZED (
    SELECT set_config('synchronous_commit', 'off', true)
), due AS MATERIALIZED (
    SELECT key FROM mainstay.outbox_queues WHERE due <= statement_timestamp()
    ORDER BY due LIMIT $1 FOR UPDATE SKIP LOCKED
), claimed AS (
    UPDATE mainstay.outbox_queues q
    SET due = clock_timestamp() + make_interval(secs => $2), lost = q.lost + 1
    FROM due, quick WHERE q.key = due.key
    RETURNING q.key, q.due, q.lost
)
SELECT c.key, c.due, c.lost, m.number, m.attempts, m.id::text, m.topic, m.header_names,
    m.header_values, m.payload
FROM claimed c LEFT JOIN LATERAL (
    SELECT *, sum(octet_length(payload) + 1) OVER (ORDER BY number) - octet_length(payload) AS size
    FROM (
        SELECT * FROM mainstay.outbox_messages m
        WHERE (m.key, m.number) >= (c.key, 0) AND m.key <= c.key AND m.state = 0
        ORDER BY m.key, m.number LIMIT $3
    ) first
) m ON m.size <= CASE c.lost WHEN 1 THEN $4 ELSE 1 END
ORDER BY c.key, m.number";

pub(crate) const OUTBOX_FINISH: &str = "
WITH quick AS MATERIALIZED (
    SELECT set_config('synchronous_commit', 'off', true)
), delivered AS (
    UPDATE mainstay.outbox_messages SET state = 1, settled_at = clock_timestamp()
    FROM quick WHERE number = ANY ($3) AND state = 0
), held AS MATERIALIZED (
    SELECT q.key, q.has_more
    FROM mainstay.outbox_queues q JOIN unnest($1, $2) AS c (key, lease)
        ON q.key = c.key AND q.due = c.lease
    ORDER BY q.key FOR UPDATE OF q
), emptied AS (
    DELETE FROM mainstay.outbox_queues q USING held h
    WHERE q.key = h.key AND NOT h.has_more AND (
        SELECT m.number FROM mainstay.outbox_messages m
        WHERE (m.key, m.number) >= (h.key, 0) AND m.key <= h.key AND m.state = 0
            AND m.number <> ALL ($3)
        ORDER BY m.key, m.number LIMIT 1
    ) IS NULL
    RETURNING q.key
)
UPDATE mainstay.outbox_queues q SET due = clock_timestamp(), lost = 0, has_more = false
FROM held h WHERE q.key = h.key AND NOT EXISTS (SELECT FROM emptied e WHERE e.key = h.key)";

/// If this returns no row for one of its files, the first release applies the file again.
pub(crate) const IS_APPLIED: &str =
    "SELECT FROM mainstay.migrations WHERE part = $1 AND version = $2";
