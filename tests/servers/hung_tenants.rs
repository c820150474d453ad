//! One tenant's keyed handlers hang, and the other tenants are still served.

use std::assert_matches;
use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request};
use axum::routing::post;
use futures::future::join_all;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::stack::Stack;
use test_support::SECOND;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

const CEILING: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
struct Caller {
    scope: &'static str,
    /// The key of the rate limit, if the server has one.
    client: &'static str,
}

const fn caller(scope: &'static str, client: &'static str) -> Caller {
    Caller { scope, client }
}

const ANN: Caller = caller("ann", "ann");
const BOB: Caller = caller("bob", "bob");
const EVE: Caller = caller("eve", "eve");

struct Server {
    app: Router,
    keys: Cell<u32>,
}

impl Server {
    fn new(bulkhead: impl Into<BulkheadConfig>, executions: u32, has_rate_limit: bool) -> Self {
        let work = async |Path(work): Path<String>| {
            if work == "hang" {
                pending::<()>().await;
            }
        };
        let config = IdempotencyConfig::at_most_once().executions(executions);
        let keys = IdempotencyLayer::http("shop", config, MemoryStore::default()).unwrap();
        let keys = keys.scope(|request: &Request| request.headers().get("scope").cloned());
        let routes = Router::new().route("/{work}", post(work).layer(route(keys)));
        let stack = Stack::server("shop").bulkhead(bulkhead);
        let app = if has_rate_limit {
            let client = |request: &Request| request.headers().get("client").map(RateKey::of);
            let rate = RateLayer::http("each", Rate::per_second(10_000)).unwrap();
            routes.layer(stack.rate(rate.key(client)).build().unwrap())
        } else {
            routes.layer(stack.build().unwrap())
        };
        Self {
            app,
            keys: 0.into(),
        }
    }

    /// Sends a new key. Returns the status, or `None` if the caller has left after a second.
    async fn send(&self, caller: Caller, path: &str) -> Option<u16> {
        let request = Request::post(path)
            .header("idempotency-key", self.keys.replace(self.keys.get() + 1))
            .header("scope", caller.scope)
            .header("client", caller.client);
        let request = request.body(Body::empty()).unwrap();
        let response = timeout(SECOND, self.app.clone().oneshot(request)).await;
        Some(response.ok()?.unwrap().status().as_u16())
    }

    async fn is_served(&self, caller: Caller) -> bool {
        let status = self.send(caller, "/pay").await;
        assert_matches!(status, Some(200 | 503));
        status == Some(200)
    }

    /// Sends `count` requests at once. Returns the number of their handlers that hang.
    async fn hang(&self, caller: Caller, count: u32) -> u32 {
        let statuses = join_all((0..count).map(|_| self.send(caller, "/hang"))).await;
        statuses.iter().map(|it| u32::from(it.is_none())).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn one_scope_leaves_room_in_a_bulkhead_of_two_or_more() {
    for permits in [1, 2, 3, 4, 5, 40] {
        let server = Server::new(permits, u32::MAX, false);
        assert_eq!(server.hang(ANN, permits).await, permits);
        assert!(!server.is_served(ANN).await, "{permits}");
        assert_eq!(server.is_served(BOB).await, permits > 1, "{permits}");
    }
}

#[tokio::test(start_paused = true)]
async fn second_hung_scope_fills_the_last_quarter() {
    let server = Server::new(12, u32::MAX, false);
    assert_eq!(server.hang(ANN, 12).await, 12);
    assert_eq!(server.hang(BOB, 2).await, 2);
    assert!(server.is_served(EVE).await);
    assert_eq!(server.hang(BOB, 1).await, 1);
    assert!(!server.is_served(EVE).await);
}

#[tokio::test(start_paused = true)]
async fn executions_is_exact_until_a_handler_is_past_its_ceiling() {
    for (executions, quarter) in [(1, 0), (2, 1), (3, 1), (8, 2), (9, 3)] {
        let server = Server::new(100, executions, false);
        assert_eq!(server.hang(ANN, 20).await, executions);
        assert!(!server.is_served(BOB).await, "{executions}");

        sleep(CEILING).await;
        assert!(!server.is_served(ANN).await, "{executions}");
        assert_eq!(server.is_served(BOB).await, quarter > 0, "{executions}");
        assert_eq!(server.hang(BOB, 20).await, quarter);
        sleep(CEILING).await;
        assert!(!server.is_served(EVE).await, "two tenants hang");
    }
}

#[tokio::test(start_paused = true)]
async fn hang_of_one_tenant_gives_a_busy_one_no_exemption() {
    let server = Server::new(100, 20, false);
    assert_eq!(server.hang(ANN, 1).await, 1);
    sleep(CEILING).await;
    assert_eq!(server.hang(BOB, 30).await, 19);
    assert!(!server.is_served(EVE).await);
}

#[tokio::test(start_paused = true)]
async fn scope_and_rate_key_each_keep_tenants_apart() {
    let all_guests = ([caller("guests", "ann"); 2], caller("guests", "bob"));
    let client_with_two_scopes = ([caller("a", "ann"), caller("b", "ann")], BOB);
    let scope_with_two_clients = ([caller("ann", "a"), caller("ann", "b")], BOB);
    let one_proxy = ([caller("ann", "proxy"); 2], caller("bob", "proxy"));
    for (hung, healthy) in [
        all_guests,
        client_with_two_scopes,
        scope_with_two_clients,
        one_proxy,
    ] {
        for (permits, executions, wait) in [(8, u32::MAX, Duration::ZERO), (100, 8, CEILING)] {
            let server = Server::new(permits, executions, true);
            for caller in hung {
                assert_eq!(server.hang(caller, 4).await, 4);
            }
            sleep(wait).await;
            assert!(!server.is_served(hung[0]).await, "{hung:?}");
            assert!(server.is_served(healthy).await, "{hung:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn scopes_of_one_client_share_its_key_concurrency() {
    let server = Server::new(BulkheadConfig::from(100).key_concurrency(4), u32::MAX, true);
    assert_eq!(server.hang(caller("ann", "acme"), 9).await, 4);
    assert!(server.is_served(caller("bob", "acme")).await);
    assert_eq!(server.hang(caller("bob", "acme"), 1).await, 1);
    assert!(!server.is_served(caller("eve", "acme")).await);
    assert!(server.is_served(EVE).await);
}

/// Each burst starts while its caller is one handler short of a rejection.
#[tokio::test(start_paused = true)]
async fn worst_bursts_stay_within_the_documented_bounds() {
    let others = [caller("bob", "ann"), caller("ann", "bob"), BOB, EVE];
    let one_client_fills_it = BulkheadConfig::from(16).key_concurrency(16);
    for (server, bound) in [
        (Server::new(16, u32::MAX, false), 4 * 16),
        (Server::new(one_client_fills_it, u32::MAX, true), 5 * 16),
    ] {
        let mut handlers = server.hang(ANN, 15).await + server.hang(ANN, 99).await;
        for caller in others {
            handlers += server.hang(caller, 3).await + server.hang(caller, 99).await;
        }
        assert!((bound - 16..bound).contains(&handlers), "{handlers}");
    }
}
