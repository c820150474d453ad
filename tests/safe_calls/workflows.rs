//! A workflow is a function with several calls that an outer stack retries. Its retries keep the
//! rules for the keyed writes of its clients.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use http::Request;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::grpc::ByCode;
use mainstay::retry::RetryConfig;
use mainstay::stack::{CallError, FunctionStack, Outage as _, Stack};
use mainstay::{Classify as _, Executed, Outcome};
use tower::ServiceExt as _;

use crate::backend::Step::{LosesResponse, Refuses, Replays, Resets, Responds, Succeeds};
use crate::backend::{Backend, Call, READ, Step, WRITE, WRITE_PATH, keyed};
use crate::clients::{Client, Transport, client, http_stack, reads, status_of, transport};

/// A client with a second provider in tier 1.
struct Service {
    client: Client,
    providers: [Backend; 2],
}

impl Service {
    fn new(steps_of_first: &[Step]) -> Self {
        Self::with_retry(steps_of_first, RetryConfig::default())
    }

    fn with_retry(steps_of_first: &[Step], retry: RetryConfig) -> Self {
        let providers = [Backend::new(steps_of_first), Backend::new(&[Succeeds])];
        let list = [
            Endpoint::new("first", providers[0].clone()),
            Endpoint::new("second", providers[1].clone()).tier(1),
        ];
        let pool = Balance::http("till", list, BalanceConfig::default()).unwrap();
        let client = client(http_stack().retry(retry), Transport::new(pool));
        Self { client, providers }
    }

    fn runs(&self) -> [usize; 2] {
        self.providers.each_ref().map(Backend::runs)
    }
}

/// Sends `request` to each service in turn, in a workflow with five attempts.
async fn workflow(
    services: &[&Service],
    request: Request<String>,
) -> Result<(), CallError<io::Error>> {
    let workflow = FunctionStack::from(Stack::plain_client("workflow").retry(5).build().unwrap());
    let steps = async || {
        for service in services {
            let sent = service.client.clone().oneshot(request.clone());
            sent.await.map_err(io::Error::other)?;
        }
        Ok(())
    };
    workflow.run(steps).await
}

#[tokio::test(start_paused = true)]
async fn retry_of_a_workflow_stays_in_the_tier_of_its_write() {
    for retry in [
        RetryConfig::default(),
        RetryConfig::default().enabled(false),
    ] {
        let service = Service::with_retry(&[LosesResponse, Succeeds], retry);
        workflow(&[&service], keyed(WRITE.http())).await.unwrap();
        assert_eq!(service.runs(), [2, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn read_and_unkeyed_write_fail_over_in_a_workflow() {
    for (request, step, runs) in [
        (READ.http(), Resets, [1, 1]),
        (WRITE.http(), Refuses, [0, 1]),
    ] {
        let service = Service::new(&[step]);
        workflow(&[&service], request).await.unwrap();
        assert_eq!(service.runs(), runs);
    }
}

#[tokio::test(start_paused = true)]
async fn writes_at_four_balancers_each_stay_in_their_tier() {
    let services = [(); 4].map(|()| Service::new(&[LosesResponse, Succeeds]));
    workflow(&services.each_ref(), keyed(WRITE.http()))
        .await
        .unwrap();
    let runs = services.each_ref().map(Service::runs);
    assert_eq!(runs, [[5, 0], [4, 0], [3, 0], [2, 0]]);
}

#[tokio::test(start_paused = true)]
async fn workflow_with_writes_at_five_balancers_completes() {
    let healthy = [(); 4].map(|()| Service::new(&[Succeeds]));
    let last = Service::new(&[LosesResponse, Succeeds]);
    let services: Vec<_> = healthy.iter().chain([&last]).collect();
    workflow(&services, keyed(WRITE.http())).await.unwrap();
    assert_eq!(last.runs(), [2, 0]);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_request_of_a_retry_avoids_a_success() {
    let (service, is_retry) = (Service::new(&[Succeeds]), AtomicBool::new(false));
    let steps = async || {
        for id in 0..20 {
            status_of(&service.client, Call::read(id).http()).await;
        }
        let is_retry = is_retry.swap(true, Relaxed);
        is_retry
            .then_some(())
            .ok_or(io::Error::other("another step has failed"))
    };
    let workflow = FunctionStack::from(Stack::plain_client("workflow").retry(2).build().unwrap());
    workflow.run(steps).await.unwrap();
    assert_eq!(service.runs(), [39, 1]);
}

#[tokio::test(start_paused = true)]
async fn conflict_is_unknown_only_in_a_retry_of_the_workflow() {
    let workflow = FunctionStack::from(Stack::plain_client("workflow").retry(2).build().unwrap());
    for (steps, outage) in [
        (&[Responds(409)][..], None),
        (&[LosesResponse, Responds(409)], Some(Executed::Unknown)),
        (&[LosesResponse, Responds(401)], Some(Executed::Unknown)),
        (&[LosesResponse, Responds(403)], Some(Executed::Unknown)),
        (&[LosesResponse, Responds(404)], Some(Executed::Unknown)),
        (&[LosesResponse, Replays(404)], None),
    ] {
        let client = client(http_stack(), transport(&Backend::new(steps)));
        let write = || client.clone().oneshot(keyed(WRITE.http()));
        let response = workflow.run(write).await.unwrap();
        assert_eq!(Ok::<_, tower::BoxError>(response).outage(), outage);
    }
}

#[tokio::test(start_paused = true)]
async fn read_of_a_workflow_leaves_the_tier_of_its_write() {
    let service = Service::new(&[Succeeds, Resets]);
    let workflow = FunctionStack::from(Stack::plain_client("workflow").retry(2).build().unwrap());
    // The first attempt writes, and its second read fails. The retry only reads.
    let requests = std::sync::Mutex::new(vec![
        vec![READ.http()],
        vec![keyed(WRITE.http()), READ.http(), READ.http()],
    ]);
    let steps = async || {
        let requests = requests.lock().unwrap().pop().unwrap();
        for request in requests {
            service.client.clone().oneshot(request).await?;
        }
        Ok::<_, mainstay::Error<io::Error>>(())
    };
    workflow.run(steps).await.unwrap();
    assert_eq!(service.runs(), [3, 1]);
}

#[tokio::test(start_paused = true)]
async fn retry_of_a_long_workflow_still_ejects_a_broken_replica() {
    for has_standby in [false, true] {
        let (healthy, broken) = (Backend::new(&[Succeeds]), Backend::new(&[Responds(503)]));
        let replicas = [("a", &healthy), ("b", &healthy), ("c", &broken)];
        let list = replicas.map(|(name, backend)| Endpoint::new(name, backend.clone()));
        let standby = has_standby.then(|| Endpoint::new("d", healthy.clone()).tier(1));
        let list = list.into_iter().chain(standby);
        let pool = Balance::http("till", list, BalanceConfig::default()).unwrap();
        let writes = client(http_stack(), Transport::new(pool));
        let is_retry = AtomicBool::new(false);
        let steps = async || {
            if is_retry.swap(true, Relaxed) {
                for id in 0..300 {
                    status_of(&writes, keyed(Call::write(id).http())).await;
                }
                return Ok(());
            }
            while status_of(&writes, keyed(WRITE.http())).await != Some(200) {}
            Err(io::Error::other("another step has failed"))
        };
        let workflow =
            FunctionStack::from(Stack::plain_client("workflow").retry(2).build().unwrap());
        workflow.run(steps).await.unwrap();
        assert!(broken.runs() < 30, "{} of 300", broken.runs());
    }
}

#[tokio::test(start_paused = true)]
async fn hidden_grpc_outcome_is_unknown_but_no_failure() {
    let stack = Stack::tonic_client("till", reads()).keyed_writes([WRITE_PATH]);
    let backend = Backend::new(&[LosesResponse, Responds(401)]);
    let channel = stack.build().unwrap().boxed(backend);
    let request = WRITE.grpc().map(tonic::body::Body::new);
    let response = channel.oneshot(request).await.unwrap();
    let status = tonic::Status::from_header_map(response.headers()).unwrap();
    assert_eq!(status.code(), tonic::Code::Unauthenticated);
    assert_eq!(status.outage(), Some(Executed::Unknown));

    // A gateway forwards the status, and its caller's breaker classifies it.
    let forwarded: http::Response<()> = status.into_http();
    let outcome = ByCode::default().classify(Ok::<_, &tower::BoxError>(&forwarded));
    assert_eq!(outcome, Outcome::Success);
}

#[tokio::test(start_paused = true)]
async fn request_to_another_balancer_is_not_the_first_request() {
    let (tokens, data) = (Service::new(&[Succeeds]), Service::new(&[Succeeds]));
    let is_retry = AtomicBool::new(false);
    let steps = async || {
        status_of(&tokens.client, READ.http()).await;
        status_of(&data.client, READ.http()).await;
        let is_valid = is_retry.swap(true, Relaxed);
        is_valid
            .then_some(())
            .ok_or(io::Error::other("the body is invalid"))
    };
    let workflow = FunctionStack::from(Stack::plain_client("workflow").retry(2).build().unwrap());
    workflow.run(steps).await.unwrap();
    assert_eq!([tokens.runs(), data.runs()], [[2, 0], [1, 1]]);
}
