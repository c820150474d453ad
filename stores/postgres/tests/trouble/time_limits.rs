//! Time limits and their errors, on a paused clock, with a server that never responds.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use deadpool_postgres::{Connect, Manager, ManagerConfig, Pool};
use futures::future::BoxFuture;
use mainstay::idempotency::Store as _;
use mainstay_postgres::{Database, PostgresStore};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_postgres::{Client, Config, Error};

use super::claim;

const SECOND: Duration = Duration::from_secs(1);

/// Each connection attempt holds a receiver of this channel until it is cancelled.
#[derive(Clone, Default)]
struct LostHost(watch::Sender<()>);

impl LostHost {
    fn database(&self) -> Database {
        let manager = Manager::from_connect(Config::new(), self.clone(), ManagerConfig::default());
        Database::new(Pool::builder(manager).max_size(1).build().unwrap())
    }
}

impl Connect for LostHost {
    fn connect(&self, _: &Config) -> BoxFuture<'_, Result<(Client, JoinHandle<()>), Error>> {
        Box::pin(async {
            let _attempt = self.0.subscribe();
            pending().await
        })
    }
}

/// A migration has a limit of five minutes, which must not count as the user's.
#[tokio::test(start_paused = true)]
async fn connection_attempt_gets_12_s_or_a_longer_time_limit() {
    for (limit, expected) in [(None, 12), (Some(2), 12), (Some(13), 13), (Some(30), 30)] {
        for is_migration in [false, true] {
            let host = LostHost::default();
            let mut database = host.database();
            if let Some(seconds) = limit {
                database = database.time_limit(seconds * SECOND);
            }
            let began = Instant::now();
            if is_migration {
                timeout(SECOND, database.migrate()).await.unwrap_err();
            } else {
                let store = PostgresStore::new(&database);
                timeout(SECOND, store.claim(&claim())).await.unwrap_err();
            }
            host.0.closed().await;
            assert_eq!(began.elapsed().as_secs(), expected, "{limit:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn time_limit_of_a_dropped_clone_no_longer_applies() {
    let host = LostHost::default();
    let database = host.database();
    drop(PostgresStore::new(
        &database.clone().time_limit(600 * SECOND),
    ));
    let began = Instant::now();
    let store = PostgresStore::new(&database);
    timeout(SECOND, store.claim(&claim())).await.unwrap_err();
    host.0.closed().await;
    assert_eq!(began.elapsed().as_secs(), 12);
}

/// The idempotency layer logs one warning for each text, and each claim has another time left.
#[tokio::test(start_paused = true)]
async fn claims_that_time_out_have_the_same_error_text() {
    let store = PostgresStore::new(&LostHost::default().database());
    let mut texts = BTreeSet::new();
    for left in [999, 998, 500].map(Duration::from_millis) {
        let deadline = mainstay::Deadline::within(left);
        let claimed = deadline.scope(store.claim(&claim())).await;
        texts.insert(claimed.unwrap_err().to_string());
    }
    assert_eq!(texts.len(), 1, "{texts:?}");
}
