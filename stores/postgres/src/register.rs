#![cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-register.in"))]
#![doc = include_str!("../docs/register.md")]

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mainstay::Rng;
use mainstay_replication::replica::{Entry, Key, ReplicaId, ReplicaStore, Tag};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::driver::{Parameter, Row};
use crate::error::BoxError;
use crate::migrations::{self, Migration, Migrations, Object};
use crate::server::Server;
use crate::settings::DURABLE;
use crate::{Database, Driver, Error, Tables};

const MIGRATIONS: Migrations = Migrations {
    files: &[Migration {
        part: "register",
        version: 1,
        sql: include_str!("../sql/register/1.sql"),
        last: Object::Function("register_rebuild", "(bigint)"),
    }],
    tables: &[
        "register_replicas",
        "register_layouts",
        "register_entries",
        "register_buckets",
    ],
};

const CREATE: &str = "
INSERT INTO mainstay.register_replicas VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING 1";

const OPEN: &str = "
SELECT incarnation, mainstay.register_rebuild($1)::text FROM mainstay.register_replicas
WHERE replica = $1";

/// Locks no row, but fails a transaction that may not write. `SET TRANSACTION READ WRITE` would
/// override an operator's `default_transaction_read_only`.
const REJECT_READ_ONLY: &str = "SELECT FROM mainstay.register_replicas WHERE false FOR KEY SHARE";

/// The shortest time limit of `open`, which reads all entries.
const OPEN_LIMIT: Duration = Duration::from_mins(1);

/// Begins each of the following statements. They return no row if the replica is gone, because an
/// empty result would look like a key that was never written.
const OWN: &str = "
WITH own AS (SELECT FROM mainstay.register_replicas WHERE replica = $1 AND incarnation = $2)";

/// The update changes nothing. It returns a row that a concurrent statement has inserted.
const JOIN: &str = "
INSERT INTO mainstay.register_layouts AS l SELECT $1, $3, $4 FROM own
ON CONFLICT (replica, register) DO UPDATE SET layout = l.layout RETURNING layout";

const GET: &str = "
SELECT counter, nonce, value FROM own LEFT JOIN mainstay.register_entries
    ON replica = $1 AND register = $3 AND leaf = $4 AND key = $5";

const PUT: &str = ", put AS (
    INSERT INTO mainstay.register_entries AS e SELECT $1, $3, $4, $5, $6, $7, $8, $9 FROM own
    ON CONFLICT (replica, register, leaf, key) DO UPDATE
    SET counter = $6, nonce = $7, digest = $8, value = $9 WHERE (e.counter, e.nonce) < ($6, $7))
SELECT 1 FROM own";

const BUCKETS: &str = "
SELECT bucket, hash FROM own LEFT JOIN mainstay.register_buckets ON replica = $1 AND register = $3";

const TAGS: &str = "
SELECT key, counter, nonce FROM own LEFT JOIN (
    SELECT leaf, key, counter, nonce FROM mainstay.register_entries
    WHERE replica = $1 AND register = $3 AND (leaf, key) > ($4, $5) AND leaf >= $4 AND leaf < $6
    ORDER BY leaf, key LIMIT $7) page ON true
ORDER BY leaf, key";

/// The data of one replica of quorum registers.
#[derive(Clone, Debug)]
pub struct RegisterStore {
    server: Server,
    statements: Arc<Statements>,
    id: ReplicaId,
    incarnation: u32,
}

#[derive(Debug)]
struct Statements {
    join: String,
    get: String,
    put: String,
    buckets: String,
    tags: String,
}

impl RegisterStore {
    /// Creates an empty replica, and the tables if they are missing. Call it once in the life of a
    /// replica, and [`open`](Self::open) at every start.
    ///
    /// # Errors
    /// Returns [`Error::RegisterReplicaExists`] if the database has a replica with this id, and
    /// [`Error::NotMigrated`] if the role must not create the missing tables.
    pub async fn create<P: Driver>(database: &Database<P>, id: ReplicaId) -> Result<Self, Error> {
        let store = Self::new(database, id, (Rng::thread().unique() >> 96) as u32);
        migrations::apply(&database.server(), &database.tables, &MIGRATIONS).await?;
        let (replica, incarnation) = (i64::from(id.0), i64::from(store.incarnation));
        let parameters: [Parameter<'_>; 2] = [(&replica, Type::INT8), (&incarnation, Type::INT8)];
        let sql = database.tables.sql(CREATE);
        let created = store.server.query("register_create", &sql, &parameters);
        if created.await?.is_empty() {
            return Err(Error::RegisterReplicaExists);
        }
        Ok(store)
    }

    /// Opens a replica that was created before. It reads all entries once, and corrects their
    /// hashes. Its time limit is at least a minute.
    ///
    /// # Errors
    /// Returns [`Error::RegisterReplicaMissing`] if the database does not have the replica. Also
    /// returns an error if the database is read-only.
    pub async fn open<P: Driver>(database: &Database<P>, id: ReplicaId) -> Result<Self, Error> {
        let (sql, replica) = (database.tables.sql(OPEN), i64::from(id.0));
        let parameters = [(&replica as _, Type::INT8)];
        let server = writable(database, database.server().limit().max(OPEN_LIMIT));
        let rows = server.query("register_open", &sql, &parameters).await;
        let incarnation: i64 = first(&rows.map_err(missing)?)?.get("incarnation")?;
        let incarnation = incarnation.try_into();
        let incarnation = incarnation.map_err(|_| Error::RegisterReplicaMissing)?;
        Ok(Self::new(database, id, incarnation))
    }

    /// Returns the SQL that creates the missing tables, for an administrator. Run it in one
    /// transaction.
    pub fn script(tables: &Tables) -> String {
        migrations::script(tables, &MIGRATIONS)
    }

    fn new<P: Driver>(database: &Database<P>, id: ReplicaId, incarnation: u32) -> Self {
        let sql = |statement| database.tables.sql(&format!("{OWN}{statement}"));
        Self {
            server: writable(database, database.server().limit()),
            statements: Arc::new(Statements {
                join: sql(JOIN),
                get: sql(GET),
                put: sql(PUT),
                buckets: sql(BUCKETS),
                tags: sql(TAGS),
            }),
            id,
            incarnation,
        }
    }

    /// Runs a statement that begins with [`OWN`]. `more` has the parameters from `$4`.
    async fn query(
        &self,
        operation: &'static str,
        sql: &str,
        register: &str,
        more: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        let (replica, incarnation) = (i64::from(self.id.0), i64::from(self.incarnation));
        let own: [Parameter<'_>; 3] = [
            (&replica, Type::INT8),
            (&incarnation, Type::INT8),
            (&register, Type::TEXT),
        ];
        let parameters = [&own, more].concat();
        let rows = self.server.query(operation, sql, &parameters).await;
        let rows = rows.map_err(missing)?;
        first(&rows)?;
        Ok(rows)
    }
}

impl ReplicaStore for RegisterStore {
    fn id(&self) -> ReplicaId {
        self.id
    }

    fn incarnation(&self) -> u32 {
        self.incarnation
    }

    async fn join(&self, register: &str, layout: &str) -> Result<String, BoxError> {
        let more = [(&layout as _, Type::TEXT)];
        let rows = self.query("register_join", &self.statements.join, register, &more);
        Ok(first(&rows.await?)?.get("layout")?)
    }

    async fn get(&self, register: &str, key: &Key) -> Result<Option<Entry>, BoxError> {
        let (leaf, key) = (i32::from(key.leaf()), key.as_str().as_bytes());
        let more: [Parameter<'_>; 2] = [(&leaf, Type::INT4), (&key, Type::BYTEA)];
        let rows = self.query("register_get", &self.statements.get, register, &more);
        let rows = rows.await?;
        let row = first(&rows)?;
        let value = row.get::<Option<Vec<u8>>>("value")?.map(Bytes::from);
        Ok(tag(row)?.map(|tag| Entry { tag, value }))
    }

    async fn put(&self, register: &str, key: &Key, entry: &Entry) -> Result<(), BoxError> {
        let digest = i64::from_be_bytes(key.digest(entry.tag).to_be_bytes());
        let (leaf, key) = (i32::from(key.leaf()), key.as_str().as_bytes());
        let counter = i64::try_from(entry.tag.counter)?;
        let nonce = entry.tag.nonce.to_be_bytes();
        let (nonce, value) = (nonce.as_slice(), entry.value.as_deref());
        let more: [Parameter<'_>; 6] = [
            (&leaf, Type::INT4),
            (&key, Type::BYTEA),
            (&counter, Type::INT8),
            (&nonce, Type::BYTEA),
            (&digest, Type::INT8),
            (&value, Type::BYTEA),
        ];
        let put = self.query("register_put", &self.statements.put, register, &more);
        put.await?;
        Ok(())
    }

    async fn buckets(&self, register: &str) -> Result<Vec<(u16, u64)>, BoxError> {
        let rows = self.query("register_buckets", &self.statements.buckets, register, &[]);
        let mut buckets = Vec::new();
        for row in rows.await? {
            if let Some(bucket) = row.get::<Option<i32>>("bucket")? {
                let hash = row.get::<i64>("hash")?.to_be_bytes();
                buckets.push((bucket.try_into()?, u64::from_be_bytes(hash)));
            }
        }
        Ok(buckets)
    }

    async fn tags(
        &self,
        register: &str,
        leaves: Range<u16>,
        after: Option<&Key>,
        limit: u16,
    ) -> Result<Vec<(Key, Tag)>, BoxError> {
        let after = after.map(|key| (key.leaf(), key.as_str()));
        let (leaf, key) = after.unwrap_or_default().max((leaves.start, ""));
        let (leaf, key) = (i32::from(leaf), key.as_bytes());
        let (end, limit) = (i32::from(leaves.end), i64::from(limit));
        let more: [Parameter<'_>; 4] = [
            (&leaf, Type::INT4),
            (&key, Type::BYTEA),
            (&end, Type::INT4),
            (&limit, Type::INT8),
        ];
        let rows = self.query("register_tags", &self.statements.tags, register, &more);
        let mut tags = Vec::new();
        for row in rows.await? {
            if let Some(tag) = tag(&row)? {
                tags.push((std::str::from_utf8(row.get("key")?)?.parse()?, tag));
            }
        }
        Ok(tags)
    }
}

fn first(rows: &[Row]) -> Result<&Row, Error> {
    rows.first().ok_or(Error::RegisterReplicaMissing)
}

/// Returns a server that also fails reads if the database is read-only. Its data may then be old:
/// it is a standby, or it may have moved.
fn writable<P: Driver>(database: &Database<P>, limit: Duration) -> Server {
    let check = database.tables.sql(REJECT_READ_ONLY);
    database.server().checked_with(limit, &[DURABLE], &check)
}

/// A database without the tables does not have the replica either.
fn missing(error: Error) -> Error {
    if error.is(&SqlState::UNDEFINED_TABLE) {
        Error::RegisterReplicaMissing
    } else {
        error
    }
}

/// Returns `None` for the row of a `LEFT JOIN` that found no entry.
fn tag(row: &Row) -> Result<Option<Tag>, BoxError> {
    let Some(counter) = row.get::<Option<i64>>("counter")? else {
        return Ok(None);
    };
    Ok(Some(Tag {
        counter: counter.try_into()?,
        nonce: u128::from_be_bytes(row.get::<&[u8]>("nonce")?.try_into()?),
    }))
}
