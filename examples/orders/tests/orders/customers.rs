//! A steady stream of orders. Each customer places one, and a third of them is impatient.

use std::iter::from_fn;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay::Rng;
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::{PATIENCE, client};

const BETWEEN_ORDERS: Duration = Duration::from_millis(125);
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(500);

/// An order as its customer has seen it.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub(crate) customer: String,
    pub(crate) item: &'static str,
    /// `booked` or `cancelled`, or `None` if the customer has left for good.
    pub(crate) state: Option<String>,
    /// The requests that failed, without those that the customer gave up.
    pub(crate) failures: Vec<String>,
}

pub(crate) struct Customers {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Vec<Receipt>>,
}

impl Customers {
    /// No customer arrives while `crowd` others wait. So a busy machine causes no overload.
    pub(crate) fn arrive(address: SocketAddr, crowd: usize, seed: u64) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let (rng, client, mut orders) = (Rng::seeded(seed), client(), JoinSet::new());
            let mut ticks = interval(BETWEEN_ORDERS);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            let mut receipts = Vec::new();
            while stopped.try_recv().is_err() {
                ticks.tick().await;
                receipts.extend(from_fn(|| orders.try_join_next()).map(Result::unwrap));
                if orders.len() < crowd {
                    orders.spawn(shop_once(client.clone(), address, Rng::seeded(rng.bits())));
                }
            }
            receipts.extend(orders.join_all().await);
            receipts
        });
        Self { stop, task }
    }

    /// Lets no more customers arrive, and waits for those that are still there.
    pub(crate) async fn leave(self) -> Vec<Receipt> {
        self.stop.send(()).unwrap();
        self.task.await.unwrap()
    }
}

/// Returns the request for an order. All customers use the same key.
pub(crate) fn order(client: &Client, shop: &str, customer: &str, item: &str) -> RequestBuilder {
    client
        .post(format!("http://{shop}/orders"))
        .header("x-customer", customer)
        .header("idempotency-key", "1")
        .header("content-type", "application/json")
        .body(json!({ "item": item }).to_string())
}

pub(crate) async fn read(request: RequestBuilder) -> reqwest::Result<Value> {
    let body = request.send().await?.error_for_status()?.bytes().await?;
    Ok(serde_json::from_slice(&body).unwrap())
}

async fn shop_once(client: Client, shop: SocketAddr, rng: Rng) -> Receipt {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let customer = format!("customer-{}", NEXT.fetch_add(1, Relaxed));
    let item = match rng.bits() % 20 {
        0 => "piano",
        1 => "gold",
        2 => "unicorn",
        _ => "tea",
    };
    let mut request = order(&client, &shop.to_string(), &customer, item);
    let mut receipt = Receipt {
        customer,
        item,
        state: None,
        failures: Vec::new(),
    };
    if rng.bits().is_multiple_of(3) {
        let limit = rng.duration(Duration::from_millis(20)..=Duration::from_millis(300));
        let first = read(request.try_clone().unwrap().timeout(limit)).await;
        let failure = first.err().filter(|error| !error.is_timeout());
        receipt.failures.extend(failure.map(|it| it.to_string()));
        if rng.bits().is_multiple_of(2) {
            return receipt;
        }
    }
    let began = Instant::now();
    loop {
        match read(request.try_clone().unwrap()).await {
            Ok(reply) if reply["state"] == "pending" => {
                let id = reply["id"].as_str().unwrap();
                let again = client.get(format!("http://{shop}/orders/{id}"));
                request = again.header("x-customer", &receipt.customer);
            }
            Ok(reply) => {
                receipt.state = reply["state"].as_str().map(Into::into);
                return receipt;
            }
            Err(error) => receipt.failures.push(error.to_string()),
        }
        assert!(began.elapsed() < 2 * PATIENCE, "no outcome: {receipt:?}");
        sleep(BETWEEN_ATTEMPTS).await;
    }
}
