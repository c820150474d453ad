//! The contract of a store, with both drivers.

use std::assert_matches;
use std::error::Error as _;

use bytes::Bytes;
use futures::future::join_all;
use mainstay::Rng;
use mainstay_postgres::register::RegisterStore;
use mainstay_postgres::{Database, Error, Tables};
use mainstay_replication::replica::{Entry, Key, ReplicaStore, Tag};
use mainstay_replication::{MemoryStore, Register, RegisterConfig, ReplicaId, ReplicaService};
use mainstay_store_tests::rounds;
use sqlx::postgres::PgPoolOptions;

use crate::support::{self, Postgres};

const ONE: ReplicaId = ReplicaId(1);

fn register(stores: &[RegisterStore]) -> Register {
    let replica = |store: &RegisterStore| (store.id(), ReplicaService::new(store.clone()));
    // A late reply starts a repair in the background, which would race with the test's own SQL.
    let config = RegisterConfig::default().read(stores.len());
    Register::new("flags", stores.iter().map(replica), config).unwrap()
}

/// Writes random entries to `store` and to memory, several at once, and compares all results.
async fn equals_memory(store: RegisterStore) {
    let (memory, rng) = (MemoryStore::new(ONE), Rng::seeded(1));
    let texts = (0..20).map(|key| format!("'\0é{key}"));
    let keys: Vec<Key> = texts.map(|key| key.parse().unwrap()).collect();
    for name in ["a", "b"] {
        memory.join(name, "1 of 1").await.unwrap();
        let layouts = join_all(["1 of 1", "1 of 2"].map(|layout| store.join(name, layout))).await;
        assert_eq!(layouts[0].as_ref().unwrap(), layouts[1].as_ref().unwrap());
        assert_eq!(store.buckets(name).await.unwrap(), []);
        assert_eq!(store.get(name, &keys[0]).await.unwrap(), None);
        for key in &keys {
            let put = async |_| {
                let (counter, nonce) = (rng.bits() % 3, u128::from(rng.bits()) << 64);
                let values = [None, Some(Bytes::new()), Some(vec![0xff; 65_536].into())];
                let value = values[(rng.bits() % 3) as usize].clone();
                let entry = Entry {
                    tag: Tag { counter, nonce },
                    value,
                };
                memory.put(name, key, &entry).await.unwrap();
                store.put(name, key, &entry).await.unwrap();
            };
            join_all((0..4).map(put)).await;
            assert_eq!(
                store.get(name, key).await.unwrap(),
                memory.get(name, key).await.unwrap()
            );
        }
        let mut buckets = store.buckets(name).await.unwrap();
        buckets.sort_unstable();
        assert_eq!(buckets, memory.buckets(name).await.unwrap());
        for after in keys.iter().map(Some).chain([None]) {
            let ours = store.tags(name, 8192..24_576, after, 5).await.unwrap();
            assert_eq!(
                ours,
                memory.tags(name, 8192..24_576, after, 5).await.unwrap()
            );
        }
    }
}

#[tokio::test]
async fn both_drivers_behave_as_the_store_in_memory() {
    let strict = "default_transaction_isolation=serializable";
    let postgres = Postgres::start_with(&[strict]).await;
    // Both replicas share the tables and the names of their registers.
    let tables = Tables::new("it's \"$$\"", "p".repeat(32)).unwrap();
    let database = Database::new(postgres.pool()).tables(tables.clone());
    equals_memory(RegisterStore::create(&database, ONE).await.unwrap()).await;

    let url = format!("postgres://postgres@{}/postgres", postgres.server.address());
    let pool = PgPoolOptions::new().connect(&url).await.unwrap();
    let database = Database::new(pool).tables(tables).prepared();
    let store = RegisterStore::create(&database, ReplicaId(u32::MAX)).await;
    equals_memory(store.unwrap()).await;
}

#[tokio::test]
async fn lost_replica_fails_instead_of_looking_empty() {
    let postgres = Postgres::start().await;
    // `Database::migrate` does not create the tables of registers.
    let database = postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    let found = "SELECT FROM pg_tables WHERE tablename LIKE 'register%'";
    assert!(admin.query(found, &[]).await.unwrap().is_empty());
    let opened = RegisterStore::open(&database, ONE).await;
    assert_matches!(opened, Err(Error::RegisterReplicaMissing));

    let flags = register(&[RegisterStore::create(&database, ONE).await.unwrap()]);
    flags.write("a", "1").await.unwrap();
    let again = RegisterStore::create(&database, ONE).await;
    assert_matches!(again, Err(Error::RegisterReplicaExists));

    for loss in [
        "TRUNCATE mainstay.register_entries",
        "DROP SCHEMA mainstay CASCADE",
    ] {
        admin.batch_execute(loss).await.unwrap();
        flags.read("a").await.unwrap_err();
    }
    RegisterStore::create(&database, ONE).await.unwrap();
    let error = flags.read("a").await.unwrap_err();
    let cause = error.source().unwrap().source().unwrap().downcast_ref();
    assert_matches!(cause, Some(Error::RegisterReplicaMissing));
}

#[tokio::test]
async fn rows_of_version_1_are_read_and_repair_new_replicas() {
    let postgres = Postgres::start().await;
    let admin = postgres.pool().get().await.unwrap();
    let role = "CREATE ROLE service LOGIN; GRANT USAGE ON SCHEMA mainstay TO service;
                GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA mainstay TO service";
    let script = RegisterStore::script(&Tables::default());
    for sql in [&script, include_str!("sample-1.sql"), role] {
        admin.batch_execute(sql).await.unwrap();
    }
    let mut config = support::config(postgres.server.address());
    config.user("service");
    let manager = deadpool_postgres::Manager::new(config, tokio_postgres::NoTls);
    let database = Database::new(deadpool_postgres::Pool::builder(manager).build().unwrap());
    let mut stores = vec![RegisterStore::open(&database, ONE).await.unwrap()];
    for id in [2, 3].map(ReplicaId) {
        stores.push(RegisterStore::create(&database, id).await.unwrap());
    }
    let flags = register(&stores);
    assert_eq!(flags.repair_once().await.unwrap(), 2);
    assert_eq!(flags.read("limit").await.unwrap().unwrap(), "42");
    let hashes = "SELECT DISTINCT bucket, hash FROM mainstay.register_buckets";
    assert_eq!(admin.query(hashes, &[]).await.unwrap().len(), 1);

    // The hashes follow the entries, in any order of the deletes.
    let entries = "DELETE FROM mainstay.register_entries WHERE replica = 2;";
    let buckets = "DELETE FROM mainstay.register_buckets WHERE replica = 2;";
    for sql in [entries, &[buckets, entries].concat()] {
        admin.batch_execute(sql).await.unwrap();
        assert_eq!(flags.repair_once().await.unwrap(), 1);
    }
}

#[tokio::test]
async fn open_corrects_the_hashes_beside_writes_and_other_opens() {
    let postgres = Postgres::start().await;
    let database = Database::new(postgres.pool());
    let store = RegisterStore::create(&database, ONE).await.unwrap();
    let (memory, admin) = (MemoryStore::new(ONE), postgres.pool().get().await.unwrap());
    memory.join("a", "1 of 1").await.unwrap();
    let put = async |counter: u64| {
        let (key, tag) = ((counter % 9).to_string().parse(), Tag { counter, nonce: 0 });
        let (key, entry) = (key.unwrap(), Entry { tag, value: None });
        memory.put("a", &key, &entry).await.unwrap();
        store.put("a", &key, &entry).await.unwrap();
    };
    join_all((0..9).map(put)).await;
    let damages = [
        "UPDATE mainstay.register_buckets SET hash = 0",
        "DELETE FROM mainstay.register_buckets",
    ];
    for (first, damage) in [10, 20].into_iter().zip(damages) {
        admin.batch_execute(damage).await.unwrap();
        let open = async |_| RegisterStore::open(&database, ONE).await.unwrap();
        let puts = join_all((first..first + 4).map(put));
        tokio::join!(join_all((0..4).map(open)), puts);
        let mut buckets = store.buckets("a").await.unwrap();
        buckets.sort_unstable();
        assert_eq!(buckets, memory.buckets("a").await.unwrap());
    }
}

#[tokio::test]
async fn confirmed_write_survives_a_crash_with_asynchronous_commits() {
    let settings = ["synchronous_commit=off", "wal_writer_delay=10s"];
    let mut postgres = Postgres::start_with(&settings).await;
    let store = RegisterStore::create(&Database::new(postgres.pool()), ONE).await;
    register(&[store.unwrap()]).write("a", "1").await.unwrap();
    postgres.server.kill();
    postgres.server.restart().await;
    postgres.accepts_connections().await;
    let store = RegisterStore::open(&Database::new(postgres.pool()), ONE).await;
    assert_eq!(
        register(&[store.unwrap()])
            .read("a")
            .await
            .unwrap()
            .unwrap(),
        "1"
    );
}

#[tokio::test]
async fn standby_responds_to_no_read() {
    let mut postgres = Postgres::start().await;
    let store = RegisterStore::create(&Database::new(postgres.pool()), ONE).await;
    let (store, key) = (store.unwrap(), "a".parse().unwrap());
    let admin = postgres.pool().get().await.unwrap();
    let folder = admin.query_one("SHOW data_directory", &[]).await.unwrap();
    std::fs::write(format!("{}/standby.signal", folder.get::<_, &str>(0)), "").unwrap();
    postgres.server.kill();
    postgres.server.restart().await;
    postgres.accepts_connections().await;
    let errors = [
        store.get("flags", &key).await,
        store.get("flags", &key).await,
    ];
    assert!(errors[0].is_err());
    assert!(
        format!("{:?}", errors[1]).contains("in a read-only transaction"),
        "{errors:?}"
    );
}

/// The thorough size is 100,000 keys.
#[tokio::test]
async fn repair_of_equal_replicas_reads_no_entry() {
    let postgres = Postgres::start().await;
    let database = Database::new(postgres.pool());
    let mut stores = Vec::new();
    for id in [1, 2].map(ReplicaId) {
        stores.push(RegisterStore::create(&database, id).await.unwrap());
    }
    let (flags, old) = (
        register(&stores),
        Tag {
            counter: 1,
            nonce: 0,
        },
    );
    let keys = (0..rounds(1).min(10).pow(2) * 1000).map(|key| key.to_string().parse().unwrap());
    let keys: Vec<Key> = keys.collect();
    let leaves: Vec<_> = keys.iter().map(|key| i32::from(key.leaf())).collect();
    let texts: Vec<_> = keys.iter().map(|key| key.as_str().as_bytes()).collect();
    let digest = |key: &Key| i64::from_be_bytes(key.digest(old).to_be_bytes());
    let digests: Vec<_> = keys.iter().map(digest).collect();
    let fill = "INSERT INTO mainstay.register_entries
        SELECT replica, 'flags', leaf, key, 1, decode(repeat('00', 16), 'hex'), digest, 'old'
        FROM unnest($1::int[], $2::bytea[], $3::bigint[]) keys(leaf, key, digest),
            generate_series(1, 2) replica";
    let admin = postgres.pool().get().await.unwrap();
    admin
        .execute(fill, &[&leaves, &texts, &digests])
        .await
        .unwrap();

    let new = Entry {
        tag: Tag { counter: 2, ..old },
        value: None,
    };
    for key in &keys[..10] {
        stores[1].put("flags", key, &new).await.unwrap();
    }
    assert_eq!(flags.repair_once().await.unwrap(), 10);
    let lock = "BEGIN; LOCK TABLE mainstay.register_entries";
    admin.batch_execute(lock).await.unwrap();
    assert_eq!(flags.repair_once().await.unwrap(), 0);
}
