//! The routes with which an operator finds and repairs sagas. `README.md` has the runbook.
//!
//! No route can cancel a paid order that waits for its booking. An attempt to book it may still
//! commit, and the order would then be both refunded and booked.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use mainstay_saga::log::SagaLog;
use mainstay_saga::{Error, Revision, Runner, SagaInfo, Status};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::Problem;
use crate::checkout::Order;
use crate::telemetry::with_causes;

/// The maximum number of sagas in each list. Further sagas appear when these are repaired.
const LIST_MAX: u32 = 100;

pub(crate) fn routes<L: SagaLog>(sagas: Runner<Order, L>) -> Router {
    Router::new()
        .route("/sagas", get(list))
        .route("/sagas/retry", post(retry))
        .route("/sagas/{id}", get(inspect))
        .route("/sagas/{id}/skip-undo", post(skip_undo))
        .with_state(sagas)
}

/// Lists the sagas that have not ended, each with its step and its last error.
async fn list<L: SagaLog>(State(sagas): State<Runner<Order, L>>) -> Result<Json<Value>, Problem> {
    let stuck = sagas.list(Status::Stuck, None, LIST_MAX).await?;
    let running = sagas.list(Status::Running, None, LIST_MAX).await?;
    Ok(Json(json!({ "stuck": stuck, "running": running })))
}

async fn inspect<L: SagaLog>(
    State(sagas): State<Runner<Order, L>>,
    Path(id): Path<String>,
) -> Result<Json<SagaInfo>, Problem> {
    let saga = sagas.inspect(&id).await?;
    Ok(Json(saga))
}

/// Lets all stuck sagas try again. That is safe while the providers keep their keys.
async fn retry<L: SagaLog>(State(sagas): State<Runner<Order, L>>) -> Result<Json<Value>, Problem> {
    let retried = sagas.retry_all().await?;
    Ok(Json(json!({ "retried": retried })))
}

/// The revision that the operator has seen. It keeps a duplicate from skipping the next undo too.
#[derive(Deserialize)]
struct Seen {
    revision: Revision,
}

/// Continues after an undo that the operator has done by hand, such as a refund by bank transfer.
async fn skip_undo<L: SagaLog>(
    State(sagas): State<Runner<Order, L>>,
    Path(id): Path<String>,
    Json(seen): Json<Seen>,
) -> Result<StatusCode, Problem> {
    let saga = sagas.inspect(&id).await?;
    if saga.undoing().is_none() {
        let message = "the saga is not being undone; remove the cause of its error, and retry it";
        return Err(Problem::new(StatusCode::CONFLICT, message));
    }
    // The operator has removed the effect of the step, so the step has none now.
    if !sagas.confirm_no_effect(&id, seen.revision).await? {
        let message = "the saga has changed since this revision; look at it again";
        return Err(Problem::new(StatusCode::CONFLICT, message));
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Shows the whole error, which only an operator may see.
impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::NotFound | Error::InvalidId(_) => StatusCode::NOT_FOUND,
            Error::NotAllowed(_) => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, with_causes(&error))
    }
}
