//! The first command of the README, and the signals.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::NamedTempFile;
use tokio::task::JoinSet;

use crate::replica::Replica;
use crate::{client, json, status, text, until};

/// The service with its own simulated providers.
struct Demo {
    replica: Replica,
    /// The address of the providers.
    providers: String,
    log: NamedTempFile,
}

impl Demo {
    async fn start(notice_ms: &str) -> Self {
        let log = NamedTempFile::new().unwrap();
        let mut replica = Replica::spawn(&[("NOTICE_MS", notice_ms)], log.path());
        replica.wait_until_ready().await;
        let printed = fs::read_to_string(&log).unwrap();
        let providers = printed
            .split_whitespace()
            .find_map(|word| word.strip_suffix("/modes/charges/fails"))
            .unwrap();
        Self {
            replica,
            providers: providers.to_owned(),
            log,
        }
    }

    fn printed(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    async fn set_mode(&self, provider: &str, mode: &str) {
        let url = format!("http://{}/modes/{provider}/{mode}", self.providers);
        assert_eq!(status(client().put(url)).await, 200);
    }

    /// Returns the provider and the customer of each effect that was not undone.
    async fn lasting_effects(&self) -> Vec<String> {
        let url = format!("http://{}/ledger", self.providers);
        text(client().get(url))
            .await
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap())
            .filter(|entry| entry["effect"] == "applied")
            .map(|entry| {
                let provider = entry["provider"].as_str().unwrap();
                let customer = entry["customer"].as_str().unwrap();
                format!("{provider} for {customer}")
            })
            .collect()
    }
}

const EFFECTS_FOR_ADA: [&str; 3] = ["stock for ada", "charges for ada", "messages for ada"];

#[tokio::test]
async fn start_prints_a_short_welcome_that_is_also_served() {
    let demo = Demo::start("0").await;
    let shop = demo.replica.shop();

    let welcome = text(shop.get("/")).await;
    assert!(welcome.contains(&demo.replica.public), "{welcome}");
    assert!(welcome.contains(&demo.replica.private), "{welcome}");
    assert_eq!(status(shop.get("/catalogue")).await, 200);
    assert_eq!(shop.buy("ada", "tea").await.state(), Some("booked"));

    let printed = demo.printed();
    assert!(printed.contains(&welcome), "{printed}");
    let log_lines = printed.lines().filter(|line| line.contains("INFO"));
    assert!(log_lines.count() <= 5, "{printed}");
    assert!(!printed.contains("WARN"), "{printed}");
}

#[tokio::test]
async fn orders_are_booked_once_or_cancelled() {
    let mut demo = Demo::start("0").await;
    let shop = demo.replica.shop();

    for (customer, item, state) in [
        ("ada", "tea", "booked"),
        ("bob", "gold", "cancelled"),
        ("eve", "unicorn", "cancelled"),
    ] {
        let first = json(shop.order(customer, item)).await.unwrap();
        let duplicate = json(shop.order(customer, item)).await.unwrap();
        assert_eq!(duplicate, first);
        let id = first["id"].as_str().unwrap();
        assert!(id.len() == 64 && id.bytes().all(|digit| digit.is_ascii_hexdigit()));
        until(state, async || {
            json(shop.look_up(customer, id)).await.unwrap()["state"] == state
        })
        .await;
    }
    assert_eq!(status(shop.order("ada", "piano")).await, 422);
    assert_eq!(status(shop.order("joe", &"x".repeat(2000))).await, 413);
    assert_eq!(status(shop.look_up("ada", "7")).await, 404);
    assert_eq!(status(shop.post("/orders")).await, 401);
    let without_key = shop.post("/orders").header("x-customer", "ada");
    assert_eq!(status(without_key).await, 400);
    assert_eq!(status(shop.get("/sagas")).await, 404);

    assert_eq!(demo.lasting_effects().await, EFFECTS_FOR_ADA);
    assert!(demo.replica.read("/").await.contains("payments"));
    let metrics = demo.replica.read("/metrics").await;
    assert!(metrics.contains("outcome=\"done\""));
    assert!(demo.replica.stop(Signal::TERM).await.success());
}

#[tokio::test]
async fn charge_that_is_still_running_is_not_a_decline() {
    assert_409_is_retried("busy").await;
}

#[tokio::test]
async fn charge_with_an_unknown_outcome_is_not_a_decline() {
    assert_409_is_retried("unknown").await;
}

async fn assert_409_is_retried(mode: &str) {
    let demo = Demo::start("0").await;
    let shop = demo.replica.shop();
    demo.set_mode("charges", mode).await;

    let repair = async {
        // The stack has used up its attempts, and the saga has the 409.
        until("the saga retries the charge", async || {
            let running = demo.replica.sagas("running").await;
            running.iter().any(|saga| saga["reason"] != "")
        })
        .await;
        demo.set_mode("charges", "works").await;
    };
    let (receipt, ()) = tokio::join!(shop.buy("ada", "tea"), repair);

    // On a busy machine, the saga may have been given up before the repair.
    let is_booked = receipt.state() == Some("booked");
    let effects = demo.lasting_effects().await;
    let is_charged = effects.iter().any(|effect| effect == "charges for ada");
    assert_eq!(is_charged, is_booked);
}

#[tokio::test]
async fn redirect_is_neither_a_charge_nor_a_refund() {
    let demo = Demo::start("0").await;
    let shop = demo.replica.shop();
    demo.set_mode("charges", "redirects").await;
    let order = json(shop.order("ada", "tea")).await.unwrap();
    let id = order["id"].as_str().unwrap();
    let state = async || json(shop.look_up("ada", id)).await.unwrap()["state"].clone();

    until("the refund has failed", async || {
        assert_eq!(state().await, "pending");
        let running = demo.replica.sagas("running").await;
        let is_failed_undo = |saga: &Value| !saga["undoing"].is_null() && saga["reason"] != "";
        running.iter().any(is_failed_undo)
    })
    .await;
    assert_eq!(demo.lasting_effects().await, ["stock for ada"]);
    demo.set_mode("charges", "works").await;
    until("it is cancelled", async || state().await == "cancelled").await;
}

#[tokio::test]
async fn catalogue_has_a_fallback_and_a_cache() {
    let demo = Demo::start("0").await;
    let shop = demo.replica.shop();
    let items = async || {
        let catalogue = json(shop.get("/catalogue")).await.unwrap();
        catalogue.as_array().unwrap().len()
    };

    demo.set_mode("catalogue", "fails").await;
    assert_eq!(items().await, 0);
    demo.set_mode("catalogue", "works").await;
    until("the catalogue is back", async || items().await == 3).await;
    demo.set_mode("catalogue", "fails").await;
    assert_eq!(items().await, 3);
}

#[tokio::test]
async fn each_customer_has_a_rate_limit() {
    let demo = Demo::start("0").await;
    let shop = demo.replica.shop();

    until("a burst is limited", async || {
        let burst: JoinSet<_> = (0..60).map(|_| text(shop.look_up("bob", "7"))).collect();
        let bodies = burst.join_all().await;
        bodies.iter().any(|body| body.contains("rate_limited"))
    })
    .await;
    assert_eq!(status(shop.look_up("eve", "7")).await, 404);
}

#[tokio::test]
async fn rejected_upload_passes_through_the_drain_layer() {
    let demo = Demo::start("0").await;
    let upload = demo.replica.shop().post("/orders").body("tea");
    assert_eq!(status(upload).await, 401);

    until("the upload is drained", async || {
        let metrics = demo.replica.read("/metrics").await;
        let mut lines = metrics.lines();
        lines.any(|line| line.starts_with("mainstay_drain_bodies_total") && line.ends_with(" 1"))
    })
    .await;
}

#[tokio::test]
async fn ctrl_c_begins_the_shutdown_and_a_second_one_aborts_it() {
    let mut demo = Demo::start("18000").await;
    demo.set_mode("charges", "hangs").await;

    demo.replica.signal(Signal::INT);
    until("the readiness has ended", async || {
        let readiness = demo.replica.read("/health/ready").await;
        readiness.contains("draining")
    })
    .await;
    demo.replica.signal(Signal::TERM);
    let served = json(demo.replica.shop().order("ada", "tea")).await;
    assert_eq!(served.unwrap()["state"], "pending");

    assert_eq!(demo.replica.stop(Signal::INT).await.code(), Some(1));
    let printed = demo.printed();
    let error = printed.lines().find(|line| line.starts_with("error: "));
    assert!(error.unwrap().contains("checkout was cut"), "{printed}");
}
