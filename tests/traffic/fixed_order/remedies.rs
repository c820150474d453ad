//! The clients that stay locked out, and the remedies in the docs of `mainstay::breaker`.

use std::num::NonZeroU32;
use std::time::Duration;

use http::{Request, Response};
use mainstay::balance::{BalanceConfig, BalanceLayer, Endpoint};
use mainstay::breaker::BreakerConfig;
use mainstay::http::ByStatus;
use mainstay::stack::Stack;
use mainstay::{Classify, Outcome, Ratio, Rng, StackError};
use test_support::few_of;
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::lab::in_virtual_time;

const SECOND: Duration = Duration::from_secs(1);
const HEALTHY_ITEMS: u32 = 25;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Case {
    Textbook,
    OpenBase,
    OpenMax,
    SlowRatio,
    SeveralProbes,
    RetryAfter,
    ManyBrokenItems,
    Balancer,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Remedy {
    None,
    Ignore500,
    OwnStack,
}

impl<B, E: StackError + 'static> Classify<Response<B>, E> for Remedy {
    fn classify(&self, result: Result<&Response<B>, &E>) -> Outcome {
        match (self, result) {
            (Self::Ignore500, Ok(response)) if response.status() == 500 => Outcome::Ignored,
            _ => ByStatus.classify(result),
        }
    }
}

#[derive(Clone, Copy)]
struct Call {
    is_broken: bool,
    is_in_outage: bool,
}

/// Responds with true if the primary has served the call.
type Client = BoxCloneSyncService<Request<String>, bool, ()>;

impl Case {
    fn breaker(self) -> BreakerConfig {
        let default = BreakerConfig::default();
        match self {
            Self::Textbook => {
                BreakerConfig::textbook(30 * SECOND).consecutive_failures(NonZeroU32::new(5))
            }
            Self::OpenBase => default.open_base(5 * SECOND),
            Self::OpenMax => default.open_max(5 * SECOND),
            Self::SlowRatio => default.slow_ratio(Ratio::ONE),
            Self::SeveralProbes => default.probes(3).probe_successes(3),
            Self::RetryAfter | Self::ManyBrokenItems | Self::Balancer => default,
        }
    }

    async fn respond(self, request: Request<String>) -> Result<Response<String>, BoxError> {
        let call: Call = *request.extensions().get().unwrap();
        let is_primary = request.uri().host() == Some("primary");
        let status = match call {
            _ if call.is_in_outage && is_primary => 502,
            _ if call.is_broken => 500,
            _ if is_primary => 200,
            _ => 203,
        };
        let mut response = Response::builder().status(status);
        if self == Self::RetryAfter && status == 500 {
            response = response.header("retry-after", 1);
        }
        sleep(Duration::from_millis(20)).await;
        Ok(response.body(String::new())?)
    }

    fn client(self, remedy: Remedy) -> Result<Client, BoxError> {
        let mut endpoints = vec![Endpoint::url("http://primary")?];
        if self == Self::Balancer {
            endpoints.push(Endpoint::url("http://standby")?.tier(1));
        }
        let balancer = BalanceLayer::http("shop", endpoints, BalanceConfig::default())?;
        let stack = Stack::client("shop")
            .breaker(self.breaker())
            .classify(remedy)
            .map_retry(|retry| retry.rng(Rng::seeded(1)))
            .map_breaker(|breaker| breaker.rng(Rng::seeded(1)))
            .balance(balancer.classify(remedy).rng(Rng::seeded(1)));
        let service = service_fn(move |request| self.respond(request));
        let client = stack.build()?.boxed(service).map_err(drop);
        Ok(Client::new(client.map_response(|it| it.status() == 200)))
    }

    /// Returns the percentage of a poller's healthy calls that the primary serves, in ten rounds
    /// from about two minutes after its outage.
    async fn served(self, remedy: Remedy) -> u32 {
        let usual = self.client(remedy).unwrap();
        let own = self.client(remedy).unwrap();
        let broken = if self == Self::ManyBrokenItems { 70 } else { 1 };
        let mut served = 0;
        for round in 0..30 {
            for item in 0..broken + HEALTHY_ITEMS {
                let call = Call {
                    is_broken: item < broken,
                    is_in_outage: (3..9).contains(&round),
                };
                let client = match remedy {
                    Remedy::OwnStack if call.is_broken => own.clone(),
                    _ => usual.clone(),
                };
                let request = Request::get("http://shop/").extension(call);
                let result = client.oneshot(request.body(String::new()).unwrap()).await;
                served += u32::from(round >= 20 && result == Ok(true));
            }
            sleep(10 * SECOND).await;
        }
        100 * served / (10 * HEALTHY_ITEMS)
    }
}

#[test]
fn classifier_or_own_stack_ends_each_lockout() {
    for case in few_of([
        Case::Textbook,
        Case::OpenBase,
        Case::OpenMax,
        Case::SlowRatio,
        Case::SeveralProbes,
        Case::RetryAfter,
        Case::ManyBrokenItems,
        Case::Balancer,
    ]) {
        let served = [Remedy::None, Remedy::Ignore500, Remedy::OwnStack]
            .map(|remedy| in_virtual_time(|| case.served(remedy)));
        assert_eq!(served, [0, 100, 100], "{case:?}");
    }
}
