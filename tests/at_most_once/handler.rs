//! Handlers that charge payments, and fail in many ways before and after the charge.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body_util::Full;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::{Executed, Rng};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt};

use crate::server::killed;

pub(crate) type HandlerResult = Result<Response<Full<Bytes>>, BoxError>;

/// A step of a handler.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    Wait(Duration),
    Charge,
    /// Sends a receipt with a client that is rejected before it sends anything, and forwards the
    /// rejection.
    Mail,
    /// Returns this status.
    Respond(u16),
    /// Returns this status. If it is an error and nothing was charged, the response declares that.
    RespondAndDeclare(u16),
    Fail,
    Panic,
}

/// The start times of the runs that charged each payment.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChargeLog(Arc<Mutex<HashMap<u64, Vec<Instant>>>>);

impl ChargeLog {
    pub(crate) fn charges(&self, payment: u64) -> usize {
        self.0.lock().unwrap().get(&payment).map_or(0, Vec::len)
    }

    /// Returns true if a run that started by `then` charged the payment.
    pub(crate) fn was_charged_by_run_started_before(&self, payment: u64, then: Instant) -> bool {
        let charge_log = self.0.lock().unwrap();
        let mut started = charge_log.get(&payment).into_iter().flatten();
        started.any(|started| *started <= then)
    }

    fn charge(&self, payment: u64, started: Instant) {
        self.0
            .lock()
            .unwrap()
            .entry(payment)
            .or_default()
            .push(started);
    }
}

/// The handlers of a server.
#[derive(Clone, Debug)]
pub(crate) struct Handlers {
    pub(crate) charge_log: ChargeLog,
    pub(crate) steps: Arc<dyn Steps>,
}

pub(crate) trait Steps: std::fmt::Debug + Send + Sync {
    fn of(&self, payment: u64) -> Vec<Step>;
}

/// The same steps for every payment.
impl Steps for Vec<Step> {
    fn of(&self, _payment: u64) -> Vec<Step> {
        self.clone()
    }
}

/// Random steps from a seed.
#[derive(Debug)]
pub(crate) struct Random(pub(crate) Mutex<Rng>);

impl Steps for Random {
    fn of(&self, _payment: u64) -> Vec<Step> {
        let rng = self.0.lock().unwrap();
        let draw = |below: u64| (rng.bits() >> 16) % below;
        let mut steps = Vec::new();
        for _ in 0..draw(5) {
            steps.push(match draw(6) {
                0 | 1 => Step::Wait(Duration::from_millis(draw(1500))),
                2 => Step::Wait(Duration::from_secs(draw(60))),
                3 | 4 if !steps.contains(&Step::Charge) => Step::Charge,
                _ if draw(2) == 0 => Step::Mail,
                _ => continue,
            });
        }
        let statuses = [200, 200, 201, 401, 408, 409, 429, 500, 503, 504];
        let status = statuses[usize::try_from(draw(10)).unwrap()];
        steps.push(match draw(8) {
            0 => Step::Fail,
            1 => Step::Panic,
            2 => Step::RespondAndDeclare(status),
            _ => Step::Respond(status),
        });
        steps
    }
}

impl Handlers {
    /// Runs a payment. The steps stop when the process dies.
    pub(crate) async fn pay(self, payment: u64, life: watch::Receiver<bool>) -> HandlerResult {
        let started = Instant::now();
        let run = async {
            for step in self.steps.of(payment) {
                match step {
                    Step::Wait(time) => sleep(time).await,
                    Step::Charge => self.charge_log.charge(payment, started),
                    Step::Mail => mailer().oneshot(payment).await?,
                    Step::Respond(status) => return Ok(response(status, payment)),
                    Step::RespondAndDeclare(status) => {
                        let mut response = response(status, payment);
                        if status >= 400 && self.charge_log.charges(payment) == 0 {
                            response.extensions_mut().insert(Executed::No);
                        }
                        return Ok(response);
                    }
                    Step::Fail => return Err("the database is gone".into()),
                    Step::Panic => std::panic::resume_unwind(Box::new("scripted panic")),
                }
            }
            Ok(response(200, payment))
        };
        tokio::select! {
            biased;
            () = killed(life) => std::future::pending().await,
            response = run => response,
        }
    }
}

fn response(status: u16, payment: u64) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(format!("payment {payment}")));
    *response.status_mut() = StatusCode::from_u16(status).unwrap();
    response
}

/// Returns the handler's own client, whose circuit is open.
fn mailer() -> BoxCloneSyncService<u64, (), BoxError> {
    let breaker = BreakerLayer::new("mailer", BreakerConfig::default()).unwrap();
    breaker.handle().force_open();
    let sent = tower::service_fn(async |_: u64| Ok::<_, BoxError>(()));
    BoxCloneSyncService::new(breaker.layer(sent))
}
