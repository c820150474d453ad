//! The public routes. A gateway in front of them authenticates, and sets `x-customer`.

use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use mainstay::http::KeyHeader;
use mainstay::idempotency::{Execution, IdempotencyConfig, IdempotencyLayer, Store};
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::stack::Stack;
use mainstay_opentelemetry::WithOpenTelemetry as _;
use mainstay_saga::{Ended, Error, Runner, log::SagaLog};
use serde_json::{Value, json};
use tower::BoxError;

use crate::{checkout::Order, clients::Clients};

type Sagas<L> = Runner<Order, L>;
type Reply = Result<(StatusCode, Json<Value>), StatusCode>;

pub(crate) fn router<L: SagaLog>(
    sagas: Sagas<L>,
    clients: Clients,
    keys: impl Store,
) -> Result<Router, BoxError> {
    // A request may run again after a crash or an error, because it then finds its saga.
    let once = IdempotencyLayer::http("orders", IdempotencyConfig::at_least_once(), keys)?
        .prepare(KeyHeader::new().required())
        .scope(|request: &Request| customer(request.headers()));
    let rate = RateLayer::http("orders", Rate::per_second(20))?
        .key(|request: &Request| request.headers().get("x-customer").map(RateKey::of));
    let stack = Stack::server("orders").rate(rate).idempotency(once);
    let stack = stack.registry(&clients.registry).opentelemetry().build()?;
    let json = [("content-type", "application/json")];
    let catalogue = async move || clients.catalogue.get().await.map(|items| (json, items));
    Ok(Router::new()
        .route("/catalogue", get(catalogue))
        .route("/orders", post(place))
        .route("/orders/{id}", get(outcome))
        .layer(DefaultBodyLimit::max(1024))
        .layer(stack)
        .with_state(sagas))
}

async fn place<L: SagaLog>(
    State(sagas): State<Sagas<L>>,
    Extension(execution): Extension<Execution>,
    headers: HeaderMap,
    Json(mut order): Json<Order>,
) -> Reply {
    order.customer = customer(&headers).ok_or(StatusCode::UNAUTHORIZED)?;
    let id = execution.key().to_string();
    let saga = sagas.start(&id, order).await.map_err(status)?;
    reply(&id, saga.outcome()).await
}

async fn outcome<L: SagaLog>(State(sagas): State<Sagas<L>>, Path(id): Path<String>) -> Reply {
    reply(&id, sagas.outcome(&id)).await
}

async fn reply(id: &str, outcome: impl Future<Output = Result<Ended<Order>, Error>>) -> Reply {
    let ended = tokio::time::timeout(Duration::from_secs(2), outcome).await;
    let (code, state) = match ended.ok().transpose().map_err(status)? {
        Some(Ended::Done(_)) => (StatusCode::OK, "booked"),
        Some(Ended::Undone(_)) => (StatusCode::OK, "cancelled"),
        Some(Ended::Stuck(_)) | None => (StatusCode::ACCEPTED, "pending"),
    };
    Ok((code, Json(json!({ "id": id, "state": state }))))
}

fn customer(headers: &HeaderMap) -> Option<String> {
    Some(headers.get("x-customer")?.to_str().ok()?.to_owned())
}

fn status(error: Error) -> StatusCode {
    match error {
        Error::NotFound | Error::InvalidId(_) => StatusCode::NOT_FOUND,
        Error::OtherInput => StatusCode::UNPROCESSABLE_ENTITY,
        _ => StatusCode::SERVICE_UNAVAILABLE, // the runner logs the failures of its log
    }
}
