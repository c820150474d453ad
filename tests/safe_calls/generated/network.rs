//! The network in front of the providers, and its faults.

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use http::{HeaderMap, Request, Response, StatusCode};
use mainstay::Rng;
use test_support::MS;
use tokio::time::sleep;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::provider::Transport;
use super::setup::Setup;
use crate::backend::{Call, is_grpc};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Faults {
    /// Each attempt takes a random [`Step`].
    Random,
    /// One replica of a balancer refuses all connections. Nothing else fails.
    DeadReplica,
}

/// Returns a response in the protocol of a request with these `headers`.
pub(super) fn response(headers: &HeaderMap, status: StatusCode) -> Response<Body> {
    if is_grpc(headers) {
        let code = match status {
            StatusCode::OK => tonic::Code::Ok,
            StatusCode::UNAUTHORIZED => tonic::Code::Unauthenticated,
            StatusCode::FORBIDDEN => tonic::Code::PermissionDenied,
            StatusCode::NOT_FOUND => tonic::Code::Unimplemented,
            StatusCode::TOO_MANY_REQUESTS => tonic::Code::ResourceExhausted,
            _ => tonic::Code::Unavailable,
        };
        return tonic::Status::new(code, "").into_http();
    }
    let response = Response::builder().status(status);
    response.body(Body::empty()).unwrap()
}

/// The end of one attempt.
#[derive(Clone, Copy, PartialEq)]
enum Step {
    Succeeds,
    /// The handler takes longer than the client's timeout.
    IsSlow,
    Refuses,
    /// A proxy responds, and does not forward the request.
    Blocks(StatusCode),
    /// A proxy responds after the request has run.
    Replaces(StatusCode),
    LosesResponse,
    Hangs,
}

const STEPS: [Step; 15] = [
    Step::Succeeds,
    Step::Succeeds,
    Step::Succeeds,
    Step::Succeeds,
    Step::Succeeds,
    Step::IsSlow,
    Step::IsSlow,
    Step::Refuses,
    Step::Blocks(StatusCode::FORBIDDEN),
    Step::Blocks(StatusCode::NOT_FOUND),
    Step::Blocks(StatusCode::UNAUTHORIZED),
    Step::Blocks(StatusCode::TOO_MANY_REQUESTS),
    Step::Replaces(StatusCode::BAD_GATEWAY),
    Step::LosesResponse,
    Step::Hangs,
];

/// Carries only the bytes of a request and a response, and not their extensions.
#[derive(Clone)]
pub(super) struct Network {
    faults: Faults,
    /// The number of attempts of each write.
    attempts: Arc<Mutex<HashMap<u32, u32>>>,
    /// The writes that were sent to the dead replica.
    refused: Arc<Mutex<HashSet<u32>>>,
    /// The writes that got a 409, because a request with their key was running.
    conflicts: Arc<Mutex<HashSet<u32>>>,
    has_bare_conflicts: bool,
    seed: u64,
}

impl Network {
    pub(super) fn new(setup: &Setup, faults: Faults, seed: u64) -> Self {
        Self {
            faults,
            attempts: Arc::default(),
            refused: Arc::default(),
            conflicts: Arc::default(),
            has_bare_conflicts: setup.has_bare_conflicts,
            seed,
        }
    }

    pub(super) fn to(&self, app: Router) -> Transport {
        let network = self.clone();
        Transport::new(service_fn(move |request| {
            network.clone().send(app.clone(), request)
        }))
    }

    pub(super) fn to_dead_replica(&self) -> Transport {
        let refused = Arc::clone(&self.refused);
        Transport::new(service_fn(move |request| {
            refused.lock().unwrap().insert(Call::of(&request).id);
            std::future::ready(Err(io::Error::from(ErrorKind::ConnectionRefused).into()))
        }))
    }

    pub(super) fn has_reached_dead_replica(&self, id: u32) -> bool {
        self.refused.lock().unwrap().contains(&id)
    }

    pub(super) fn has_met_conflict(&self, id: u32) -> bool {
        self.conflicts.lock().unwrap().contains(&id)
    }

    /// Counts an attempt of the write `id`. Returns the number of its earlier attempts.
    fn count(&self, id: u32) -> u32 {
        let mut attempts = self.attempts.lock().unwrap();
        let count = attempts.entry(id).or_default();
        std::mem::replace(count, *count + 1)
    }

    async fn send(
        self,
        app: Router,
        mut request: Request<String>,
    ) -> Result<Response<Body>, BoxError> {
        let id = Call::of(&request).id;
        let earlier = self.count(id);
        let rng = Rng::seeded(self.seed ^ (u64::from(id) << 32) ^ u64::from(earlier));
        let step = match self.faults {
            Faults::Random => STEPS[usize::try_from(rng.bits() % STEPS.len() as u64)?],
            Faults::DeadReplica => Step::Succeeds,
        };
        sleep(rng.duration(MS..=20 * MS)).await;

        let headers = request.headers().clone();
        match step {
            Step::Refuses => return Err(io::Error::from(ErrorKind::ConnectionRefused).into()),
            Step::Blocks(status) => return Ok(response(&headers, status)),
            Step::IsSlow => drop(request.headers_mut().insert("is-slow", 1.into())),
            _ => {}
        }
        request.extensions_mut().clear();
        let Ok(mut received) = app.oneshot(request).await;
        received.extensions_mut().clear();
        if received.status() == StatusCode::CONFLICT {
            self.conflicts.lock().unwrap().insert(id);
            if self.has_bare_conflicts {
                received.headers_mut().clear();
            }
        }
        match step {
            Step::Replaces(status) => Ok(response(&headers, status)),
            Step::LosesResponse => Err(io::Error::from(ErrorKind::ConnectionReset).into()),
            Step::Hangs => std::future::pending().await,
            _ => Ok(received),
        }
    }
}
