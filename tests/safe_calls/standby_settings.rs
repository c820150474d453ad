//! Settings that let a keyed write reach a standby tier, or a second service.

use std::sync::Arc;

use http::Request;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::fallback::{self, FallbackConfig};
use mainstay::http::{ByStatus, ReqwestService};
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::retry::{Resend, RetryConfig, RetryLayer};
use mainstay::stack::{HttpClient, Registry, Stack, StackBuilder};
use reqwest::dns::{Name, Resolve, Resolving};
use tokio::time::sleep;
use tower::{Layer as _, ServiceExt as _};

use crate::backend::Step::{Hangs, Refuses, Resets, Responds, Succeeds};
use crate::backend::{Backend, Call, READ, Step, WRITE, keyed};
use crate::clients::{
    Client, TIMEOUT, Transport, boxed, client, http_stack, reads, status_of, transport,
};

/// Two providers. The first always fails.
struct Providers([Backend; 2]);

impl Providers {
    fn new(fault: Step) -> Self {
        Self([Backend::new(&[fault]), Backend::new(&[Succeeds])])
    }

    fn tiers(&self) -> [Endpoint<Backend>; 2] {
        let [first, second] = self.0.clone();
        [
            Endpoint::new("a", first),
            Endpoint::new("b", second).tier(1),
        ]
    }

    fn client(&self, stack: StackBuilder<HttpClient>, config: BalanceConfig) -> Client {
        let pool = Balance::http("till", self.tiers(), config).unwrap();
        client(stack, Transport::new(pool))
    }

    fn runs(&self) -> [usize; 2] {
        self.0.each_ref().map(Backend::runs)
    }
}

/// Returns the runs of a write with the user's key.
async fn runs(stack: StackBuilder<HttpClient>, config: BalanceConfig, fault: Step) -> [usize; 2] {
    let providers = Providers::new(fault);
    status_of(&providers.client(stack, config), keyed(WRITE.http())).await;
    providers.runs()
}

async fn runs_with_generated_key(config: BalanceConfig, fault: Step) -> [usize; 2] {
    let providers = Providers::new(fault);
    let client = IdempotencyKeyLayer::new("till").layer(providers.client(http_stack(), config));
    status_of(&boxed(client), WRITE.http()).await;
    providers.runs()
}

#[tokio::test(start_paused = true)]
async fn shared_keys_lets_a_write_reach_the_standby() {
    let old = BalanceConfig::default;
    assert_eq!(runs(http_stack(), old(), Refuses).await, [0, 0]);
    let config = old().shared_keys(true);
    assert_eq!(runs(http_stack(), config, Refuses).await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn shared_keys_lets_a_keyed_grpc_read_fail_over() {
    for (shared_keys, runs) in [(false, [3, 0]), (true, [1, 1])] {
        let providers = Providers::new(Responds(503));
        let config = BalanceConfig::default().shared_keys(shared_keys);
        let pool = Balance::grpc("till", providers.tiers(), config).unwrap();
        let channel = Stack::tonic_client("till", reads())
            .build()
            .unwrap()
            .boxed(pool);
        let read = keyed(READ.grpc()).map(tonic::body::Body::new);
        channel.oneshot(read).await.unwrap();
        assert_eq!(providers.runs(), runs);
    }
}

#[tokio::test(start_paused = true)]
async fn shared_keys_lets_a_write_reach_the_second_service() {
    let Providers([first, second]) = Providers::new(Refuses);
    let stack = http_stack()
        .fallback(fallback::service(second))
        .build()
        .unwrap();
    let client = boxed(stack.service(transport(&first)));
    assert_eq!(status_of(&client, keyed(WRITE.http())).await, None);
    stack
        .handle()
        .reconfigure([FallbackConfig::default().shared_keys(true).into()])
        .unwrap();
    assert_eq!(status_of(&client, keyed(WRITE.http())).await, Some(200));
}

#[tokio::test(start_paused = true)]
async fn file_sets_the_shared_keys_of_a_balancer() {
    let line = "shared_keys = true";
    let (providers, registry) = (Providers::new(Refuses), Registry::new());
    registry.load_text("file", Ok(format!("[till.balance]\n{line}").as_bytes()));
    let pool = Balance::http("till", providers.tiers(), BalanceConfig::default()).unwrap();
    let stack = http_stack().part(pool.handle()).registry(&registry);
    let client = client(stack, Transport::new(pool));
    assert_eq!(status_of(&client, keyed(WRITE.http())).await, Some(200));
}

#[tokio::test(start_paused = true)]
async fn balancer_from_http_lets_a_read_fail_over() {
    let (providers, config) = (Providers::new(Refuses), BalanceConfig::default());
    let old = Balance::new("till", providers.tiers(), config.clone()).unwrap();
    let old = client(http_stack(), Transport::new(old.classify(ByStatus)));
    assert_eq!(status_of(&old, READ.http()).await, None);

    let create = Balance::http;
    let new = create("till", providers.tiers(), config).unwrap();
    let new = client(http_stack(), Transport::new(new.classify(ByStatus)));
    assert_eq!(status_of(&new, READ.http()).await, Some(200));
}

#[tokio::test(start_paused = true)]
async fn shared_keys_replaces_the_list_of_methods() {
    for fault in [Resets, Hangs, Responds(503)] {
        let (old, config) = (
            http_stack().retry_methods(["GET", "POST"]),
            BalanceConfig::default(),
        );
        assert_eq!(runs(old, config.clone(), fault).await, [3, 0]);
        assert_eq!(
            runs(http_stack(), config.shared_keys(true), fault).await,
            [1, 1]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn each_setting_lets_a_generated_key_fail_over() {
    let old = BalanceConfig::default;
    let fault = Responds(503);
    assert_eq!(runs_with_generated_key(old(), fault).await, [3, 0]);
    for config in [old().shared_keys(true), old().failover_on([503])] {
        assert_eq!(runs_with_generated_key(config, fault).await, [1, 1]);
    }
}

/// Replaces the only provider with one in `tier`, before or after a payment has ended. Returns the
/// runs of that payment at the new provider, and the status of the next payment.
async fn change_provider(tier: u8, is_open: bool) -> (usize, Option<u16>) {
    let Providers([old, new]) = Providers::new(Hangs);
    let pool = Balance::http(
        "till",
        [Endpoint::new("old", old)],
        BalanceConfig::default(),
    );
    let pool = pool.unwrap();
    let client = client(http_stack(), Transport::new(pool.clone()));
    let sent = tokio::spawn(client.clone().oneshot(keyed(WRITE.http())));
    sleep(if is_open { TIMEOUT / 2 } else { 100 * TIMEOUT }).await;
    pool.replace([Endpoint::new("new", new.clone()).tier(tier)])
        .unwrap();
    sent.await.unwrap().ok();
    let next = status_of(&client, keyed(Call::write(1).http())).await;
    (new.runs_of(WRITE), next)
}

#[tokio::test(start_paused = true)]
async fn new_provider_in_tier_0_gets_the_later_writes() {
    assert_eq!(change_provider(1, false).await, (0, None));
    assert_eq!(change_provider(0, false).await, (0, Some(200)));
    // `Balance::replace` states this limit.
    assert_eq!(change_provider(0, true).await, (1, Some(200)));
}

/// A resolver that finds no host, and sends no query.
struct NoHosts;

impl Resolve for NoHosts {
    fn resolve(&self, _: Name) -> Resolving {
        Box::pin(async { Err("no such host".into()) })
    }
}

#[tokio::test]
async fn resend_moves_a_write_after_a_failure_in_dns() {
    let client = reqwest::Client::builder()
        .no_proxy()
        .dns_resolver(Arc::new(NoHosts));
    let client = ReqwestService::new(client.build().unwrap());
    let resend = Resend::Rejected;
    for (resend, expected) in [(Resend::Auto, 0), (resend, 1)] {
        let second = Backend::new(&[Succeeds]);
        let url = format!("http://{}", second.listen().await);
        let endpoint = |url| Endpoint::url(url).unwrap().via(client.clone());
        let tiers = [endpoint("http://till.invalid"), endpoint(&url).tier(1)];
        let pool = Balance::http("till", tiers, BalanceConfig::default()).unwrap();
        let retry = RetryLayer::http("till", RetryConfig::from(2).resend(resend)).unwrap();
        let client = (
            IdempotencyKeyLayer::new("till"),
            retry,
            mainstay::error::layer(),
        )
            .layer(pool);
        let write = Request::post("/").body(String::new()).unwrap();
        client.oneshot(write).await.ok();
        assert_eq!(second.runs(), expected, "{resend:?}");
    }
}
