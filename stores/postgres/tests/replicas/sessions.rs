//! Users write and read on a primary with two replicas, one of them delayed, across a promotion.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas, ReplicasConfig};
use mainstay_store_tests::{Proxy, rounds};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep};

use super::{LONG, Node, config, pool, read, replicas, waiting, write};

const USERS: usize = 4;
const SAVE: &str = "UPDATE counters SET n = n + 1 WHERE id = $1 RETURNING n";
const LOAD: &str = "SELECT array_agg(n ORDER BY id), pg_is_in_recovery() FROM counters";

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    reads: usize,
    missed: usize,
    went_back: usize,
    /// Reads while a replica kept up, and those of them that a replica served.
    healthy: usize,
    by_replicas: usize,
}

/// A group of users. Each has a counter, and reads the counters of all.
struct Crowd {
    db: Replicas,
    has_positions: bool,
    /// The value of each counter after its last confirmed write.
    confirmed: RefCell<[i32; USERS]>,
    counts: RefCell<Counts>,
}

/// The state of the test, for all users.
#[derive(Default)]
struct Stage {
    /// Stops writes for the switch, so that none is lost. Reads continue.
    writes: RwLock<()>,
    is_failing_over: Cell<bool>,
    is_over: Cell<bool>,
}

impl Crowd {
    /// Saves before every third read. User 0 never saves, so only reads move that position.
    async fn user(&self, id: usize, stage: &Stage) {
        let (mut cookie, mut newest) = (Position::default().to_string(), [0; USERS]);
        let key = i32::try_from(id + USERS * usize::from(self.has_positions)).unwrap();
        let load = format!(
            "{LOAD} WHERE id / {USERS} = {}",
            u8::from(self.has_positions)
        );
        let last = if self.has_positions { usize::MAX } else { 100 };
        for round in (0..last).take_while(|_| !stage.is_over.get()) {
            let mut seen: Position = cookie.parse().unwrap();
            if let (1.., 0, Ok(_open)) = (id, round % 3, stage.writes.try_read()) {
                let save = async |client: &mut deadpool_postgres::Object| {
                    client.query_one(SAVE, &[&key]).await
                };
                let row = self.db.write(&mut seen, save).await.unwrap();
                self.confirmed.borrow_mut()[id] = row.get(0);
            }
            if !self.has_positions {
                seen = Position::default();
            }
            let (confirmed, was_healthy) = (*self.confirmed.borrow(), !stage.is_failing_over.get());
            let row = self
                .db
                .read(&mut seen, async |client| client.query_one(&load, &[]).await);
            let row = row.await;
            cookie = seen.to_string();
            let is_healthy = was_healthy && !stage.is_failing_over.get();
            let Ok(row) = row.inspect_err(|error| assert!(!is_healthy, "{error:?}")) else {
                sleep(Duration::from_millis(10)).await;
                continue;
            };
            let counters: Vec<i32> = row.get(0);
            // A replica can show a commit before it has returned, and so before the primary does.
            let goes_back = |user: usize| counters[user] < newest[user].min(confirmed[user]);
            let mut counts = self.counts.borrow_mut();
            counts.reads += 1;
            counts.missed += usize::from(counters[id] < confirmed[id]);
            counts.went_back += usize::from((0..USERS).any(goes_back));
            counts.healthy += usize::from(is_healthy);
            counts.by_replicas += usize::from(is_healthy && row.get(1));
            newest = std::array::from_fn(|user| newest[user].max(counters[user]));
        }
    }

    async fn reads(&self, more: usize) {
        let goal = self.counts.borrow().reads + more;
        while self.counts.borrow().reads < goal {
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Runs users with positions. As the control, users without them make 400 reads.
async fn across_a_promotion(reads: usize, settings: ReplicasConfig) {
    let (mut old, new) = Node::pair().await;
    let table = "CREATE TABLE counters AS SELECT generate_series(0, 7) AS id, 0 AS n";
    old.run(table).await;
    let delayed = old.replica(&["recovery_min_apply_delay=200ms"]).await;
    new.catches_up(&old).await;
    let (primary, quick) = (
        Proxy::new(old.address()).await,
        Proxy::new(new.address()).await,
    );
    let [control, crowd] = [false, true].map(|has_positions| {
        let [primary, quick] = [&primary, &quick].map(|name| pool(config(name.address()), 8));
        Crowd {
            db: Replicas::new(primary, [quick, delayed.pool()], settings.clone()).unwrap(),
            has_positions,
            confirmed: RefCell::default(),
            counts: RefCell::default(),
        }
    });
    let stage = Stage::default();
    let users = (0..USERS).flat_map(|id| [crowd.user(id, &stage), control.user(id, &stage)]);
    let operator = async {
        crowd.reads(reads / 2).await;
        stage.is_failing_over.set(true);
        let closed = stage.writes.write().await;
        new.catches_up(&old).await;
        old.engine.server.kill();
        new.promote().await;
        primary.redirect(new.address());
        delayed.engine.follow(&new.engine);
        drop(closed);
        // One pool of a replica now leads to the primary, and the other replica is delayed.
        crowd.reads(reads / 50).await;
        let replacement = new.replica(&[]).await;
        quick.redirect(replacement.address());
        let is_used = "SELECT count(*) > 1 FROM pg_stat_activity WHERE client_port > 0";
        replacement.until(is_used).await;
        stage.is_failing_over.set(false);
        crowd.reads(reads / 2).await;
        stage.is_over.set(true);
        replacement
    };
    let _servers = tokio::join!(join_all(users), operator);

    let (with, without) = (crowd.counts.take(), control.counts.take());
    println!("with positions: {with:?}\nwithout: {without:?}");
    assert_eq!((with.missed, with.went_back), (0, 0), "{with:?}");
    assert!(with.by_replicas * 100 >= with.healthy * 95, "{with:?}");
    assert!(without.missed > 0 && without.went_back > 0, "{without:?}");
}

/// The longer wait keeps the share of the replicas independent of the machine's load.
#[tokio::test]
async fn no_read_misses_a_write_or_goes_back() {
    across_a_promotion(rounds(1000), waiting(Duration::from_secs(2))).await;
}

#[tokio::test]
#[ignore = "a measurement, which needs a quiet machine"]
async fn replicas_serve_most_reads_with_the_default_wait() {
    across_a_promotion(10_000, ReplicasConfig::default()).await;
}

#[tokio::test]
#[ignore = "a measurement"]
async fn cost_beside_a_bare_pool() -> Result<(), Error> {
    let (primary, replica) = Node::pair().await;
    let (db, bare) = (replicas(&primary, &[&replica], LONG), replica.pool());
    let seen = write(&db, 1).await;
    let mut ratios = Vec::new();
    for _ in 0..1000 {
        let started = Instant::now();
        bare.get()
            .await
            .unwrap()
            .query_one(super::READ, &[])
            .await?;
        let (alone, started) = (started.elapsed(), Instant::now());
        read(&db, seen).await;
        ratios.push(started.elapsed().div_duration_f64(alone));
    }
    ratios.sort_by(f64::total_cmp);
    println!(
        "a read takes {:.1} times as long as a bare one",
        ratios[500]
    );
    Ok(())
}
