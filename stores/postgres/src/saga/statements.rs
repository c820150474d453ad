//! The SQL of sagas and barriers.
//!
//! Each statement allows only one plan, whatever the planner's statistics are. A statement about
//! one saga has no condition on the status, so only the primary key fits. The others need the order
//! of their index.

use std::time::Duration;

use crate::Tables;
use crate::server::Server;
use crate::settings::{DURABLE, INDEX_SCANS_ONLY};
use crate::tables::literal;
use crate::write_batch::WriteBatcher;

const COLUMNS: &str = "name, id, version, fingerprint, revision, status, claims, step, reason";
const STANDBY: &str = "current_setting('synchronous_standby_names') <> '' AS has_standby";

/// Returns the server with the settings of these statements. A step must not run before its record
/// is on the disk.
pub(super) fn configure(server: &Server) -> Server {
    server.with(server.limit(), &[INDEX_SCANS_ONLY, DURABLE])
}

/// Reads a number of seconds. Negative ones become zero.
pub(super) fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)
}

#[derive(Debug)]
pub(super) struct Statements {
    /// The name of the function.
    pub(super) stage: String,
    /// The name of the table.
    sagas: String,
    pub(super) create: String,
    pub(super) create_many: WriteBatcher,
    pub(super) save: String,
    pub(super) save_many: WriteBatcher,
    pub(super) confirm: String,
    pub(super) renew: String,
    pub(super) claim: String,
    pub(super) claim_lane: String,
    pub(super) claim_ids: String,
    pub(super) replace: String,
    pub(super) get: String,
    pub(super) get_many: String,
    pub(super) list: String,
    pub(super) stuck: String,
    pub(super) backlog: String,
    pub(super) clean_up: String,
}

impl Statements {
    pub(super) fn new(tables: &Tables) -> Self {
        let fill = |sql: &str| {
            let filled = sql
                .replace("{records}", RECORDS)
                .replace("{columns}", COLUMNS)
                .replace("{standby}", STANDBY);
            tables.sql(&filled)
        };
        let claim = |waiting| fill(&CLAIM.replace("{waiting}", waiting));
        Self {
            stage: fill("mainstay.stage_saga"),
            sagas: fill("mainstay.sagas"),
            create: fill(CREATE),
            create_many: WriteBatcher::new("saga_create", fill(CREATE_MANY)),
            save: fill(SAVE),
            save_many: WriteBatcher::new("saga_save", fill(SAVE_MANY)),
            confirm: fill(CONFIRM),
            renew: fill(RENEW),
            claim: claim(OLDEST),
            claim_lane: claim(OF_LANE),
            claim_ids: claim(WITH_IDS),
            replace: fill(REPLACE),
            get: fill(GET),
            get_many: fill(GET_MANY),
            list: fill(LIST),
            stuck: fill(STUCK),
            backlog: fill(BACKLOG),
            clean_up: fill(CLEAN_UP),
        }
    }

    /// Returns the condition that an idle runner polls for: [`OLDEST`] would find a saga.
    pub(super) fn is_due(&self, name: &str, version: u32) -> String {
        let sagas = &self.sagas;
        let name = literal(name);
        format!(
            "(SELECT due FROM {sagas} WHERE name = {name} AND version = {version} \
                AND status = 'running' AND due <= statement_timestamp() \
                ORDER BY due LIMIT 1) IS NOT NULL"
        )
    }
}

/// Creates a saga, or rewrites its existing row unchanged. A transaction that writes nothing waits
/// for no standby, and the row may be from a commit that the standby has never confirmed.
const CREATE: &str = "
INSERT INTO mainstay.sagas AS known ({columns}, data, due)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, clock_timestamp() + $11 * interval '1 microsecond')
ON CONFLICT (id, name) DO UPDATE SET revision = known.revision
RETURNING {columns}, data, 0::float8 AS overdue, {standby}";

/// Has the parameters of [`CREATE`].
const SAVE: &str = "
UPDATE mainstay.sagas SET revision = $5 + 1, status = $6, claims = $7, step = $8, reason = $9,
    data = $10, due = clock_timestamp() + $11 * interval '1 microsecond'
WHERE name = $1 AND id = $2 AND version = $3 AND fingerprint = $4 AND revision IN ($5, $5 + 1)
RETURNING name, id, revision, {standby}";

/// The records of a batch. Each parameter of [`CREATE`] is an array.
const RECORDS: &str = "unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11) WITH ORDINALITY
    AS w ({columns}, data, due_in, place)";

/// Creates the new sagas of a batch. The sorting prevents a deadlock between two batches.
const CREATE_MANY: &str = "
WITH wanted AS MATERIALIZED (
    SELECT * FROM {records}
), created AS (
    INSERT INTO mainstay.sagas ({columns}, data, due)
    SELECT {columns}, data, clock_timestamp() + due_in * interval '1 microsecond'
    FROM wanted ORDER BY id, name
    ON CONFLICT (id, name) DO NOTHING
    RETURNING {columns}, data
)
SELECT w.place, c.*, 0::float8 AS overdue, {standby}
FROM created c JOIN wanted w ON w.id = c.id AND w.name = c.name";

/// Does [`SAVE`] for a batch. It skips a saga that a transaction has locked.
const SAVE_MANY: &str = "
WITH held AS MATERIALIZED (
    SELECT w.* FROM {records}, LATERAL (
        SELECT FROM mainstay.sagas WHERE name = w.name AND id = w.id AND version = w.version
            AND fingerprint = w.fingerprint AND revision IN (w.revision, w.revision + 1)
        FOR NO KEY UPDATE SKIP LOCKED
    ) locked
)
UPDATE mainstay.sagas s SET revision = h.revision + 1, status = h.status, claims = h.claims,
    step = h.step, reason = h.reason, data = h.data,
    due = clock_timestamp() + h.due_in * interval '1 microsecond'
FROM held h WHERE s.id = ANY (ARRAY(SELECT id FROM held)) AND s.id = h.id AND s.name = h.name
RETURNING h.place, s.name, s.id, s.revision, {standby}";

/// Has the parameters of [`CREATE`].
const REPLACE: &str = "
UPDATE mainstay.sagas SET revision = $5 + 2, status = $6, claims = $7, step = $8, reason = $9,
    data = $10, due = clock_timestamp() + $11 * interval '1 microsecond'
WHERE name = $1 AND id = $2 AND version = $3 AND fingerprint = $4 AND revision = $5
RETURNING name, id, revision, {standby}";

/// Changes nothing. A standby that confirms this commit has all earlier ones too.
const CONFIRM: &str = "
UPDATE mainstay.sagas SET revision = revision
WHERE name = $1 AND id = $2 AND revision >= $3 RETURNING id";

const RENEW: &str = "
UPDATE mainstay.sagas SET due = clock_timestamp() + $4 * interval '1 microsecond'
WHERE name = $1 AND id = $2 AND revision = $3 RETURNING id";

const CLAIM: &str = "
WITH waiting AS MATERIALIZED (
    SELECT id, extract(epoch FROM statement_timestamp()) - extract(epoch FROM due) AS overdue
    FROM {waiting}
)
UPDATE mainstay.sagas s SET revision = revision + 2, claims = claims + 1,
    due = clock_timestamp() + $3 * interval '1 microsecond'
WHERE name = $1 AND id = ANY (ARRAY(SELECT id FROM waiting))
RETURNING {columns}, data, (SELECT overdue::float8 FROM waiting w WHERE w.id = s.id) AS overdue,
    {standby}";

/// `statement_timestamp()` can use the index, unlike `clock_timestamp()`.
const OLDEST: &str = "mainstay.sagas
    WHERE name = $1 AND version = $2 AND status = 'running' AND due <= statement_timestamp()
    ORDER BY due LIMIT $4 FOR UPDATE SKIP LOCKED";

/// The expressions are those of the index in `sql/sagas/2.sql`.
const OF_LANE: &str = "mainstay.sagas
    WHERE name = $1 AND version = $2 AND status = 'running' AND $5 = CASE
        WHEN reason = 'handed over' OR (reason = '' AND claims > 0) THEN 1
        WHEN reason = '' THEN 4
        WHEN substr(reason, 1, 9) = 'the undo ' THEN 3
        WHEN claims > 0 THEN 2
    END AND due AT TIME ZONE 'UTC' <= statement_timestamp() AT TIME ZONE 'UTC'
    ORDER BY due AT TIME ZONE 'UTC' LIMIT $4 FOR UPDATE SKIP LOCKED";

/// The condition on the status is written so that it fits no index.
const WITH_IDS: &str = "unnest($5) wanted, LATERAL (
        SELECT id, due FROM mainstay.sagas
        WHERE name = $1 AND id = wanted AND version = $2 AND status || '' = 'running'
            AND due <= statement_timestamp()
        FOR UPDATE SKIP LOCKED
    ) found LIMIT $4";

const GET_MANY: &str = "
SELECT {columns}, CASE status WHEN 'running' THEN '' ELSE data END AS data, 0::float8 AS overdue
FROM mainstay.sagas WHERE name = $1 AND id = ANY ($2)";

const LIST: &str = "
SELECT {columns}, data, 0::float8 AS overdue FROM mainstay.sagas
WHERE name = $1 AND status = $2 AND id > $3 ORDER BY id LIMIT $4";

const GET: &str = "
SELECT {columns}, data, 0::float8 AS overdue FROM mainstay.sagas WHERE name = $1 AND id = $2";

const STUCK: &str = "
SELECT {columns}, ''::bytea AS data, 0::float8 AS overdue FROM mainstay.sagas
WHERE name = $1 AND status = 'stuck' ORDER BY due LIMIT $2";

/// Reads one running saga of each version.
const BACKLOG: &str = "
WITH RECURSIVE oldest AS (
    (SELECT version, due FROM mainstay.sagas WHERE name = $1 AND status = 'running'
        ORDER BY version, due LIMIT 1)
    UNION ALL
    SELECT next.* FROM oldest, LATERAL (
        SELECT version, due FROM mainstay.sagas
        WHERE name = $1 AND status = 'running' AND version > oldest.version
        ORDER BY version, due LIMIT 1
    ) next
)
SELECT (SELECT count(*) FROM (
        SELECT FROM mainstay.sagas WHERE name = $1 AND status = 'stuck' ORDER BY due
    ) stuck) AS stuck,
    coalesce(extract(epoch FROM clock_timestamp()) - extract(epoch FROM min(due)), 0)::float8
        AS overdue
FROM oldest";

const CLEAN_UP: &str = "
DELETE FROM mainstay.sagas WHERE name = $1 AND id = ANY (ARRAY(
    SELECT id FROM mainstay.sagas WHERE name = $1 AND status IN ('done', 'undone')
        AND due <= statement_timestamp() - $2 * interval '1 microsecond'
    ORDER BY due LIMIT $3 FOR UPDATE SKIP LOCKED
))
RETURNING id";

/// The outer condition on the participant is written so that it fits no index.
pub(super) const CLEAN_UP_BARRIERS: &str = "
DELETE FROM mainstay.saga_barriers WHERE participant IS NOT DISTINCT FROM $1 AND key = ANY (ARRAY(
    SELECT key FROM mainstay.saga_barriers
    WHERE participant = $1 AND began_at <= statement_timestamp() - $2 * interval '1 microsecond'
    ORDER BY began_at LIMIT 1000 FOR UPDATE SKIP LOCKED
))
RETURNING 1";
