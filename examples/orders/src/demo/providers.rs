//! A catalogue, a stock, a payment provider with two endpoints, and a broker.
//!
//! They follow the rules for the participants of a saga: a key is applied once, and never after its
//! undo or its decline.

use std::collections::{BTreeMap, HashMap};
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use axum::{Json, Router};
use mainstay::Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::TcpListener;

/// The card is declined for gold, and the bank is slow for a piano.
const PRICES: [(&str, i64); 3] = [("tea", 450), ("piano", 900_000), ("gold", 5_000_000)];
const CARD_LIMIT: i64 = 1_000_000;

#[derive(Clone)]
pub(crate) struct Providers {
    ledger: Arc<Mutex<Ledger>>,
    rng: Rng,
}

/// The providers are `catalogue`, `stock`, `charges` and `messages`.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) modes: HashMap<String, Mode>,
    /// By provider and key.
    pub(crate) entries: BTreeMap<(String, String), Entry>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Works,
    /// Responds with 503, and applies nothing.
    Fails,
    /// The same, for one request.
    FailsOnce,
    /// Applies each request, and never responds.
    Hangs,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Entry {
    pub(crate) customer: String,
    pub(crate) requests: u32,
    pub(crate) undos: u32,
    pub(crate) was_applied: bool,
    /// True after an undo or a decline.
    pub(crate) is_closed: bool,
}

impl Providers {
    pub(crate) fn new(rng: Rng) -> Self {
        let ledger = Arc::default();
        Self { ledger, rng }
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves on two free ports. Returns the URL of one, and the list of both.
    pub(crate) async fn serve(&self) -> std::io::Result<(String, String)> {
        let router = Router::new()
            .route("/catalogue", get(catalogue))
            .route("/{provider}/{key}", put(apply).delete(undo))
            .route("/modes/{provider}/{mode}", put(set_mode))
            .route("/ledger", get(entries))
            .with_state(self.clone());
        let mut urls = Vec::new();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            urls.push(format!("http://{}", listener.local_addr()?));
            tokio::spawn(axum::serve(listener, router.clone()).into_future());
        }
        Ok((urls[0].clone(), urls.join(",")))
    }

    /// Runs `action` as the mode of the provider demands. It returns the response and its delay.
    async fn act<T>(
        &self,
        provider: &str,
        action: impl FnOnce(&mut Ledger) -> (T, Duration),
    ) -> Result<T, StatusCode> {
        let (mode, (response, delay)) = {
            let mut ledger = self.ledger();
            let mode = ledger.modes.get(provider).copied();
            if mode == Some(Mode::FailsOnce) {
                ledger.modes.remove(provider);
            }
            if matches!(mode, Some(Mode::Fails | Mode::FailsOnce)) {
                return Err(StatusCode::SERVICE_UNAVAILABLE);
            }
            (mode, action(&mut ledger))
        };
        if mode == Some(Mode::Hangs) {
            pending::<()>().await;
        }
        tokio::time::sleep(delay).await;
        Ok(response)
    }
}

async fn catalogue(State(providers): State<Providers>) -> Result<Json<Value>, StatusCode> {
    let items = PRICES.map(|(item, cents)| json!({ "item": item, "cents": cents }));
    let list = |_: &mut Ledger| (Json(json!(items)), Duration::ZERO);
    providers.act("catalogue", list).await
}

async fn apply(
    State(providers): State<Providers>,
    Path((provider, key)): Path<(String, String)>,
    Json(mut order): Json<Value>,
) -> Result<Json<Value>, StatusCode> {
    let price = PRICES.iter().find(|(item, _)| order["item"] == *item);
    let price = price.map(|(_, cents)| *cents);
    let (is_declined, millis) = match provider.as_str() {
        "stock" => (price.is_none(), 10..=50),
        "charges" if order["item"] == "piano" => (false, 2500..=2500),
        "charges" => (price > Some(CARD_LIMIT), 200..=500),
        _ => (false, 0..=0),
    };
    let [shortest, longest] = [*millis.start(), *millis.end()].map(Duration::from_millis);
    let delay = providers.rng.duration(shortest..=longest);
    let is_applied = providers.act(&provider, |ledger| {
        let entry = ledger.entries.entry((provider.clone(), key)).or_default();
        entry.customer = order["customer"].as_str().unwrap_or_default().into();
        entry.requests += 1;
        entry.is_closed |= is_declined;
        entry.was_applied |= !entry.is_closed;
        let is_first = entry.requests == 1;
        (
            !entry.is_closed,
            if is_first { delay } else { Duration::ZERO },
        )
    });
    if !is_applied.await? {
        return Err(StatusCode::CONFLICT);
    }
    order["cents"] = price.into();
    Ok(Json(order))
}

async fn undo(
    State(providers): State<Providers>,
    Path((provider, key)): Path<(String, String)>,
) -> Result<(), StatusCode> {
    let close = |ledger: &mut Ledger| {
        let entry = ledger.entries.entry((provider.clone(), key)).or_default();
        entry.undos += 1;
        entry.is_closed = true;
        ((), Duration::ZERO)
    };
    providers.act(&provider, close).await
}

async fn set_mode(
    State(providers): State<Providers>,
    Path((provider, mode)): Path<(String, Mode)>,
) {
    providers.ledger().modes.insert(provider, mode);
}

async fn entries(State(providers): State<Providers>) -> Json<Value> {
    let ledger = providers.ledger();
    Json(json!(ledger.entries.iter().collect::<Vec<_>>()))
}
