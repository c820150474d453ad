//! The SQL of sagas and barriers.
//!
//! The planner has no choice, whatever its statistics say. A statement about one saga has no
//! condition on the status, so only the primary key fits. The others need the order of their index.

use std::time::Duration;

use crate::Tables;
use crate::outbox::statements::PLANS;
use crate::server::Server;

/// A step must not run before its record is on the disk. Stronger settings are kept.
const DURABLE: &str = "SELECT set_config('synchronous_commit', 'on', true) \
    WHERE current_setting('synchronous_commit') = 'off'";

const COLUMNS: &str = "name, id, version, fingerprint, revision, status, claims, step, reason";
const STANDBY: &str = "current_setting('synchronous_standby_names') <> '' AS has_standby";

/// Returns the server with the settings of these statements.
pub(super) fn configure(server: &Server) -> Server {
    server.with(server.limit(), &format!("{PLANS}; {DURABLE}"))
}

/// Reads a number of seconds. Negative ones become zero.
pub(super) fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)
}

#[derive(Debug)]
pub(super) struct Statements {
    /// The name of the function.
    pub(super) stage: String,
    pub(super) create: String,
    pub(super) save: String,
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
            let sql = sql.replace("{columns}", COLUMNS);
            tables.sql(&sql.replace("{standby}", STANDBY))
        };
        let claim = |waiting| fill(&CLAIM.replace("{waiting}", waiting));
        Self {
            stage: fill("mainstay.stage_saga"),
            create: fill(CREATE),
            save: fill(SAVE),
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
}

/// Writes a known row again. A transaction that writes nothing waits for no standby, and the row
/// may be from a commit that the standby has never confirmed.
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
