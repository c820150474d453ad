//! Long, slow and broken bodies, and the bytes of the store.

use std::sync::Arc;

use futures::future::join_all;
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use mainstay::cache::CacheStatus::{Hit, Miss, Stale};
use test_support::{Body, Broken, MS, SECOND, data, frames, full, trailers};
use tokio::time::{Instant, sleep};
use tower::ServiceExt;

use crate::fixtures::{HOUR, MINUTE};
use crate::web::{FRESH, Web, config, http, request, response};

fn stalled() -> Body {
    StreamBody::new(stream::iter([data("first")]).chain(stream::pending())).boxed_unsync()
}

#[tokio::test(start_paused = true)]
async fn body_above_the_limit_is_forwarded_whole_and_not_stored() {
    let bodies: [fn() -> Body; 2] = [
        || full("abcde"),
        || frames([data("ab"), data("cd"), data("e")]),
    ];
    for body in bodies {
        for (body_max, fetches) in [(0, 3), (1, 3), (4, 3), (5, 1), (1 << 30, 1)] {
            let web = Web::new(http(config().body_max(body_max)), "");
            web.handles(move |_, _| response(200, FRESH, body()));
            let mut replies = join_all([web.get("/", ""), web.get("/", "")]).await;
            replies.push(web.get("/", "").await);
            assert!(replies.iter().all(|reply| reply.text == "abcde"));
            assert_eq!(web.fetches(), fetches, "{body_max}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stream_reaches_its_caller_after_a_short_wait() {
    for (lines, wait) in [(FRESH, 210), ("content-type: Text/Event-Stream", 10)] {
        let web = Web::new(http(config().stream_after(200 * MS)), "");
        web.handles(move |_, _| response(200, lines, stalled()));
        let start = Instant::now();
        let mut response = web.client.oneshot(request("/", "")).await.unwrap();
        let frame = response.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), "first");
        assert_eq!(start.elapsed(), wait * MS);
    }
}

#[tokio::test(start_paused = true)]
async fn broken_body_is_an_error_and_is_not_stored() {
    let web = Web::new(http(config()), "");
    web.handles(|_, _| response(200, FRESH, frames([data("half"), Err(Broken)])));
    let response = web.client.clone().oneshot(request("/", "")).await.unwrap();
    assert!(response.collect().await.is_err());
    web.responds(200, FRESH);
    assert_eq!(web.get("/", "").await.text, "2");
}

#[tokio::test(start_paused = true)]
async fn stale_response_replaces_a_body_that_breaks_or_stalls() {
    let bodies: [fn() -> Body; 2] = [stalled, || frames([Err(Broken)])];
    for body in bodies {
        let web = Web::new(
            http(config().stale_if_error(HOUR).soft_timeout(50 * MS)),
            FRESH,
        );
        web.get("/", "").await;
        sleep(MINUTE).await;
        web.handles(move |_, _| response(200, FRESH, body()));
        for _ in 0..100 {
            let start = Instant::now();
            assert_eq!(web.get("/", "").await.status, Stale);
            assert!(start.elapsed() <= 50 * MS);
            sleep(SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hit_has_the_trailers_and_nothing_of_the_first_call() {
    let (web, permit) = (Web::new(http(config()), ""), Arc::new(()));
    let mut held = Some(Arc::clone(&permit));
    web.handles(move |_, _| {
        let lines = format!("{FRESH}\nconnection: hop\nhop: 1\nkeep-alive: 1");
        let mut response = response(200, &lines, frames([data("a"), trailers(&[("sum", "7")])]));
        response.extensions_mut().insert(held.take());
        response
    });
    web.get("/", "").await;
    assert_eq!(Arc::strong_count(&permit), 1);
    let hit = web.client.oneshot(request("/", "")).await.unwrap();
    let names: Vec<_> = hit.headers().keys().collect();
    assert_eq!(names, ["cache-control", "age", "cache-status"]);
    assert_eq!(hit.collect().await.unwrap().trailers().unwrap()["sum"], "7");
}

#[tokio::test(start_paused = true)]
async fn stored_bytes_stay_within_the_capacity() {
    // The bytes are in the body, or in the headers of the request.
    for (body, key) in [(10_000, 1), (1, 10_000)] {
        let web = Web::new(http(config().capacity(100_000)), "");
        web.handles(move |_, _| response(200, FRESH, full("x".repeat(body))));
        let lines = format!("user: {}", "x".repeat(key));
        for page in 0..100 {
            assert_eq!(web.get(&format!("/{page}"), &lines).await.status, Miss);
        }
        let (lines, mut kept) = (lines + "\ncache-control: only-if-cached", 0);
        for page in 0..100 {
            kept += u32::from(web.get(&format!("/{page}"), &lines).await.status == Hit);
        }
        assert!((7..10).contains(&kept), "{kept}");
    }
}

#[tokio::test(start_paused = true)]
async fn http_cache_holds_as_many_responses_as_it_has_entries() {
    for entries in [0, 1, 2, 50] {
        let web = Web::new(http(config().entries(entries)), FRESH);
        for page in 0..100 {
            web.get(&format!("/{page}"), "").await;
        }
        let mut kept = 0;
        for page in 0..100 {
            let path = format!("/{page}");
            kept += u32::from(web.get(&path, "cache-control: only-if-cached").await.status == Hit);
        }
        assert_eq!(kept, entries);
    }
}
