//! Statuses that move a call to another provider, and the endpoint that a result came from.

use axum::Router;
use axum::response::Redirect;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use mainstay::balance::{Balance, BalanceConfig, Endpoint, EndpointName};
use mainstay::grpc::IdempotentMethods;
use mainstay::http::ReqwestService;
use mainstay::stack::Stack;
use mainstay::{Error, Outcome};
use test_support::{Events, SECOND};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tonic::body::Body;
use tower::{BoxError, ServiceExt, service_fn};

use crate::fixtures::{Act, Client, Fleet, Pool, WORKS, boxed, ejected, get, in_turn, stack};

fn listing(pool: Pool) -> Pool {
    let config = BalanceConfig::default().failover_on([402, 503]);
    pool.handle().reconfigure(config).unwrap();
    pool
}

async fn post(client: &Client) -> u16 {
    let request = Request::post("/").body(String::new()).unwrap();
    let response = client.clone().oneshot(request).await.unwrap();
    response.status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn listed_status_moves_a_post_and_ejects_its_endpoint() {
    for (act, first_tier) in [
        (Act::Status(402), 1),
        (Act::Unavailable(3600), 1),
        (Act::Status(402), 2),
    ] {
        let fleet = Fleet::new([act, WORKS]);
        let pool = listing(fleet.tiers(first_tier));
        let (client, start) = (stack(&pool, 2), Instant::now());
        for _ in 0..100 {
            assert_eq!(post(&client).await, 200);
        }
        assert!((1..10).contains(&fleet.counts()[0]) && start.elapsed() < 2 * SECOND);
        assert_eq!(ejected(&pool.handle()).len(), 2 - first_tier);
    }
}

#[tokio::test(start_paused = true)]
async fn other_status_moves_no_post() {
    for (status, is_listed) in [(402, false), (503, false), (500, true), (404, true)] {
        let fleet = Fleet::new([Act::Status(status), WORKS]);
        let pool = if is_listed {
            listing(fleet.tiers(1))
        } else {
            fleet.tiers(1)
        };
        assert_eq!(post(&stack(&pool, 3)).await, status);
        assert_eq!(fleet.take(), [0]);
    }
}

#[tokio::test(start_paused = true)]
async fn listed_status_of_the_last_provider_is_returned() {
    let fleet = Fleet::new([Act::Status(503), Act::Status(402)]);
    assert_eq!(post(&stack(&listing(fleet.tiers(1)), 5)).await, 402);
    assert_eq!(fleet.take(), [0, 1]);
}

#[tokio::test]
async fn listed_status_after_a_redirect_moves_no_post() -> Result<(), BoxError> {
    use axum::routing::post;

    let unpaid = async || StatusCode::PAYMENT_REQUIRED;
    let first = Router::new()
        .route("/same", post(async || Redirect::to("/same")).get(unpaid))
        .route("/other", post(async || Redirect::to("/same")))
        .route("/kept", post(async || Redirect::temporary("/kept/again")))
        .route("/kept/again", post(async |body: String| body))
        .fallback(unpaid);
    let second = Router::new().fallback(async |body: String| (StatusCode::CREATED, body));
    let mut providers = Vec::new();
    for (tier, app) in [(0, first), (1, second)] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = Endpoint::url(format!("http://{}", listener.local_addr()?))?;
        let client = reqwest::Client::builder().no_proxy().build()?;
        providers.push(url.tier(tier).via(ReqwestService::new(client)));
        tokio::spawn(axum::serve(listener, app).into_future());
    }
    let pool = Balance::http(
        "pay",
        providers,
        BalanceConfig::default().failover_on([402]),
    )?;
    let client = Stack::client("pay").build()?.service(pool);
    for sent in ["", "7 euros"] {
        for (path, status) in [("/same", 402), ("/other", 402), ("/kept", 200), ("/", 201)] {
            let request = Request::post(path).body(sent.to_owned())?;
            let response = client.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status(), status, "{path} {sent}");
            let body = response.into_body().collect().await.unwrap().to_bytes();
            assert_eq!(body, if status == 402 { "" } else { sent });
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn listed_status_inside_a_closure_does_not_repeat_it() {
    let fleet = Fleet::new([Act::Status(402), WORKS]);
    let pool = listing(fleet.tiers(1));
    let outer = Stack::plain_client("outer").retry(3).build().unwrap();
    let call = || pool.clone().oneshot(Request::new(String::new()));
    assert_eq!(outer.run(call).await.unwrap().status(), 402);
}

#[tokio::test(start_paused = true)]
async fn listed_status_with_a_closure_as_classifier_warns() {
    let (events, fleet) = (Events::capture(), Fleet::new([Act::Status(402), WORKS]));
    let any = |_: Result<&Response<usize>, &Error<std::io::Error>>| Outcome::Success;
    in_turn(&boxed(listing(fleet.tiers(1)).classify(any)), 3).await;
    let lines = events.fields().into_iter();
    assert_eq!(lines.filter(|it| it.contains("no effect")).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn listed_grpc_code_moves_any_method() -> Result<(), BoxError> {
    let provider = |(tier, code): (u8, u16)| {
        let respond = move |_| {
            let head = Response::builder().header("grpc-status", code);
            std::future::ready(head.body(Body::empty()))
        };
        Endpoint::new(code.to_string(), service_fn(respond)).tier(tier)
    };
    let config = BalanceConfig::default().failover_on([9]);
    let pool = Balance::grpc("stock", [(0, 9), (1, 0)].map(provider), config)?;
    let stack = Stack::tonic_client("stock", IdempotentMethods::new(["/shop.Stock/Get"])?);
    let request = Request::post("/shop.Stock/Take").body(Body::empty())?;
    let response = stack.build()?.service(pool).oneshot(request).await.unwrap();
    assert_eq!(response.headers()["grpc-status"], "0");
    assert_eq!(
        response
            .extensions()
            .get::<EndpointName>()
            .unwrap()
            .as_str(),
        "0"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_result_has_the_endpoint_of_its_last_attempt() {
    for act in [WORKS, Act::Status(500), Act::Refuses, Act::Hangs] {
        let fleet = Fleet::new([Act::Refuses, act]);
        let call = stack(&fleet.tiers(1), 2).oneshot(Request::new(String::new()));
        let ((result, inner), outer) = EndpointName::track(EndpointName::track(call)).await;
        assert_eq!(inner.as_ref().map(EndpointName::as_str), Some("e1"));
        assert_eq!(outer, inner);
        if let Ok(response) = result {
            assert_eq!(response.extensions().get(), inner.as_ref());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_keep_their_own_endpoints() {
    let client = boxed(Fleet::new([WORKS; 4]).pool());
    let calls = (0..20).map(|key| EndpointName::track(get(&client, key)));
    for (served, name) in futures::future::join_all(calls).await {
        assert_eq!(name.unwrap().to_string(), format!("e{}", served.unwrap()));
    }
    assert_eq!(EndpointName::track(async {}).await, ((), None));
}
