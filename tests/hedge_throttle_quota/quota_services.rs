//! A quota in front of models of services: buckets, windows, slow calls and oversized calls.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use mainstay::Rng;
use mainstay::quota::{QuotaConfig, QuotaLayer, Rate, Tokens};
use test_support::{MS, SECOND, few_of, rejection};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::{Client, Peer, Request, Response, get, response, timed};

fn patient() -> QuotaConfig {
    QuotaConfig::default().max_wait(Duration::MAX)
}

/// Sends one call, and then 200 with 20 at once. Asserts that none gets a 429.
async fn drain(reply: impl FnMut() -> Response + Send + 'static) -> Duration {
    let reply = Arc::new(Mutex::new(reply));
    let service = service_fn(move |_| {
        let reply = Arc::clone(&reply);
        async move {
            sleep(40 * MS).await;
            let reply = reply.lock().unwrap()();
            sleep(40 * MS).await;
            Ok::<_, BoxError>(reply)
        }
    });
    let client = QuotaLayer::http("peer", patient()).unwrap().layer(service);
    let start = Instant::now();
    get(&client).await.unwrap();
    let calls = futures::stream::iter(0..200).map(|_| timed(get(&client)));
    let check = async |(status, _)| assert_eq!(status, 200);
    calls.buffer_unordered(20).for_each(check).await;
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn exact_reset_of_one_second_causes_no_429() {
    let forms: [fn(f64) -> String; 3] = [
        |left| format!("x-ratelimit-reset-after: {left:.3}"),
        |left| format!("x-ratelimit-reset-after: {left}"),
        |left| format!("x-ratelimit-reset: {left:.3}"),
    ];
    for form in forms {
        for limit in [1, 5] {
            let (mut ends, mut used) = (Instant::now(), 0);
            let took = drain(move || {
                if Instant::now() >= ends {
                    (ends, used) = (Instant::now() + SECOND, 0);
                }
                used += 1;
                let reset = form((ends - Instant::now()).as_secs_f64());
                let left = u32::saturating_sub(limit, used);
                let headers = format!("x-ratelimit-remaining: {left}\n{reset}");
                response(if used > limit { 429 } else { 200 }, &headers)
            });
            assert!(took.await < 230 * SECOND / limit);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn bucket_of_a_shop_is_used_without_a_429() {
    let mut bucket = Bucket::new(40.0, 2.0);
    let took = drain(move || {
        let status = if bucket.take(1.0) { 200 } else { 429 };
        let used = (40.0 - bucket.units).ceil();
        response(status, &format!("x-shopify-shop-api-call-limit: {used}/40"))
    });
    assert!(took.await < 85 * SECOND);
}

struct Bucket {
    units: f64,
    size: f64,
    per_second: f64,
    updated: Instant,
    accepted: u32,
    rejected: u32,
}

impl Bucket {
    fn new(size: f64, per_second: f64) -> Self {
        Self {
            units: size,
            size,
            per_second,
            updated: Instant::now(),
            accepted: 0,
            rejected: 0,
        }
    }

    fn fill(&mut self, refund: f64) -> f64 {
        let returned = self.per_second * self.updated.elapsed().as_secs_f64();
        self.units = self.size.min(self.units + returned + refund);
        self.updated = Instant::now();
        self.units
    }

    fn take(&mut self, cost: f64) -> bool {
        let passes = self.fill(0.0) >= cost - 1e-6;
        self.units -= if passes { cost } else { 0.0 };
        self.accepted += u32::from(passes);
        self.rejected += u32::from(!passes);
        passes
    }
}

/// An account with 6,000 tokens a minute. Each call uses 200.
#[derive(Clone, Copy, Debug)]
struct Model {
    /// The mean duration of a call.
    seconds: u32,
    /// The tokens that the account reserves at the start. It refunds the rest at the end.
    estimate: u32,
    /// True if the headers show the account at the end of the call, and not at its start.
    reports_end: bool,
}

impl Model {
    fn client(self) -> (Client, Arc<Mutex<Bucket>>) {
        let account = Arc::new(Mutex::new(Bucket::new(6000.0, 100.0)));
        let (shared, rng) = (Arc::clone(&account), Rng::seeded(self.seconds.into()));
        let service = service_fn(move |_| {
            let takes = rng.duration(self.seconds * SECOND / 2..=self.seconds * SECOND * 3 / 2);
            self.complete(Arc::clone(&shared), takes)
        });
        let quota = QuotaLayer::http("model", patient())
            .unwrap()
            .estimate(move |_: &Request| Tokens::new(0, self.estimate))
            .usage(|reply: &Response| (reply.status() == 200).then_some(Tokens::new(0, 200)));
        (Client::new(quota.layer(service)), account)
    }

    async fn complete(
        self,
        account: Arc<Mutex<Bucket>>,
        takes: Duration,
    ) -> Result<Response, BoxError> {
        let passes = account.lock().unwrap().take(self.estimate.into());
        let at_start = account.lock().unwrap().units;
        sleep(if passes { takes } else { 30 * MS }).await;
        let refund = if passes { self.estimate - 200 } else { 0 };
        let at_end = account.lock().unwrap().fill(refund.into());
        let left = if self.reports_end { at_end } else { at_start };
        let headers = format!(
            "x-ratelimit-limit-tokens: 6000
            x-ratelimit-remaining-tokens: {left:.3}
            x-ratelimit-reset-tokens: {:.3}s",
            (6000.0 - left) / 100.0
        );
        Ok(response(if passes { 200 } else { 429 }, &headers))
    }
}

#[tokio::test(start_paused = true)]
async fn slow_calls_use_the_quota_without_a_429() {
    for (seconds, estimate) in few_of([(3, 200), (60, 200), (300, 200), (30, 400), (300, 400)]) {
        for reports_end in [false, true] {
            let model = Model {
                seconds,
                estimate,
                reports_end,
            };
            let ((client, account), mut workers) = (model.client(), JoinSet::new());
            for _ in 0..250 {
                let client = client.clone();
                workers.spawn(async move { while get(&client).await.is_ok() {} });
            }
            let counts = || account.lock().map(|it| (it.accepted, it.rejected)).unwrap();
            sleep(900 * SECOND).await;
            let before = counts();
            sleep(1800 * SECOND).await;
            let (accepted, rejected) = (counts().0 - before.0, counts().1 - before.1);
            println!("{model:?}: {accepted} of 900, {rejected} rejected");
            assert!(accepted >= 810 && rejected == 0);
        }
    }
}

/// The account was full during most of the slow call, so it has regained few tokens.
#[tokio::test(start_paused = true)]
async fn old_report_does_not_hide_a_later_burst() {
    let model = Model {
        seconds: 300,
        estimate: 200,
        reports_end: false,
    };
    for delay in [100, 150, 200, 250, 300, 350] {
        let (client, account) = model.client();
        get(&client).await.unwrap();
        let burst = async {
            sleep(delay * SECOND).await;
            join_all((0..100).map(|_| timed(get(&client)))).await
        };
        tokio::join!(timed(get(&client)), burst);
        assert_eq!(account.lock().unwrap().rejected, 0, "after {delay} s");
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_waits_longer_than_a_report_lasts() {
    for headers in [
        "retry-after: 86400",
        "ratelimit: day;r=0;t=86400",
        "x-ratelimit-limit-requests: 1
        x-ratelimit-remaining-requests: 0
        x-ratelimit-reset-requests: 24h",
    ] {
        let (peer, quota) = (Peer::default(), QuotaLayer::http("peer", patient()));
        let client = quota.unwrap().layer(peer.then(0, 429, headers).service());
        get(&client).await.unwrap();
        assert_eq!(timed(get(&client)).await, (200, 900_010), "{headers}");
    }
}

/// Returns a client whose calls to `/huge` have 40,000 tokens, and all others 100.
fn sized(config: QuotaConfig) -> (Peer, Client) {
    let size = |call: &Request| Tokens::new(if call.uri() == "/huge" { 40_000 } else { 100 }, 0);
    let (peer, quota) = (Peer::default(), QuotaLayer::http("model", config).unwrap());
    let client = Client::new(quota.estimate(size).layer(peer.service()));
    (peer, client)
}

async fn huge(client: &Client) -> Result<Response, BoxError> {
    let request = http::Request::post("/huge").body(())?;
    client.clone().oneshot(request).await
}

#[tokio::test(start_paused = true)]
async fn oversized_call_fails_alone() {
    let limit = "x-ratelimit-limit-tokens: 10000\nx-ratelimit-remaining-tokens: 9900";
    let known = QuotaConfig::default().tokens([Rate::per_minute(10_000)]);
    for (config, earlier, own) in [
        (known, "", ""),
        (QuotaConfig::default(), limit, ""),
        (QuotaConfig::default(), "", limit),
    ] {
        let (peer, client) = sized(config);
        peer.then(0, 200, earlier);
        get(&client).await.unwrap();
        peer.then(50, 429, &format!("retry-after: 86400\n{own}"));
        let (huge, beside) = tokio::join!(huge(&client), timed(get(&client)));
        assert_eq!((huge.unwrap().status().as_u16(), beside.0), (429, 200));
        assert!(beside.1 < 1000, "{beside:?}");
        assert_eq!(timed(get(&client)).await, (200, 10));
    }
}

#[tokio::test(start_paused = true)]
async fn oversized_call_that_cannot_pass_in_time_blocks_no_other() {
    let config = QuotaConfig::default().tokens([Rate::per_day(10_000)]);
    let (_, client) = sized(config);
    get(&client).await.unwrap();
    let (huge, beside) = tokio::join!(huge(&client), timed(get(&client)));
    assert!(rejection(huge).retry_after() > Some(800 * SECOND));
    assert_eq!(beside, (200, 10));
}
