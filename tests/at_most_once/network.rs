//! The network between a client and the current server process.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt as _;
use mainstay::Rng;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::{BoxError, ServiceExt};

use crate::server::{Sent, Server, killed};

#[derive(Clone)]
pub(crate) struct Network {
    server: Arc<Mutex<Server>>,
    /// Loses some requests and responses. With `None`, nothing is lost.
    rng: Option<Arc<Mutex<Rng>>>,
}

impl Network {
    pub(crate) fn to(server: Server, rng: Option<Rng>) -> Self {
        Self {
            server: Arc::new(Mutex::new(server)),
            rng: rng.map(|rng| Arc::new(Mutex::new(rng))),
        }
    }

    /// Kills the current server process and replaces it.
    pub(crate) fn restart(&self, next: Server) {
        let mut server = self.server.lock().unwrap();
        server.kill();
        *server = next;
    }

    fn draw(&self, below: u64) -> u64 {
        let rng = self.rng.as_ref().map(|rng| rng.lock().unwrap().bits());
        rng.map_or(below, |bits| (bits >> 16) % below)
    }

    /// Sends a request. Dropping the future closes the connection, and the server drops its work
    /// for it.
    pub(crate) async fn send(self, request: Sent) -> Result<Response<Bytes>, BoxError> {
        let (service, alive_receiver) = {
            let server = self.server.lock().unwrap();
            (server.service.clone(), server.alive_receiver())
        };
        if self.draw(12) == 0 {
            return Err("the request was lost".into());
        }
        let mut connection = JoinSet::new();
        connection.spawn(service.oneshot(request));
        let served = tokio::select! {
            () = killed(alive_receiver) => return Err("the server was killed".into()),
            served = connection.join_next() => served,
        };
        // A handler that panics also ends its connection.
        let response = served.ok_or("nothing was sent")?.map_err(|_| "reset")??;
        match self.draw(12) {
            0 => return Err("the answer was lost".into()),
            1 => sleep(Duration::from_secs(5)).await,
            _ => {}
        }
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}
