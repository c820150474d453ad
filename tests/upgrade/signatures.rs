//! Steps for programs that no longer compile.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use mainstay::breaker::BreakerConfig;
use mainstay::error::ErrorLayer;
use mainstay::http::{
    DrainInPlace, DrainInPlaceLayer, RecordResponse, RequestContext, ReqwestService, RespondLayer,
    ResultPolicy, route,
};
use mainstay::idempotency::{
    Capture, CaptureContext, Claim, Claimed, Disposition, Fingerprint, IdempotencyConfig,
    MemoryStore, MemoryStoreConfig, OnError, OnLeaseExpired, Owner, Store as _, StoreDown,
    StoreKey, Tombstone, Unreadable,
};
use mainstay::stack::{Client, ClientStack, Inner, Middle, Outer, Stack, StackBuilder};
use mainstay::timeout::{Fixed, TimeoutLayer};
use mainstay::trace::{Always, TraceClientLayer, TraceServerLayer};
use mainstay::{Error, IntoOptionalRatio, Ratio, grpc};
use test_support::{MS, SECOND};
use tower::layer::util::Identity;
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};

use crate::backend::Step::{Resets, Succeeds};
use crate::backend::{Backend, READ};
use crate::changelog::Row;
use crate::clients::{at, client, http_stack, reqwest_client, send_with, status_of, transport};
use crate::keys::{keys, post};
use crate::step;

#[tokio::test(start_paused = true)]
async fn closure_replaces_the_clone_of_a_builder() {
    Row::of("A `StackBuilder` is not `Clone`").assert_text("a closure that returns a new builder");
    let base = || Stack::client("till").timeout(SECOND);
    for (stack, runs) in [(base().retry(2), 2), (base(), 3)] {
        let backend = Backend::new(&[Resets]);
        status_of(&client(stack, transport(&backend)), READ.http()).await;
        assert_eq!(backend.runs(), runs);
    }
}

#[tokio::test]
async fn clone_of_an_own_layer_takes_the_place_of_ours() {
    Row::of("A `map_*` closure must return")
        .assert_text("`without_*`, and add your own with `around_*`");
    Row::of("`send_with` needs a stack").assert_text("pass the layer or a clone");
    let own = TimeoutLayer::http("own", 60 * SECOND).unwrap();
    let stack = http_stack().without_timeout().around_attempt(own.clone());
    let stack = ClientStack::from(stack.build().unwrap());
    let request = at(Backend::new(&[Succeeds]).listen().await, READ.http());
    assert_eq!(send_with(&stack, request).await.unwrap().status(), 200);
}

#[test]
fn outer_and_inner_have_the_printed_positions() {
    type Front<Form, Fallback, Switch, Cache, Around, Bodies> =
        Outer<Form, Fallback, Switch, Cache, Around, Bodies>;
    type Back<Trace, Deadline, Around, Adapter> = Inner<Trace, Deadline, Around, Adapter>;
    type Own = (Identity, TimeoutLayer);
    type Layers<R, K, C, Y, T> = Client<
        Front<Identity, Identity, Identity, Identity, Own, Identity>,
        R,
        Middle,
        K,
        C,
        Y,
        T,
        Back<TraceClientLayer, Identity, Own, ErrorLayer>,
    >;
    let row = Row::of("`Outer` and `Inner` have one parameter");
    row.assert_code("Outer<Form, Fallback, Switch, Cache, Around, Bodies>");
    row.assert_code("Inner<Trace, Deadline, Around, Adapter>");
    let own = || TimeoutLayer::new("own", SECOND).unwrap();
    let stack = http_stack().deadline(SECOND).trace();
    let _: StackBuilder<Layers<_, _, _, _, _>> = stack.around_call(own()).around_attempt(own());
}

#[test]
fn route_and_server_have_the_printed_types() {
    Row::of("`route` returns a tuple").assert_text("put `DrainInPlaceLayer` first in the tuple");
    let limit = TimeoutLayer::http("shop", SECOND).unwrap();
    let _: (
        DrainInPlaceLayer,
        RespondLayer,
        TimeoutLayer<Fixed, RequestContext>,
        ErrorLayer,
    ) = route(limit);
    let stack = Stack::server("shop").build().unwrap();
    let _: DrainInPlace<_> = stack.layer(Router::<()>::new());
}

#[test]
fn trace_layers_name_the_sampler_always() {
    Row::of("The default sampler").assert_text("replace `Never`");
    let _: TraceServerLayer<Always> = TraceServerLayer::new("shop");
    let _: TraceClientLayer<Always> = TraceClientLayer::new("shop");
}

/// Generic code of a user. It compiles only with both bounds of `'static`.
fn with_grpc_statuses<S, ReqBody: 'static, ResBody: Default + 'static>(
    service: S,
) -> impl Service<Request<ReqBody>, Response = Response<ResBody>, Error = Infallible>
where
    S: Service<Request<ReqBody>, Response = Response<ResBody>, Error = BoxError>,
{
    grpc::RespondLayer::new().layer(service)
}

#[tokio::test(start_paused = true)]
async fn static_bodies_let_generic_code_respond_with_grpc() {
    Row::of("`grpc::RespondLayer` needs").assert_text("add the bound `'static` to both bodies");
    let broken = service_fn(async |_| Err::<Response<String>, BoxError>("broken".into()));
    let response = with_grpc_statuses(broken).oneshot(READ.grpc()).await;
    assert_eq!(response.unwrap().headers()["grpc-status"], "2");
}

#[test]
fn moved_items_are_in_protocol_and_budget() {
    use mainstay::budget::{WindowedBudget, WindowedConfig};
    use mainstay::coordination::protocol::Ballot;

    let row = Row::of("`coordination` no longer repeats");
    row.assert_text("Import from `coordination::protocol` and `budget`");
    let _: Option<Ballot> = None;
    WindowedBudget::new(WindowedConfig::default()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn at_least_once_runs_a_request_again_after_a_500() {
    let row = Row::of("`ResultPolicy::retry_server_errors` is gone");
    let policy = step!(row => ResultPolicy::at_least_once());
    for (policy, retried) in [(ResultPolicy::at_most_once(), 500), (policy, 200)] {
        let backend = Backend::new(&[Resets, Succeeds]);
        let pay = async move || {
            let result = backend.run(READ).await;
            result
                .map(drop)
                .map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
        };
        let keys = keys(IdempotencyConfig::at_most_once()).capture(RecordResponse::new(policy));
        let app = Router::new().fallback(pay).layer(route(keys));
        assert_eq!(post(&app, "/", 1, SECOND).await, Some(500));
        assert_eq!(post(&app, "/", 1, SECOND).await, Some(retried));
    }
}

#[test]
fn assert_unwind_safe_lets_a_handle_pass_catch_unwind() {
    Row::of("no longer `UnwindSafe`").assert_code("AssertUnwindSafe");
    let stack = http_stack().build().unwrap();
    let handle = AssertUnwindSafe(stack.handle());
    assert!(catch_unwind(|| handle.breaker().is_some()).unwrap());
}

const CAPTURE: &str = "`Capture::capture` gets a `CaptureContext`";

/// Stores the bytes of a response.
struct Raw;

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Capture<Bytes, BoxError> for Raw {
    type Outer = Bytes;

    async fn capture(
        &self,
        result: Result<Bytes, BoxError>,
        context: CaptureContext,
    ) -> (Result<Bytes, BoxError>, Disposition) {
        let row = Row::of(CAPTURE);
        let otherwise: OnError = step!(row => context.on_error());
        match result {
            Ok(bytes) => (Ok(bytes.clone()), Disposition::Keep(bytes)),
            Err(error) => {
                let disposition = step!(row => context.disposition(&error, otherwise));
                (Err(error), disposition)
            }
        }
    }

    fn pass(&self, response: Bytes) -> Bytes {
        response
    }

    fn replay(&self, record: Bytes) -> Result<Bytes, Unreadable> {
        Ok(record)
    }
}

#[tokio::test(start_paused = true)]
async fn own_capture_keeps_the_key_of_a_failed_handler() {
    let context = step!(Row::of(CAPTURE) => CaptureContext::default());
    let (_, disposition) = Raw.capture(Err("broken".into()), context).await;
    assert_eq!(disposition, Disposition::Tombstone(Tombstone::Unrecordable));
}

struct Wrapper(RecordResponse);

type Failed = Error<Infallible>;

impl Capture<Response<Body>, Failed> for Wrapper {
    type Outer = <RecordResponse as Capture<Response<Body>, Failed>>::Outer;

    async fn capture(
        &self,
        result: Result<Response<Body>, Failed>,
        context: CaptureContext,
    ) -> (Result<Self::Outer, Failed>, Disposition) {
        self.0.capture(result, context).await
    }

    fn pass(&self, response: Response<Body>) -> Self::Outer {
        Capture::<_, Failed>::pass(&self.0, response)
    }

    fn replay(&self, record: Bytes) -> Result<Self::Outer, Unreadable> {
        Capture::<Response<Body>, Failed>::replay(&self.0, record)
    }

    fn is_failure(&self, replayed: &Self::Outer) -> bool {
        Capture::<Response<Body>, Failed>::is_failure(&self.0, replayed)
    }
}

#[tokio::test(start_paused = true)]
async fn wrapper_with_is_failure_logs_a_replayed_500() {
    Row::of(CAPTURE).assert_text("also forward `is_failure`");
    let events = test_support::Events::capture();
    let keys = keys(IdempotencyConfig::at_most_once()).capture(Wrapper(RecordResponse::default()));
    let app = Router::new().fallback(async || StatusCode::INTERNAL_SERVER_ERROR);
    let app = app.layer(route(keys));
    for _ in 0..2 {
        assert_eq!(post(&app, "/", 1, 100 * MS).await, Some(500));
    }
    let is_replay = |line: &String| line.contains("a stored failure was replayed");
    assert!(events.fields().iter().any(is_replay));
}

#[test]
fn setters_take_a_number_or_a_generic_share() {
    fn breaker(share: impl IntoOptionalRatio) -> BreakerConfig {
        BreakerConfig::default()
            .failure_ratio(share)
            .consecutive_failures(5)
    }
    let row = Row::of("The setters of shares");
    row.assert_text("Pass the number itself");
    row.assert_code("impl IntoOptionalRatio");
    let half = Ratio::percent(50).unwrap();
    assert_eq!(breaker(0.5), breaker(half));
    assert_eq!(breaker(0.5), breaker(Some(half)));
}

#[tokio::test(start_paused = true)]
async fn claim_with_store_down_gets_its_key() {
    Row::of("`Claim` has the field").assert_code("store_down: StoreDown::Refuse");
    let claim = Claim {
        key: StoreKey::from_bytes([1; 32]),
        fingerprint: Fingerprint::from_bytes([2; 32]),
        owner: Owner::from_number(3),
        lease: SECOND,
        retention: 60 * SECOND,
        on_lapse: OnLeaseExpired::Indeterminate,
        store_down: StoreDown::Refuse,
    };
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    assert_eq!(
        store.claim(&claim).await.unwrap(),
        Claimed::Acquired { attempt: 1 }
    );
}

#[tokio::test]
async fn reqwest_service_from_run_time_sends_a_request() {
    Row::of("`ReqwestService::new` is not `const`").assert_text("Call it at run time");
    let address = Backend::new(&[Succeeds]).listen().await;
    let request = Request::get(format!("http://{address}/")).body("").unwrap();
    let response = ReqwestService::new(reqwest_client()).oneshot(request).await;
    assert_eq!(response.unwrap().status(), 200);
}
