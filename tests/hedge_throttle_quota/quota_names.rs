//! A used-up limit that has a name blocks only the calls that it counts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use mainstay::Rng;
use mainstay::quota::{QuotaConfig, QuotaHandle, QuotaLayer, Rate};
use test_support::{MS, SECOND, rejection, seeds, short_or};
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::{Client, Peer, Request, response, timed};

/// The headers of a limit, from its name, its remaining requests and the seconds until its reset.
type Form = fn(&str, u64, u64) -> String;

const FORMS: [Form; 3] = [
    |name, left, reset| {
        format!(
            "x-ratelimit-resource: {name}
            x-ratelimit-remaining: {left}
            x-ratelimit-reset: {reset}"
        )
    },
    |name, left, reset| {
        format!(
            "x-ratelimit-bucket: {name}
            x-ratelimit-remaining: {left}
            x-ratelimit-reset-after: {reset}"
        )
    },
    |name, left, reset| format!("ratelimit: \"{name}\";r={left};t={reset}"),
];

/// A service for the paths `/api/NAME/...`. It allows 3 requests a minute for `search`, and 50 for
/// each other name.
fn forge(form: Form, config: QuotaConfig) -> (Client, QuotaHandle) {
    let (start, used) = (Instant::now(), Arc::new(Mutex::new(BTreeMap::new())));
    let service = service_fn(move |request: Request| {
        let name = request.uri().path().split('/').nth(2).unwrap();
        let (now, limit) = (
            start.elapsed().as_secs(),
            if name == "search" { 3 } else { 50 },
        );
        let mut used = used.lock().unwrap();
        let used = used.entry((name.to_owned(), now / 60)).or_insert(0);
        *used += 1;
        let reset = 60 - now % 60;
        let headers = form(name, u64::saturating_sub(limit, *used), reset);
        let reply = if *used > limit {
            response(429, &format!("{headers}\nretry-after: {reset}"))
        } else {
            response(200, &headers)
        };
        async move {
            sleep(10 * MS).await;
            Ok(reply)
        }
    });
    let quota = QuotaLayer::http("forge", config).unwrap();
    (Client::new(quota.layer(service)), quota.handle())
}

async fn get(client: &Client, name: &str, item: u64) -> Result<u16, BoxError> {
    let request = http::Request::get(format!("/api/{name}/{item}")).body(())?;
    Ok(client.clone().oneshot(request).await?.status().as_u16())
}

async fn use_up_search(client: &Client) {
    for item in 0..3 {
        assert_eq!(get(client, "search", item).await.unwrap(), 200);
    }
}

fn patient() -> QuotaConfig {
    QuotaConfig::default().max_wait(Duration::MAX)
}

#[tokio::test(start_paused = true)]
async fn used_up_limit_rejects_only_its_own_calls() {
    for form in FORMS {
        let (client, _) = forge(form, QuotaConfig::default());
        use_up_search(&client).await;
        for status in join_all((0..50).map(|item| get(&client, "repos", item))).await {
            assert_eq!(status.unwrap(), 200);
        }
        for name in ["search", "repos"] {
            let wait = rejection(get(&client, name, 99).await).retry_after();
            assert!(wait > Some(59 * SECOND), "{name}: {wait:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn call_that_waits_for_its_limit_blocks_no_other() {
    for form in FORMS {
        let (client, _) = forge(form, patient());
        use_up_search(&client).await;
        let (search, repos) = (get(&client, "search", 7), get(&client, "repos", 7));
        let both = tokio::join!(timed(search), timed(repos));
        assert_eq!(both, ((200, 60_010), (200, 10)));
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_by_one_limit_pauses_no_other() {
    for form in FORMS {
        let (client, _) = forge(form, QuotaConfig::default());
        let cold = join_all((0..4).map(|item| timed(get(&client, "search", item)))).await;
        assert_eq!(cold[3].0, 429);
        assert_eq!(timed(get(&client, "repos", 1)).await, (200, 10));
        get(&client, "search", 1).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn scope_of_a_429_decides_which_calls_wait() {
    for (left, scope, other_wait) in [
        (9, "x-ratelimit-scope: shared", 0),
        (0, "x-ratelimit-scope: user", 0),
        (9, "x-ratelimit-scope: user", 20_000),
        (0, "x-ratelimit-scope: global", 20_000),
        (0, "x-ratelimit-global: true", 20_000),
    ] {
        let (peer, quota) = (Peer::default(), QuotaLayer::http("chat", patient()));
        let client = Client::new(quota.unwrap().layer(peer.service()));
        let headers = format!("{}\n{scope}\nretry-after: 20", FORMS[1]("a", left, 20));
        peer.then(0, 429, &headers);
        get(&client, "a", 1).await.unwrap();
        let (own, other) = tokio::join!(timed(get(&client, "a", 1)), timed(get(&client, "b", 1)));
        assert!(own.1 >= 20_000, "{scope}: {own:?}");
        assert_eq!(other.1 / 1000, other_wait / 1000, "{left}, {scope}");
    }
}

#[tokio::test(start_paused = true)]
async fn queues_take_turns_at_a_limit_of_the_settings() {
    let (client, _) = forge(FORMS[0], patient().requests([Rate::per_second(1)]));
    for name in ["a", "b"] {
        get(&client, name, 1).await.unwrap();
    }
    let calls = |name| join_all((0..10).map(|_| timed(get(&client, name, 1))));
    let (first, second) = tokio::join!(calls("a"), calls("b"));
    for (first, second) in first.iter().zip(&second) {
        assert_eq!(second.1 - first.1, 1000);
    }
}

/// There are more names than the layer keeps, they are long, and callers leave at any time.
#[tokio::test(start_paused = true)]
async fn random_calls_to_many_limits_leave_nothing_behind() {
    for seed in seeds(0..short_or(1, 6)) {
        let config = patient().requests([Rate::per_second(20)]);
        let (rng, (client, quota)) = (Rng::seeded(seed), forge(FORMS[0], config));
        let calls = (0..400).map(|_| async {
            sleep(rng.duration(MS..=10 * SECOND)).await;
            let (name, item) = match (rng.bits() >> 32) % 50 {
                0..10 => ("search".to_owned(), rng.bits() % 9),
                other => (other.to_string().repeat(200), rng.bits()),
            };
            let patience = rng.duration(MS..=40 * SECOND);
            let result = timeout(patience, get(&client, &name, item)).await;
            let is_served = result.is_ok_and(|status| status.unwrap() == 200);
            assert!(is_served || name == "search" || patience < 20 * SECOND);
        });
        join_all(calls).await;
        sleep(60 * SECOND).await;
        assert_eq!(quota.snapshot().waiting(), 0);
        use_up_search(&client).await;
    }
}
