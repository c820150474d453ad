//! The callers, and their record of each order.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use futures::future::join_all;
use http::Request;
use mainstay::stack::Stack;
use test_support::{MS, SECOND};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tower::ServiceExt as _;

use super::bank::Client;
use super::case::{Caller, Case};

/// A case ends after this many orders that were placed after the recovery.
const LATE_ORDERS: usize = 40;
const BATCH_WORKERS: u32 = 10;

#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) placed_at: Duration,
    pub(super) calls: u32,
    pub(super) is_paid: bool,
    /// True if a failed call looked like a decision of the bank. The bank declines nothing.
    pub(super) seems_declined: bool,
}

#[derive(Clone)]
pub(super) struct Shop {
    case: Case,
    began: Instant,
    client: Client,
    orders: Arc<Mutex<Vec<Order>>>,
}

impl Shop {
    /// Runs the caller of the case, and returns all orders.
    pub(super) async fn run(case: &Case, client: Client) -> Vec<Order> {
        let shop = Self {
            case: case.clone(),
            began: Instant::now(),
            client,
            orders: Arc::default(),
        };
        match case.caller {
            Caller::Live => shop.serve(shop.app()).await,
            Caller::Handler => {
                let stack = Stack::server("shop").build().unwrap();
                shop.serve(shop.app().layer(stack)).await;
            }
            Caller::Worker => shop.resend_unpaid().await,
            Caller::Batch => drop(join_all((0..BATCH_WORKERS).map(|_| shop.work())).await),
        }
        shop.orders.lock().unwrap().clone()
    }

    fn is_done(&self) -> bool {
        let orders = self.orders.lock().unwrap();
        let order = orders.iter().nth_back(LATE_ORDERS);
        order.is_some_and(|order| order.placed_at >= self.case.recovered_at())
    }

    fn place_order(&self) -> usize {
        let mut orders = self.orders.lock().unwrap();
        orders.push(Order {
            placed_at: self.began.elapsed(),
            calls: 0,
            is_paid: false,
            seems_declined: false,
        });
        orders.len() - 1
    }

    /// Returns true if the order is paid.
    async fn pay(&self, number: usize) -> bool {
        self.orders.lock().unwrap()[number].calls += 1;
        let result = self.client.clone().oneshot(number).await;
        let order = &mut self.orders.lock().unwrap()[number];
        order.is_paid = result.is_ok();
        order.seems_declined |= result.is_err_and(|unpaid| !unpaid.is_outage);
        order.is_paid
    }

    fn app(&self) -> Router {
        let shop = self.clone();
        let checkout = || async move {
            // This work makes the server's timeout end before the client's.
            sleep(5 * MS).await;
            shop.pay(shop.place_order()).await;
        };
        Router::new().route("/", get(checkout))
    }

    async fn serve(&self, app: Router) {
        let mut requests = JoinSet::new();
        while !self.is_done() {
            requests.spawn(app.clone().oneshot(Request::new(Body::empty())));
            sleep(self.case.gap).await;
        }
        requests.join_all().await;
    }

    async fn resend_unpaid(&self) {
        let mut unpaid = Vec::new();
        while !self.is_done() {
            unpaid.extend((0..20).map(|_| self.place_order()));
            for order in std::mem::take(&mut unpaid) {
                if !self.pay(order).await {
                    unpaid.push(order);
                }
            }
            sleep(10 * SECOND).await;
        }
    }

    async fn work(&self) {
        while !self.is_done() {
            self.pay(self.place_order()).await;
            sleep(self.case.gap * BATCH_WORKERS).await;
        }
    }
}
