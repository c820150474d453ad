//! A catalogue, a stock, a payment provider and a broker.
//!
//! They follow the rules for the participants of a saga: a key is applied once, and never after its
//! undo or its decline.

use std::collections::{BTreeMap, HashMap};
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use mainstay::Rng;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::sleep;

/// The bank is slow for a piano, and declines gold.
const PRICES: [(&str, i64); 3] = [("tea", 450), ("piano", 900_000), ("gold", 5_000_000)];
const CARD_LIMIT: i64 = 1_000_000;

#[derive(Clone)]
pub(crate) struct Providers {
    ledger: Arc<Mutex<Ledger>>,
    rng: Rng,
}

/// One of the providers. Its name is the first part of its paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Name {
    Catalogue,
    Stock,
    Charges,
    Messages,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Works,
    /// Responds with 503, and applies nothing.
    Fails,
    /// The same, for one request.
    FailsOnce,
    /// Applies each request, and never responds.
    Hangs,
    /// Applies each request, and responds with a 409 as if an earlier one were still running.
    Busy,
    /// Applies each request, and responds with a 409 as if its outcome were unknown.
    Unknown,
    /// Applies nothing, and redirects to a page that responds with 200.
    Redirects,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) modes: HashMap<Name, Mode>,
    /// By provider and key.
    pub(crate) entries: BTreeMap<(Name, String), Entry>,
}

/// The history of one key at one provider.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    pub(crate) provider: Name,
    pub(crate) customer: String,
    pub(crate) effect: Effect,
    pub(crate) requests: u32,
    pub(crate) undos: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Effect {
    Applied,
    /// Applied, and then undone.
    Undone,
    /// Declined, or undone before it was applied.
    NeverApplied,
}

#[derive(Deserialize)]
struct Order {
    customer: String,
    item: String,
}

impl Providers {
    pub(crate) fn new(rng: Rng) -> Self {
        Self {
            ledger: Arc::default(),
            rng,
        }
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_mode(&self, provider: Name, mode: Mode) {
        self.ledger().modes.insert(provider, mode);
    }

    /// Starts an endpoint that has all providers, and returns its address.
    pub(crate) fn serve(&self, listener: TcpListener) -> io::Result<SocketAddr> {
        let address = listener.local_addr()?;
        let router = Router::new()
            .route("/catalogue", get(catalogue))
            .route("/{provider}/{key}", put(apply).delete(undo))
            .route("/modes/{provider}/{mode}", put(set_mode))
            .route("/login", get("Please log in"))
            .route("/ledger", get(entries))
            .with_state(self.clone());
        tokio::spawn(axum::serve(listener, router).into_future());
        Ok(address)
    }

    pub(crate) async fn serve_on_free_port(&self) -> io::Result<SocketAddr> {
        self.serve(TcpListener::bind("127.0.0.1:0").await?)
    }

    /// Does the work of a request, as far as the mode of its provider allows.
    async fn respond(&self, provider: Name, work: impl Future<Output = Response>) -> Response {
        match self.next_mode(provider) {
            Mode::Works => work.await,
            Mode::Fails | Mode::FailsOnce => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            Mode::Redirects => Redirect::to("/login").into_response(),
            Mode::Hangs => {
                work.await;
                pending().await
            }
            Mode::Busy => {
                work.await;
                (StatusCode::CONFLICT, [(header::RETRY_AFTER, "1")]).into_response()
            }
            Mode::Unknown => {
                work.await;
                StatusCode::CONFLICT.into_response()
            }
        }
    }

    fn next_mode(&self, provider: Name) -> Mode {
        let mut ledger = self.ledger();
        let mode = ledger.modes.get(&provider).copied().unwrap_or(Mode::Works);
        if mode == Mode::FailsOnce {
            ledger.modes.remove(&provider);
        }
        mode
    }

    /// Returns the time that the first request with a key takes.
    fn delay(&self, provider: Name, item: &str) -> Duration {
        let millis = Duration::from_millis;
        match provider {
            Name::Stock => self.rng.duration(millis(10)..=millis(50)),
            Name::Charges if item == "piano" => millis(2500),
            Name::Charges => self.rng.duration(millis(200)..=millis(500)),
            Name::Catalogue | Name::Messages => Duration::ZERO,
        }
    }
}

impl Ledger {
    /// Returns the entry of a key. The first request with a key decides its effect.
    fn entry(&mut self, provider: Name, key: String, effect: Effect) -> &mut Entry {
        self.entries.entry((provider, key)).or_insert(Entry {
            provider,
            customer: String::new(),
            effect,
            requests: 0,
            undos: 0,
        })
    }
}

fn price(item: &str) -> Option<i64> {
    let (_, cents) = PRICES.into_iter().find(|(name, _)| *name == item)?;
    Some(cents)
}

/// Returns the status with which the provider declines the item, if it does.
fn decline(provider: Name, item: &str) -> Option<StatusCode> {
    match (provider, price(item)) {
        (Name::Stock, None) => Some(StatusCode::NOT_FOUND),
        (Name::Charges, Some(cents)) if cents > CARD_LIMIT => Some(StatusCode::PAYMENT_REQUIRED),
        _ => None,
    }
}

async fn catalogue(State(providers): State<Providers>) -> Response {
    let items = PRICES.map(|(item, cents)| json!({ "item": item, "cents": cents }));
    let work = async { Json(items).into_response() };
    providers.respond(Name::Catalogue, work).await
}

async fn apply(
    State(providers): State<Providers>,
    Path((provider, key)): Path<(Name, String)>,
    Json(order): Json<Order>,
) -> Response {
    let decline = decline(provider, &order.item);
    let effect = match decline {
        Some(_) => Effect::NeverApplied,
        None => Effect::Applied,
    };
    let work = async {
        let entry = {
            let mut ledger = providers.ledger();
            let entry = ledger.entry(provider, key, effect);
            entry.customer = order.customer;
            entry.requests += 1;
            entry.clone()
        };
        if entry.requests == 1 {
            sleep(providers.delay(provider, &order.item)).await;
        }
        if entry.effect == Effect::Applied {
            Json(json!({ "cents": price(&order.item) })).into_response()
        } else {
            // Without a decline, the key was undone.
            decline.unwrap_or(StatusCode::GONE).into_response()
        }
    };
    providers.respond(provider, work).await
}

async fn undo(
    State(providers): State<Providers>,
    Path((provider, key)): Path<(Name, String)>,
) -> Response {
    let work = async {
        let mut ledger = providers.ledger();
        let entry = ledger.entry(provider, key, Effect::NeverApplied);
        entry.undos += 1;
        if entry.effect == Effect::Applied {
            entry.effect = Effect::Undone;
        }
        StatusCode::OK.into_response()
    };
    providers.respond(provider, work).await
}

async fn set_mode(State(providers): State<Providers>, Path((provider, mode)): Path<(Name, Mode)>) {
    providers.set_mode(provider, mode);
}

/// Lists the keys that a step has reached, each as one line of JSON.
async fn entries(State(providers): State<Providers>) -> String {
    let ledger = providers.ledger();
    ledger
        .entries
        .values()
        .filter(|entry| entry.requests > 0)
        .map(|entry| json!(entry).to_string() + "\n")
        .collect()
}
