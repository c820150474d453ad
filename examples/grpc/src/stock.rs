//! The handlers. They have no code for retries, duplicates or deadlines.

use futures::stream::{self, BoxStream, StreamExt};
use mainstay::idempotency::Execution;
use mainstay::shutdown::Stop;
use mainstay::trace::TraceContext;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::shop::stock_server::Stock;
use crate::shop::{Amount, Item, Order, Reservation};

/// A shelf with one kind of item.
pub struct Shelf {
    tea: watch::Sender<u32>,
    stop: Stop,
}

impl Shelf {
    pub fn new(stop: Stop) -> Self {
        let tea = watch::Sender::new(100);
        Self { tea, stop }
    }

    fn find(&self, item: &str) -> Result<&watch::Sender<u32>, Status> {
        match item {
            "tea" => Ok(&self.tea),
            _ => Err(Status::not_found("the shop has only tea")),
        }
    }
}

/// Each method that writes starts with this. A call without a key would run each time it is sent.
fn require_key() -> Result<Execution, Status> {
    Execution::current().ok_or_else(|| Status::invalid_argument("idempotency-key is missing"))
}

#[tonic::async_trait]
impl Stock for Shelf {
    type WatchStream = BoxStream<'static, Result<Amount, Status>>;

    async fn count(&self, request: Request<Item>) -> Result<Response<Amount>, Status> {
        let count = *self.find(&request.get_ref().name)?.borrow();
        Ok(Response::new(Amount { count }))
    }

    async fn watch(&self, request: Request<Item>) -> Result<Response<Self::WatchStream>, Status> {
        let mut changes = self.find(&request.get_ref().name)?.subscribe();
        changes.mark_changed();
        let amounts = stream::unfold(changes, |mut changes| async move {
            changes.changed().await.ok()?;
            let count = *changes.borrow_and_update();
            Some((Ok(Amount { count }), changes))
        });
        // Without this end, the shutdown would wait for each client that watches.
        Ok(Response::new(amounts.take_until(self.stop.clone()).boxed()))
    }

    async fn reserve(&self, request: Request<Order>) -> Result<Response<Reservation>, Status> {
        require_key()?;
        let order = request.into_inner();
        // One step checks and lowers the count, so two orders cannot get the same items.
        let mut left = None;
        self.find(&order.item)?.send_if_modified(|count| {
            left = count.checked_sub(order.count);
            *count = left.unwrap_or(*count);
            left.is_some()
        });
        let left = left.ok_or_else(|| Status::failed_precondition("too few items are left"))?;
        let trace_id = TraceContext::current().map(|trace| trace.trace_id().to_string());
        Ok(Response::new(Reservation {
            left,
            trace_id: trace_id.unwrap_or_default(),
        }))
    }
}
