//! The customers of the shop. Each has one order, so all use the same idempotency key.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mainstay::Rng;
use reqwest::{Client, RequestBuilder};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::{PATIENCE, client, json};

const BETWEEN_ORDERS: Duration = Duration::from_millis(125);
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(500);

/// An order as its customer has seen it.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub(crate) customer: String,
    pub(crate) item: &'static str,
    /// `None` if the customer has left for good.
    pub(crate) outcome: Option<Outcome>,
    /// The requests that failed, without those that the customer gave up.
    pub(crate) failures: Vec<reqwest::Error>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) id: String,
    /// `booked` or `cancelled`.
    pub(crate) state: String,
}

impl Receipt {
    pub(crate) fn state(&self) -> Option<&str> {
        self.outcome.as_ref().map(|outcome| outcome.state.as_str())
    }
}

/// A client for the public routes.
#[derive(Clone)]
pub(crate) struct Shop {
    client: Client,
    url: String,
}

impl Shop {
    pub(crate) fn at(address: impl Display) -> Self {
        Self {
            client: client(),
            url: format!("http://{address}"),
        }
    }

    pub(crate) fn get(&self, path: &str) -> RequestBuilder {
        self.client.get(format!("{}{path}", self.url))
    }

    pub(crate) fn post(&self, path: &str) -> RequestBuilder {
        self.client.post(format!("{}{path}", self.url))
    }

    pub(crate) fn order(&self, customer: impl AsRef<[u8]>, item: &str) -> RequestBuilder {
        self.post("/orders")
            .header("x-customer", customer.as_ref())
            .header("idempotency-key", "1")
            .header("content-type", "application/json")
            .body(serde_json::json!({ "item": item }).to_string())
    }

    pub(crate) fn look_up(&self, customer: &str, id: &str) -> RequestBuilder {
        self.get(&format!("/orders/{id}"))
            .header("x-customer", customer.as_bytes())
    }

    /// Orders, and asks again until the order has ended.
    pub(crate) async fn buy(&self, customer: &str, item: &'static str) -> Receipt {
        let began = Instant::now();
        let mut request = self.order(customer, item);
        let mut failures = Vec::new();
        loop {
            match json(request.try_clone().unwrap()).await {
                Ok(reply) if reply["state"] == "pending" => {
                    request = self.look_up(customer, reply["id"].as_str().unwrap());
                }
                Ok(reply) => {
                    return Receipt {
                        customer: customer.to_owned(),
                        item,
                        outcome: Some(Outcome {
                            id: reply["id"].as_str().unwrap().to_owned(),
                            state: reply["state"].as_str().unwrap().to_owned(),
                        }),
                        failures,
                    };
                }
                Err(error) => failures.push(error),
            }
            assert!(
                began.elapsed() < 2 * PATIENCE,
                "{customer} got no outcome: {failures:?}"
            );
            sleep(BETWEEN_ATTEMPTS).await;
        }
    }
}

/// Returns a name that no other customer has.
pub(crate) fn new_customer() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("customer-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A steady stream of new customers.
pub(crate) struct Customers {
    close: oneshot::Sender<()>,
    task: JoinHandle<Vec<Receipt>>,
}

impl Customers {
    /// No customer arrives while `crowd` others wait. So a busy machine causes no overload.
    pub(crate) fn arrive(shop: Shop, crowd: usize, seed: u64) -> Self {
        let (close, mut closed) = oneshot::channel();
        let task = tokio::spawn(async move {
            let rng = Rng::seeded(seed);
            let mut ticks = interval(BETWEEN_ORDERS);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            let mut visits = JoinSet::new();
            let mut receipts = Vec::new();
            while closed.try_recv().is_err() {
                ticks.tick().await;
                while let Some(receipt) = visits.try_join_next() {
                    receipts.push(receipt.unwrap());
                }
                if visits.len() < crowd {
                    visits.spawn(visit(shop.clone(), Rng::seeded(rng.bits())));
                }
            }
            receipts.extend(visits.join_all().await);
            receipts
        });
        Self { close, task }
    }

    /// Lets no more customers arrive, and waits for those that are still there.
    pub(crate) async fn leave(self) -> Vec<Receipt> {
        self.close.send(()).unwrap();
        self.task.await.unwrap()
    }
}

/// A third of the customers give up their first request, and half of those never return.
async fn visit(shop: Shop, rng: Rng) -> Receipt {
    let customer = new_customer();
    let item = match rng.bits() % 20 {
        0 => "piano",
        1 => "gold",
        2 => "unicorn",
        _ => "tea",
    };
    let mut failures = Vec::new();
    if rng.bits().is_multiple_of(3) {
        let patience = rng.duration(Duration::from_millis(20)..=Duration::from_millis(300));
        match json(shop.order(&customer, item).timeout(patience)).await {
            Err(error) if !error.is_timeout() => failures.push(error),
            _ => {}
        }
        if rng.bits().is_multiple_of(2) {
            return Receipt {
                customer,
                item,
                outcome: None,
                failures,
            };
        }
    }
    let mut receipt = shop.buy(&customer, item).await;
    receipt.failures.extend(failures);
    receipt
}
