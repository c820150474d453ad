//! Terms and fenced transactions, while leaders and the server are stopped and killed.

mod support;

use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use mainstay::coordination::{AcquireError, FencingToken, LeaseStore as _, Timing, TimingConfig};
use mainstay_postgres::{Database, Error, Fence, PostgresLease};
use mainstay_store_tests::{Candidates, Stopwatch, campaign, rounds};
use support::{Postgres, pool};
use tokio::time::sleep;

const TTL: Duration = Duration::from_secs(1);

fn timing() -> Timing {
    Timing::new(TimingConfig::default().ttl(TTL)).unwrap()
}

fn lease(database: &Database, name: &str) -> PostgresLease {
    PostgresLease::new(database, name).unwrap().timing(timing())
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_of_an_old_term_is_rejected() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let (mut first, mut second) = (lease(&database, "a"), lease(&database, "a"));
    let fence = first.fence();
    let old = first.acquire(None).await.unwrap().token;
    first.release().await;
    let new = second.acquire(None).await.unwrap().token;
    let mut client = postgres.pool().get().await.unwrap();
    for (token, is_stale) in [(old, true), (new, false)] {
        let transaction = client.transaction().await.unwrap();
        let checked = fence.check(&transaction, token).await;
        assert_eq!(
            matches!(checked, Err(Error::Stale)),
            is_stale,
            "{checked:?}"
        );
        transaction.rollback().await.unwrap();
    }
    let largest = FencingToken::from_number(u64::MAX).unwrap();
    let transaction = client.transaction().await.unwrap();
    let checked = fence.check(&transaction, largest).await;
    assert_matches!(checked, Err(Error::Stale));
}

#[tokio::test(flavor = "multi_thread")]
async fn fenced_transaction_delays_terms_but_not_renewals() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let (mut first, mut second) = (lease(&database, "a"), lease(&database, "a"));
    let fence = first.fence();
    let token = first.acquire(None).await.unwrap().token;
    let mut client = postgres.pool().get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    fence.check(&transaction, token).await.unwrap();
    assert_eq!(first.renew().await.unwrap().token, token);
    // A renewal that waits for the transaction could only succeed after its end.
    let alive = transaction.batch_execute("SELECT 1").await;
    alive.expect("the renewal did not wait for the transaction");

    // The process hangs after its last statement. The lease ends, and then the transaction.
    let started = Stopwatch::start();
    let next = loop {
        match second.acquire(None).await {
            Ok(grant) => break grant.token,
            Err(AcquireError::Taken { .. }) => sleep(Duration::from_millis(10)).await,
            Err(other) => panic!("{other:?}"),
        }
    };
    assert!(next > token);
    assert!(started.elapsed() < 2 * TTL, "{:?}", started.elapsed());
    let committed = transaction.commit().await;
    assert!(committed.is_err(), "the server has ended the transaction");
}

/// The time limit of the fence does not outlast the transaction, nor exceed a lower one.
#[tokio::test]
async fn idle_timeout_of_a_fence_ends_with_its_transaction() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let mut lease = lease(&database, "a");
    let token = lease.acquire(None).await.unwrap().token;
    let fence = Fence::new(&database, "a").idle(Duration::from_secs(90));
    let mut client = postgres.pool().get().await.unwrap();
    let show = "SHOW idle_in_transaction_session_timeout";
    for (before, within) in [
        ("0", "90s"),
        ("3s", "3s"),
        ("2min", "90s"),
        ("250ms", "250ms"),
    ] {
        let set = format!("SET idle_in_transaction_session_timeout = '{before}'");
        client.batch_execute(&set).await.unwrap();
        let transaction = client.transaction().await.unwrap();
        fence.check(&transaction, token).await.unwrap();
        let found: String = transaction.query_one(show, &[]).await.unwrap().get(0);
        assert_eq!(found, within);
        transaction.commit().await.unwrap();
        let found: String = client.query_one(show, &[]).await.unwrap().get(0);
        assert_eq!(found, before);
    }
}

/// Widens the race of two inserts: each pauses after its check for a conflict. The unique indexes
/// are rebuilt, so that PostgreSQL updates them after the slow one.
const SLOW_INSERTS: [&str; 4] = [
    "CREATE FUNCTION slowly(token bigint) RETURNS bigint IMMUTABLE LANGUAGE plpgsql AS
     'BEGIN IF token = 0 THEN PERFORM pg_sleep(0.05); END IF; RETURN token; END'",
    "CREATE INDEX ON mainstay.leases (slowly(token))",
    "REINDEX INDEX CONCURRENTLY mainstay.leases_pkey",
    "REINDEX INDEX CONCURRENTLY mainstay.leases_name_token_key",
];

#[tokio::test(flavor = "multi_thread")]
async fn first_campaigns_for_a_new_lock_cause_no_error() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let client = postgres.patient_pool().get().await.unwrap();
    for statement in SLOW_INSERTS {
        client.batch_execute(statement).await.unwrap();
    }
    // The leases of one `Database` share a connection, so each replica needs its own.
    let replicas = [(); 8].map(|()| Database::new(postgres.patient_pool()));
    // No term expires during the test, also on a busy machine.
    let timing = Timing::new(TimingConfig::default().ttl(60 * TTL)).unwrap();
    for lock in 0..20 {
        let mut leases = replicas.each_ref().map(|database| {
            let lease = PostgresLease::new(database, format!("job-{lock}"));
            lease.unwrap().timing(timing)
        });
        let results = join_all(leases.iter_mut().map(|lease| lease.acquire(None))).await;
        let winners = results.iter().filter(|result| result.is_ok()).count();
        let is_loser = |result: &&_| matches!(result, Err(AcquireError::Taken { .. }));
        let losers = results.iter().filter(is_loser).count();
        assert_eq!((winners, losers), (1, 7), "{results:?}");
    }
    let log = postgres.log();
    assert!(!log.contains("ERROR"), "{log}");
}

/// A loser that slept through the winner's hold would run a scheduled job again.
#[tokio::test]
async fn loser_of_a_race_checks_again_within_250_ms() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let database = Database::new(postgres.patient_pool());
    let mut client = postgres.patient_pool().get().await.unwrap();
    let create = "INSERT INTO mainstay.leases (name, token) VALUES ('job', 0)";
    client.batch_execute(create).await.unwrap();
    // The winner has locked the row, and has not committed its term yet.
    let winner = client.transaction().await.unwrap();
    let lock = "SELECT FROM mainstay.leases FOR UPDATE";
    winner.batch_execute(lock).await.unwrap();
    for seconds in [21, 60, 3600] {
        let timing = Timing::new(TimingConfig::default().ttl(seconds * TTL)).unwrap();
        let mut loser = lease(&database, "job").timing(timing);
        for _ in 0..3 {
            let lost = loser.acquire(None).await;
            let Err(AcquireError::Taken { retry, .. }) = lost else {
                panic!("{lost:?}");
            };
            assert!(!loser.found_leader());
            assert!(retry <= Duration::from_millis(250), "{seconds}: {retry:?}");
        }
    }
}

#[tokio::test]
async fn terms_that_a_restore_has_lost_keep_their_tokens() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let mut client = postgres.pool().get().await.unwrap();
    let term = async || {
        let mut lease = lease(&database, "a");
        let token = lease.acquire(None).await.unwrap().token;
        lease.release().await;
        token
    };
    let mut lost = vec![term().await];
    client
        .batch_execute("CREATE TABLE backup AS TABLE mainstay.leases")
        .await
        .unwrap();
    // The second backup is older than the lock.
    for restore in ["INSERT INTO mainstay.leases TABLE backup", ""] {
        lost.extend([term().await, term().await]);
        let restore = format!("DELETE FROM mainstay.leases; {restore}");
        client.batch_execute(&restore).await.unwrap();
        let mut next = PostgresLease::new(&database, "a").unwrap();
        let token = next.acquire(None).await.unwrap().token;
        for lost in &lost {
            assert!(token > *lost, "{token} after {lost}");
            let transaction = client.transaction().await.unwrap();
            let checked = next.fence().check(&transaction, *lost).await;
            assert_matches!(checked, Err(Error::Stale));
        }
        next.release().await;
    }
}

#[tokio::test]
async fn stored_token_above_the_clock_keeps_counting() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let client = postgres.pool().get().await.unwrap();
    let ahead = "INSERT INTO mainstay.leases (name, token) VALUES ('a', 1::bigint << 62)";
    client.batch_execute(ahead).await.unwrap();
    let token = lease(&database, "a").acquire(None).await.unwrap().token;
    assert_eq!(token.number(), (1 << 62) + 1);
}

#[tokio::test]
async fn tokens_are_exhausted_at_the_largest_bigint() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let mut lease = lease(&database, "a");
    let token = |number| FencingToken::from_number(number).unwrap();
    let largest = i64::MAX.unsigned_abs();
    let found = lease.acquire(Some(token(largest - 1))).await.unwrap();
    assert_eq!(found.token, token(largest));
    for floor in [None, Some(token(largest)), Some(token(u64::MAX))] {
        let found = lease.acquire(floor).await;
        assert_matches!(found, Err(AcquireError::Exhausted));
    }
}

/// The poll interval is derived from the ttl. With a long one, the bound leaves 6 s to spare.
#[tokio::test(flavor = "multi_thread")]
async fn released_lease_is_taken_over_soon() {
    check_takeover_after_release(40 * TTL).await;
}

/// This bound needs idle cores, so the step `real-time` runs the test.
#[tokio::test(flavor = "multi_thread")]
async fn released_short_lease_is_taken_over_soon() {
    check_takeover_after_release(TTL).await;
}

async fn check_takeover_after_release(ttl: Duration) {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let timing = Timing::new(TimingConfig::default().ttl(ttl)).unwrap();
    let mut first = lease(&database, "a").timing(timing);
    let mut second = lease(&database, "a").timing(timing);
    first.acquire(None).await.unwrap();
    second.acquire(None).await.unwrap_err();
    assert!(second.found_leader());
    let freed = tokio::spawn(async move {
        second.freed().await;
        second.acquire(None).await.unwrap();
    });
    sleep(TTL / 10).await;
    let released = Stopwatch::start();
    first.release().await;
    freed.await.unwrap();
    let took = released.elapsed();
    assert!(took < ttl / 5, "{took:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_of_an_older_term_lands() {
    let mut postgres = Postgres::start().await;
    postgres.database().await;
    let client = postgres.pool().get().await.unwrap();
    let table = "CREATE TABLE writes (id bigserial PRIMARY KEY, token bigint NOT NULL)";
    client.batch_execute(table).await.unwrap();
    let address = postgres.server.address().to_string();
    let candidates = Candidates::start(3, "candidate", vec![("SERVER", address)]);
    let seed = rand::random();
    println!("seed {seed}");
    let survived = candidates.survive(&mut postgres.server, TTL, rounds(5), seed);
    let terms = survived.await;
    let (half, last) = (terms.failovers.len() / 2, terms.failovers.last());
    println!(
        "{} failovers: median {:?}, longest {last:?}; {} late writes rejected",
        terms.failovers.len(),
        terms.failovers.get(half),
        terms.stale
    );

    postgres.accepts_connections().await;
    let client = postgres.pool().get().await.unwrap();
    let wrong = "SELECT count(*) FILTER (WHERE token < last), count(DISTINCT token), count(*)
        FROM (SELECT token, lag(token) OVER (ORDER BY id) AS last FROM writes) AS log";
    let row = client.query_one(wrong, &[]).await.unwrap();
    let [wrong, terms, writes] = [0, 1, 2].map(|column| row.get::<_, i64>(column));
    println!("{writes} writes of {terms} terms");
    assert_eq!(wrong, 0, "writes of an older term after a newer one");
    assert!(terms > 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a process of the test above"]
async fn candidate() {
    let Ok(server) = std::env::var("SERVER") else {
        return;
    };
    let pool = pool(server.parse::<SocketAddr>().unwrap(), 4);
    let database = Database::new(pool.clone());
    let lease = lease(&database, "writer");
    let fence = lease.fence();
    let write = async |token: FencingToken| {
        let mut client = pool.get().await.ok()?;
        let transaction = client.transaction().await.ok()?;
        fence.check(&transaction, token).await.ok()?;
        let token = i64::try_from(token.number()).ok()?;
        let insert = "INSERT INTO writes (token) VALUES ($1)";
        transaction.execute(insert, &[&token]).await.ok()?;
        transaction.commit().await.ok()
    };
    let write = &write;
    campaign(lease, |token| async move { write(token).await.is_some() }).await;
}
