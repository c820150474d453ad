//! A handler with an idempotency key that still runs at its `ceiling`.

use std::io;

use axum::{Router, extract::Path, routing::post};
use mainstay::http::route;
use mainstay::idempotency::{
    Claim, Claimed, Fenced, IdempotencyConfig, IdempotencyLayer, Store, StoreDown, StoreKey, Stored,
};
use test_support::{Events, Manner, SECOND};
use tokio::time::{sleep, timeout};

use crate::fixtures::{alone, assert_warned, keyed, send, store};

const MESSAGE: &str = "a keyed handler still runs at its ceiling";
const FOR_EVER: &str = "/1000000";

/// A store that fails in one way.
#[derive(Clone, Copy, Debug)]
enum Faulty {
    /// It grants each claim, and responds to each renewal with this.
    Loses(Fenced),
    DownAfterClaim(Manner),
    Down(Manner),
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Store for Faulty {
    type Error = io::Error;

    async fn claim(&self, _: &Claim) -> io::Result<Claimed> {
        match *self {
            Self::Down(manner) => Err(manner.fail(SECOND / 2).await),
            _ => Ok(Claimed::Acquired { attempt: 1 }),
        }
    }

    async fn renew(&self, _: &Claim) -> io::Result<Fenced> {
        match *self {
            Self::Loses(reply) => Ok(reply),
            Self::DownAfterClaim(manner) | Self::Down(manner) => Err(manner.fail(SECOND / 2).await),
        }
    }

    async fn finish(&self, claim: &Claim, _: Stored) -> io::Result<Fenced> {
        self.renew(claim).await
    }

    async fn release(&self, claim: &Claim) -> io::Result<Fenced> {
        self.renew(claim).await
    }

    async fn purge(&self, _: &StoreKey) -> io::Result<bool> {
        Ok(false)
    }
}

/// `/N` takes N seconds. The ceiling is five minutes.
fn app(store: impl Store) -> Router {
    let config = IdempotencyConfig::at_most_once().store_down(StoreDown::Run);
    let keys = IdempotencyLayer::http("keys", config, store).unwrap();
    let work = async |Path(seconds): Path<u32>| sleep(seconds * SECOND).await;
    Router::new().route("/{seconds}", post(work).layer(route(keys.single_tenant())))
}

/// Starts three handlers that hang, and one that ends before its ceiling. All callers leave.
async fn assert_one_warning_for_each_hung_handler(app: Router, case: &str) {
    let events = Events::capture();
    let paths = [FOR_EVER, FOR_EVER, FOR_EVER, "/290"].into_iter().zip(0..);
    let calls = paths.map(|(path, key)| send(&app, keyed(path, key)));
    let calls = futures::future::join_all(calls);
    timeout(10 * SECOND, calls).await.unwrap_err();
    for (seconds, expected) in [(289, 0), (5, 3), (3600, 3)] {
        sleep(seconds * SECOND).await;
        assert_eq!(events.warnings_with(MESSAGE).len(), expected, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_hung_handler_warns_once() {
    let _alone = alone().await;
    assert_one_warning_for_each_hung_handler(app(store()), "a healthy store").await;
}

#[tokio::test(start_paused = true)]
async fn hung_handler_warns_once_after_a_lost_lease() {
    let _alone = alone().await;
    let lost = [Fenced::Gone, Fenced::Superseded].map(Faulty::Loses);
    let down = Manner::ALL.map(Faulty::DownAfterClaim);
    for store in lost.into_iter().chain(down) {
        assert_one_warning_for_each_hung_handler(app(store), &format!("{store:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn hung_handler_without_a_claim_warns_once() {
    let _alone = alone().await;
    for store in Manner::ALL.map(Faulty::Down) {
        assert_one_warning_for_each_hung_handler(app(store), &format!("{store:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_handler_past_its_ceiling_logs_the_remedy() {
    let _alone = alone().await;
    let (app, events) = (app(store()), Events::capture());
    for (path, key) in ["/0", "/299", "/301"].into_iter().zip(0..) {
        assert_eq!(send(&app, keyed(path, key)).await, 200);
    }
    sleep(3600 * SECOND).await;
    let remedy = "give each wait in the handler a timeout, or raise `ceiling`";
    assert_warned(&events, &[MESSAGE, "name=keys", "4096 handlers", remedy]);
}
