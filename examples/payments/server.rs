//! The service, with threads that can be killed.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use mainstay::Deadline;
use mainstay::http::route;
use mainstay::idempotency::{
    Duplicates, Execution, IdempotencyConfig, IdempotencyHandle, IdempotencyLayer, Store,
};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;
use tower::BoxError;

use super::Payment;
use super::faults::{Fault, Faults};
use super::ledger::{Charge, Ledger};
use super::report::Counters;

/// The lease, after which a lost handler is detected.
const LEASE: Duration = Duration::from_secs(2);
/// How long a duplicate waits for the first request: slightly less than the client's timeout.
const WAIT: Duration = Duration::from_millis(300);
const DRAIN: Duration = Duration::from_secs(10);
/// How long to wait for the threads after a kill.
const KILL: Duration = Duration::from_millis(200);

/// The state that all handlers share.
#[derive(Clone, Debug)]
pub(crate) struct AppState {
    ledger: Ledger,
    faults: Faults,
    counters: Counters,
    /// The number of executions of each payment.
    runs: Arc<Mutex<HashMap<u64, u64>>>,
}

impl AppState {
    pub(crate) fn new(ledger: Ledger, faults: Faults, counters: Counters) -> Self {
        Self {
            ledger,
            faults,
            counters,
            runs: Arc::default(),
        }
    }

    fn fault(&self, payment: Payment) -> Fault {
        let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        let run = runs.entry(payment.id).or_default();
        *run += 1;
        self.faults.of_run(payment, *run)
    }
}

/// Counts one execution of the handler. If it is dropped before its end, the handler was killed.
struct Run<'a> {
    counters: &'a Counters,
    is_over: bool,
}

impl Run<'_> {
    fn over<T>(mut self, result: T) -> T {
        self.is_over = true;
        result
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.counters.count("server: handler panicked");
        } else if !self.is_over {
            self.counters.count("server: handler killed midway");
        }
    }
}

type HandlerResult = Result<(StatusCode, Json<Value>), StatusCode>;

/// Releases the key of the request, because the handler has done nothing.
fn release() {
    if let Some(execution) = Execution::current() {
        execution.release();
    }
}

fn receipt(status: StatusCode, charge: Charge) -> (StatusCode, Json<Value>) {
    let Charge { receipt, payment } = charge;
    let body = json!({"receipt": receipt, "payment": payment.id, "cents": payment.cents});
    (status, Json(body))
}

async fn charge(State(state): State<AppState>, Json(order): Json<Value>) -> HandlerResult {
    let (Some(id), Some(cents)) = (order["payment"].as_u64(), order["cents"].as_u64()) else {
        return Err(StatusCode::BAD_REQUEST);
    };
    state.counters.count("server: handler ran");
    let run = Run {
        counters: &state.counters,
        is_over: false,
    };
    let result = charge_with_fault(&state, Payment { id, cents }).await;
    run.over(result)
}

async fn charge_with_fault(state: &AppState, payment: Payment) -> HandlerResult {
    let fault = state.fault(payment);
    match fault {
        Fault::SlowBefore(time) => sleep(time).await,
        Fault::Stalls(time) => stall(time).await,
        Fault::Busy => {
            release();
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        }
        Fault::FailsBefore => return Err(StatusCode::INTERNAL_SERVER_ERROR),
        Fault::PanicsBefore => panic(),
        _ => {}
    }
    // If the lease is lost, the client may have got `outcome_unknown` and paid with another key.
    // There is no `await` between this check and the charge.
    if Execution::current().is_some_and(|execution| execution.is_lease_lost()) {
        state.counters.count("server: handler stopped, lease lost");
        return Err(StatusCode::INTERNAL_SERVER_ERROR);
    }
    let charge = state
        .ledger
        .charge(payment)
        .await
        .ok_or(StatusCode::INTERNAL_SERVER_ERROR)?;
    match fault {
        Fault::SlowAfter(time) => sleep(time).await,
        Fault::FailsAfter => return Err(StatusCode::INTERNAL_SERVER_ERROR),
        Fault::PanicsAfter => panic(),
        _ => {}
    }
    Ok(receipt(StatusCode::CREATED, charge))
}

/// Blocks the thread, like a paused machine. Other tasks of the thread continue on another thread.
async fn stall(time: Duration) {
    let (_silent, nothing) = std::sync::mpsc::channel::<()>();
    let _ = tokio::task::block_in_place(|| nothing.recv_timeout(time));
    // The expired lease is detected when the task runs again.
    tokio::task::yield_now().await;
}

/// Unwinds like `panic!`, but prints nothing.
fn panic() {
    std::panic::resume_unwind(Box::new("a configured fault"));
}

/// Returns the charge of a payment, or 404.
async fn find(State(state): State<AppState>, Path(payment): Path<u64>) -> HandlerResult {
    match state.ledger.find(payment).await {
        Some(Some(charge)) => Ok(receipt(StatusCode::OK, charge)),
        Some(None) => Err(StatusCode::NOT_FOUND),
        None => Err(StatusCode::INTERNAL_SERVER_ERROR),
    }
}

/// The service at a fixed address, which survives restarts.
pub(crate) struct Server<T> {
    state: AppState,
    /// `None` runs the service without the layer.
    store: Option<T>,
    /// Kept open across restarts, like a socket that a supervisor passes to each new process. No
    /// other process can take the port in between.
    listener: TcpListener,
    address: SocketAddr,
    process: Option<Process<T>>,
}

/// The part of the server that is killed.
struct Process<T> {
    runtime: Runtime,
    handle: Option<IdempotencyHandle<T>>,
}

impl<T: Store + Clone> Server<T> {
    /// Binds `port`, or any free port if it is zero, and starts serving.
    pub(crate) fn bind(state: AppState, store: Option<T>, port: u16) -> Result<Self, BoxError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        listener.set_nonblocking(true)?;
        let mut server = Self {
            address: listener.local_addr()?,
            state,
            store,
            listener,
            process: None,
        };
        server.start()?;
        Ok(server)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts new threads that serve requests. They share only the store and the ledger with
    /// earlier ones.
    pub(crate) fn start(&mut self) -> Result<(), BoxError> {
        let mut router = Router::new()
            .route("/payments", post(charge))
            .route("/payments/{payment}", get(find))
            .with_state(self.state.clone());
        let mut handle = None;
        if let Some(store) = &self.store {
            let config = IdempotencyConfig::at_most_once()
                .lease(LEASE)
                .duplicates(Duplicates::Wait { max: WAIT });
            let layer = IdempotencyLayer::http("payments", config, store.clone())?;
            handle = Some(layer.handle());
            // This is a single shop. With several, use `scope`.
            router = router.route_layer(route(layer.single_tenant().required()));
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let listener = self.listener.try_clone()?;
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener, router).await
        });
        self.process = Some(Process { runtime, handle });
        Ok(())
    }

    /// Ends the threads immediately. Stalled threads are left behind, and end when they wake up.
    pub(crate) async fn kill(&mut self) -> Result<(), BoxError> {
        if let Some(Process { runtime, .. }) = self.process.take() {
            let ended = move || runtime.shutdown_timeout(KILL);
            tokio::task::spawn_blocking(ended).await?;
        }
        Ok(())
    }

    /// Waits for running handlers before it stops the server.
    pub(crate) async fn stop(mut self) -> Result<(), BoxError> {
        let process = self.process.as_ref();
        let unfinished = match process.and_then(|process| process.handle.as_ref()) {
            Some(handle) => handle.drain(Deadline::within(DRAIN)).await,
            None => 0,
        };
        if unfinished > 0 {
            return Err("some handlers did not end in time".into());
        }
        self.kill().await
    }
}
