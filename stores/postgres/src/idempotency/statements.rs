//! The statements for keys.
//!
//! - Each reads the server's clock by `clock_timestamp()`, which advances during a transaction and
//!   while the statement waits for another one.
//! - An `UPDATE` that had to wait computes its values again, from the row as it is then. The values
//!   of an `INSERT` are computed before it waits, so no lease of a known row comes from them.
//! - A row is claimed and read by two statements, because a single one would not see a row that was
//!   inserted after it began.
//! - A renewal has its own row, and the later expiry of the two rows counts. If a statement would
//!   take over a key without having seen its renewal, a trigger makes it change no row.
//! - A claim locks its owner until its commit is visible, and a release waits for that lock. A
//!   `DELETE` alone neither sees nor waits for an insert that waits for a standby.

use crate::Tables;
use crate::write_batch::WriteBatcher;

/// The statements, with the names of the tables.
#[derive(Debug)]
pub(super) struct Statements {
    pub(super) insert: String,
    pub(super) find: String,
    pub(super) find_to_replay: String,
    pub(super) take: String,
    pub(super) renew: String,
    pub(super) end_lease: String,
    pub(super) finish: String,
    pub(super) finish_many: WriteBatcher,
    pub(super) finish_missing: String,
    pub(super) finish_in: String,
    pub(super) abandon: String,
    pub(super) release: String,
    pub(super) purge: String,
    pub(super) clean: String,
}

impl Statements {
    pub(super) fn new(tables: &Tables) -> Self {
        Self {
            insert: tables.sql(INSERT),
            find: tables.sql(FIND),
            find_to_replay: tables.sql(&format!("{FIND}{AWAIT_STANDBY}")),
            take: tables.sql(TAKE),
            renew: tables.sql(RENEW),
            end_lease: tables.sql(END_LEASE),
            finish: tables.sql(FINISH),
            finish_many: WriteBatcher::new("finish", tables.sql(FINISH_MANY)),
            finish_missing: tables.sql(FINISH_MISSING),
            finish_in: tables.sql("mainstay.finish"),
            abandon: tables.sql(ABANDON),
            release: tables.sql(RELEASE),
            purge: tables.sql(PURGE),
            clean: tables.sql(CLEAN),
        }
    }
}

/// Claims a new key. `NOT EXISTS` keeps duplicates from waiting for a transaction that finishes the
/// key.
const INSERT: &str = "
INSERT INTO mainstay.idempotency (key, fingerprint, owner, attempt, lease_until, expires_at)
SELECT $1, $2, $3, 1,
    clock_timestamp() + $4 * interval '1 microsecond',
    clock_timestamp() + greatest($4, $5) * interval '1 microsecond'
FROM pg_advisory_xact_lock_shared($6)
WHERE NOT EXISTS (SELECT FROM mainstay.idempotency WHERE key = $1)
ON CONFLICT (key) DO NOTHING RETURNING 1";

/// Reads a key that has not expired.
const FIND: &str = "
SELECT fingerprint, k.owner, attempt, record, tombstone,
    extract(epoch FROM greatest(k.lease_until, r.lease_until) - clock_timestamp())::float8 AS left
FROM mainstay.idempotency k LEFT JOIN mainstay.idempotency_renewals r
    ON r.key = $1 AND r.owner = k.owner AND k.lease_until IS NOT NULL
WHERE k.key = $1 AND greatest(k.expires_at, r.expires_at) > clock_timestamp()";

/// Appended to [`FIND`], so that its commit waits until the synchronous standbys have the result.
///
/// A result can be visible before the standbys have it, if an operator or a restart ended its
/// commit's wait. Locking the row writes to the WAL after that result. The condition is always
/// true.
const AWAIT_STANDBY: &str = "
    AND 0 <= (SELECT count(*) FROM (
        SELECT FROM mainstay.idempotency WHERE key = $1 AND lease_until IS NULL
            AND current_setting('synchronous_standby_names') <> '' FOR KEY SHARE
    ) locked)";

/// Claims a known key that has expired, that has the same owner, or whose lease has expired.
const TAKE: &str = "
UPDATE mainstay.idempotency SET
    attempt = CASE
        WHEN expires_at <= clock_timestamp() THEN 1
        WHEN owner = $3 THEN attempt
        ELSE attempt + 1
    END,
    fingerprint = $2, owner = $3, record = NULL, tombstone = NULL,
    lease_until = clock_timestamp() + $4 * interval '1 microsecond',
    expires_at = clock_timestamp() + greatest($4, $5) * interval '1 microsecond'
FROM pg_advisory_xact_lock_shared($6)
WHERE key = $1 AND (expires_at <= clock_timestamp() OR fingerprint = $2
    AND (owner = $3 AND lease_until IS NOT NULL OR $7 AND lease_until <= clock_timestamp()))
RETURNING attempt";

/// The lock makes a takeover wait until its trigger can see the renewal.
const RENEW: &str = "
INSERT INTO mainstay.idempotency_renewals
SELECT $1, $2, clock_timestamp() + $3 * interval '1 microsecond',
    clock_timestamp() + greatest($3, $4) * interval '1 microsecond'
FROM (
    SELECT FROM mainstay.idempotency WHERE key = $1 AND owner = $2 AND lease_until IS NOT NULL
        AND clock_timestamp() < greatest(expires_at, (
            SELECT expires_at FROM mainstay.idempotency_renewals WHERE key = $1 AND owner = $2))
    FOR SHARE
) held
ON CONFLICT (key) DO UPDATE SET
    owner = $2, lease_until = excluded.lease_until, expires_at = excluded.expires_at
RETURNING 1";

/// Runs after a renewal with a lease of zero. Otherwise the longer lease in the key's row counts.
const END_LEASE: &str = "
UPDATE mainstay.idempotency SET lease_until = least(lease_until, clock_timestamp())
WHERE key = $1 AND owner = $2 AND lease_until IS NOT NULL RETURNING 1";

const FINISH: &str = "
UPDATE mainstay.idempotency SET
    lease_until = NULL, record = $3, tombstone = $4,
    expires_at = clock_timestamp() + $5 * interval '1 microsecond'
WHERE key = $1 AND owner = $2 AND lease_until IS NOT NULL RETURNING 1";

/// Does [`FINISH`] for a batch. It skips a key that a transaction has locked.
const FINISH_MANY: &str = "
WITH held AS MATERIALIZED (
    SELECT w.* FROM unnest($1, $2, $3, $4, $5) WITH ORDINALITY
        AS w (key, owner, record, tombstone, retention, place),
    LATERAL (
        SELECT FROM mainstay.idempotency
        WHERE key = w.key AND owner = w.owner AND lease_until IS NOT NULL
        FOR NO KEY UPDATE SKIP LOCKED
    ) locked
)
UPDATE mainstay.idempotency k SET
    lease_until = NULL, record = h.record, tombstone = h.tombstone,
    expires_at = clock_timestamp() + h.retention * interval '1 microsecond'
FROM held h WHERE k.key = ANY (ARRAY(SELECT key FROM held)) AND k.key = h.key
RETURNING h.place";

/// Finishes a key that is missing, has expired or has no owner.
const FINISH_MISSING: &str = "
INSERT INTO mainstay.idempotency AS known
    (key, owner, record, tombstone, expires_at, fingerprint, attempt)
VALUES ($1, $2, $3, $4, clock_timestamp() + $5 * interval '1 microsecond', $6, 1)
ON CONFLICT (key) DO UPDATE SET
    lease_until = NULL, owner = $2, record = $3, tombstone = $4, fingerprint = $6,
    expires_at = clock_timestamp() + $5 * interval '1 microsecond'
WHERE known.expires_at <= clock_timestamp() OR known.owner IS NULL AND known.fingerprint = $6
RETURNING 1";

/// Leaves an unfinished key without an owner, so that its outcome is unknown. It waits for a commit
/// that is under way.
const ABANDON: &str = "
INSERT INTO mainstay.idempotency AS known (key, fingerprint, attempt, lease_until, expires_at)
VALUES ($1, $3, 1, clock_timestamp(), clock_timestamp() + $4 * interval '1 microsecond')
ON CONFLICT (key) DO UPDATE SET
    owner = NULL, lease_until = excluded.lease_until, expires_at = excluded.expires_at
WHERE known.owner = $2 AND known.lease_until IS NOT NULL
RETURNING 1";

/// Waits until the claims of an owner that are still in flight have committed or rolled back.
pub(super) const AWAIT_CLAIMS: &str = "SELECT 1 FROM pg_advisory_xact_lock($1)";

/// Frees the key of a first claim. After a takeover, the key stays without an owner, because an
/// earlier execution may have run.
const RELEASE: &str = "
WITH kept AS (
    SELECT max(expires_at) AS until FROM mainstay.idempotency_renewals WHERE key = $1 AND owner = $2
), freed AS (
    DELETE FROM mainstay.idempotency
    WHERE key = $1 AND owner = $2 AND lease_until IS NOT NULL AND attempt = 1
        AND greatest(expires_at, (TABLE kept)) > clock_timestamp()
    RETURNING 1
), lapsed AS (
    UPDATE mainstay.idempotency SET
        owner = NULL, lease_until = clock_timestamp(),
        expires_at = greatest(expires_at, (TABLE kept))
    WHERE key = $1 AND owner = $2 AND lease_until IS NOT NULL AND attempt > 1
        AND greatest(expires_at, (TABLE kept)) > clock_timestamp()
    RETURNING 1
)
TABLE freed UNION ALL TABLE lapsed";

const PURGE: &str = "
DELETE FROM mainstay.idempotency WHERE key = $1
RETURNING expires_at > clock_timestamp() AS was_known";

/// Removes expired keys and renewals, the oldest first, and skips rows that another statement uses.
///
/// `now()` is constant during the statement, so that the index on `expires_at` can be used.
const CLEAN: &str = "
WITH renewals AS (
    DELETE FROM mainstay.idempotency_renewals WHERE key = ANY (ARRAY(
        SELECT key FROM mainstay.idempotency_renewals WHERE expires_at <= now()
        ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED))
)
DELETE FROM mainstay.idempotency WHERE key = ANY (ARRAY(
    SELECT key FROM mainstay.idempotency WHERE expires_at <= now()
    ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED))
RETURNING 1";
