//! The one command of the README, and the signals.

use std::fs;

use reqwest::RequestBuilder;
use rustix::process::Signal;
use tempfile::NamedTempFile;

use crate::customers::{order, read};
use crate::replica::Replica;
use crate::{client, until};

/// Returns the service, the URL of its providers, and its output.
async fn start(notice_ms: &str) -> (Replica, String, NamedTempFile) {
    let log = NamedTempFile::new().unwrap();
    let replica = Replica::start(&[("NOTICE_MS", notice_ms)], log.path()).await;
    let printed = fs::read_to_string(&log).unwrap();
    assert!(printed.contains(&replica.public) && printed.contains(&replica.private));
    let (_, rest) = printed.split_once("simulated providers: ").unwrap();
    let (providers, _) = rest.split_once("/ledger").unwrap();
    (replica, providers.to_owned(), log)
}

async fn status(request: RequestBuilder) -> u16 {
    request.send().await.unwrap().status().as_u16()
}

#[tokio::test]
async fn orders_are_booked_once_or_cancelled() {
    let (mut replica, providers, _log) = start("0").await;
    let client = client();
    let order = |customer, item| order(&client, &replica.public, customer, item);
    let get = |path: &str| client.get(format!("http://{}{path}", replica.public));

    for (customer, item, state) in [
        ("ada", "tea", "booked"),
        ("bob", "gold", "cancelled"),
        ("eve", "unicorn", "cancelled"),
    ] {
        let first = read(order(customer, item)).await.unwrap();
        assert_eq!(read(order(customer, item)).await.unwrap(), first);
        let id = first["id"].as_str().unwrap();
        assert!(id.len() == 64 && id.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let path = format!("/orders/{id}");
        let has_ended = async || read(get(&path)).await.unwrap()["state"] == state;
        until(state, has_ended).await;
    }
    assert_eq!(status(order("ada", "piano")).await, 422);
    assert_eq!(status(order("joe", &"x".repeat(2000))).await, 413);
    assert_eq!(status(get("/orders/7")).await, 404);
    let without_key = client.post(format!("http://{}/orders", replica.public));
    assert_eq!(status(without_key.header("x-customer", "ada")).await, 400);

    let ledger = read(client.get(format!("{providers}/ledger"))).await;
    let ledger = ledger.unwrap();
    let entries = ledger.as_array().unwrap().iter();
    let lasting = entries.filter(|entry| entry[1]["is_closed"] == false);
    let lasting = lasting.map(|entry| format!("{} {}", entry[0][0], entry[1]["customer"]));
    let expected = ["charges", "messages", "stock"].map(|name| format!("\"{name}\" \"ada\""));
    assert_eq!(lasting.collect::<Vec<_>>(), expected);
    assert!(replica.read("/").await.contains("payments"));
    assert!(replica.read("/metrics").await.contains("outcome=\"done\""));
    assert!(replica.stop(Signal::TERM).await.success());
}

#[tokio::test]
async fn catalogue_has_a_fallback_a_cache_and_a_rate_limit() {
    let (replica, providers, _log) = start("0").await;
    let client = client();
    let set = |mode| status(client.put(format!("{providers}/modes/catalogue/{mode}")));
    let get = |customer| {
        let request = client.get(format!("http://{}/catalogue", replica.public));
        request.header("x-customer", customer)
    };
    let items = async || read(get("ada")).await.unwrap().as_array().unwrap().len();

    set("fails").await;
    assert_eq!(items().await, 0);
    set("works").await;
    until("the catalogue is back", async || items().await == 3).await;
    set("fails").await;
    assert_eq!(items().await, 3);

    let burst = async || {
        let burst: tokio::task::JoinSet<_> = (0..60).map(|_| status(get("bob"))).collect();
        burst.join_all().await.contains(&429)
    };
    until("a burst is limited", burst).await;
    assert_eq!(status(get("eve")).await, 200);
}

#[tokio::test]
async fn ctrl_c_begins_the_shutdown_and_a_second_one_cuts_it() {
    let (mut replica, providers, log) = start("18000").await;
    status(client().put(format!("{providers}/modes/charges/hangs"))).await;
    replica.signal(Signal::INT);
    let is_draining = async || replica.read("/health/ready").await.contains("draining");
    until("the readiness has ended", is_draining).await;
    replica.signal(Signal::TERM);
    let served = read(order(&client(), &replica.public, "ada", "tea")).await;
    assert_eq!(served.unwrap()["state"], "pending");

    assert_eq!(replica.stop(Signal::INT).await.code(), Some(1));
    let printed = fs::read_to_string(log).unwrap();
    assert!(printed.contains("checkout was cut"), "{printed}");
}
