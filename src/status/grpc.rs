//! The readiness of this process as the service `grpc.health.v1.Health`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::codegen::tokio_stream::Stream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::time;

use super::Health;
use super::health::Readiness;

/// The longest time until `Watch` reports a change.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

impl Health {
    /// Returns the health service for a tonic server. It reports `SERVING` whenever `/health/ready`
    /// succeeds: for the whole server, whose name is `""`, and for each of `services`.
    ///
    /// After [`drain`](Self::drain), each `Watch` reports the change and ends. A graceful shutdown
    /// would otherwise wait for it.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let health = mainstay::status::Health::new(&mainstay::stack::Registry::new());
    /// let server = tonic::transport::Server::builder().add_service(health.grpc(&["shop.Stock"]));
    /// # drop(server);
    /// # }
    /// ```
    pub fn grpc(&self, services: &[&str]) -> HealthServer<impl health_server::Health + use<>> {
        HealthServer::new(Reporter {
            health: self.clone(),
            services: services.iter().map(|name| (*name).to_owned()).collect(),
        })
    }
}

struct Reporter {
    health: Health,
    services: Vec<String>,
}

impl Reporter {
    /// Returns the health of the requested service, or `None` if its name is unknown.
    fn find(&self, request: &Request<HealthCheckRequest>) -> Option<&Health> {
        let name = &request.get_ref().service;
        (name.is_empty() || self.services.contains(name)).then_some(&self.health)
    }
}

fn report(health: Option<&Health>) -> HealthCheckResponse {
    let status = match health.map(|health| health.shared.readiness(time::now())) {
        Some(Readiness::Ready) => ServingStatus::Serving,
        Some(_) => ServingStatus::NotServing,
        None => ServingStatus::ServiceUnknown,
    };
    HealthCheckResponse {
        status: status.into(),
    }
}

#[tonic::async_trait]
impl health_server::Health for Reporter {
    type WatchStream = Changes;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.find(&request) {
            None => Err(Status::not_found("unknown service")),
            health => Ok(Response::new(report(health))),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Changes>, Status> {
        let mut ticks = interval(WATCH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Response::new(Changes {
            health: self.health.clone(),
            is_known: self.find(&request).is_some(),
            ticks,
            sent: None,
            has_drained: false,
        }))
    }
}

/// Streams the current status, and then each change until the instance drains.
struct Changes {
    health: Health,
    is_known: bool,
    ticks: Interval,
    sent: Option<HealthCheckResponse>,
    has_drained: bool,
}

impl Stream for Changes {
    type Item = Result<HealthCheckResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            ready!(self.ticks.poll_tick(cx));
            // The stream also waits for a tick before it ends, because a client may call `Watch`
            // again at once.
            if self.has_drained {
                return Poll::Ready(None);
            }
            self.has_drained = self.health.shared.is_draining();
            let current = report(self.is_known.then_some(&self.health));
            if self.sent.replace(current) != Some(current) {
                return Poll::Ready(Some(Ok(current)));
            }
        }
    }
}
