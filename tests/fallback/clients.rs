//! Fallback, switch and chaos with reqwest, its middleware, hyper, tonic and an axum server.

use std::net::SocketAddr;

use axum::Router;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::fallback::{self, FallbackLayer};
use mainstay::grpc::IdempotentMethods;
use mainstay::http::{ReplayBody, ReplayBodyLayer, ReqwestService};
use mainstay::stack::{Outage as _, SendWith as _, Stack};
use mainstay::switch::Switch;
use mainstay::{Degraded, Executed, Kind, Ratio, error};
use test_support::refusing_address;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use tokio::net::TcpListener;
use tonic::{Code, Status};
use tower::{BoxError, Layer as _, ServiceExt as _};

use crate::fixtures::{kind, spare, text};

/// Starts a server that returns the body of each request. At `/down` the status is 500.
async fn echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let down = axum::routing::any(async || StatusCode::INTERNAL_SERVER_ERROR);
    let app = Router::new().route("/down", down);
    let app = app.fallback(async |body: Bytes| body);
    tokio::spawn(axum::serve(listener, app).into_future());
    address
}

fn reqwest() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

#[tokio::test]
async fn all_layers_work_with_send_with_and_the_middleware() -> Result<(), BoxError> {
    let (live, dead, switch) = (echo().await, refusing_address(), Switch::new("a", true));
    let teapot = || Response::builder().status(418).body("".into()).unwrap();
    let chaos = ChaosLayer::with_response::<Response<reqwest::Body>>;
    let chaos = chaos("a", ChaosConfig::default(), teapot)?;
    let by_user = switch.layer().by_header("x-user".parse()?);
    let stack = Stack::client("a").fallback(spare()).switch(by_user);
    let stack = stack.chaos(chaos.clone()).retry(1).build()?;
    let middleware = reqwest_middleware::ClientBuilder::new(reqwest());
    let middleware = middleware.with(stack.clone()).build();
    // Returns the status and the body from `send_with` and from the middleware, or `None` for an
    // error.
    let send = async |method: &str, url: String| {
        let method: http::Method = method.parse().unwrap();
        let direct = reqwest().request(method.clone(), &url).body("order");
        let through = middleware.request(method, &url).body("order");
        let mut results = Vec::new();
        for response in [
            direct.send_with(&stack).await.ok(),
            through.send().await.ok(),
        ] {
            let Some(response) = response else { continue };
            assert_eq!(response.url().as_str(), url);
            let status = response.status().as_u16();
            let is_degraded = response.extensions().get::<Degraded>().is_some();
            let body = response.text().await.unwrap();
            assert_eq!(is_degraded, body == "spare");
            results.push(format!("{status} {body}"));
        }
        assert!(results.len() != 1 && results.first() == results.last());
        results.pop().unwrap_or_default()
    };
    let (up, down) = (
        || format!("http://{live}/"),
        || format!("http://{live}/down"),
    );
    assert_eq!(send("POST", up()).await, "200 order");
    assert_eq!(send("GET", down()).await, "200 spare");
    assert_eq!(send("POST", down()).await, "500 ");
    assert_eq!(send("POST", format!("http://{dead}/")).await, "200 spare");
    assert_eq!(send("GET", format!("ftp://{live}/")).await, "", "a mistake");

    let on = || ChaosConfig::default().enabled(true);
    chaos.handle().reconfigure(on().respond(Ratio::ONE))?;
    assert_eq!(send("GET", up()).await, "418 ");
    chaos.handle().reconfigure(on().fail(Ratio::ONE))?;
    assert_eq!(send("POST", up()).await, "200 spare");
    chaos.handle().reconfigure(on().lose_response(Ratio::ONE))?;
    assert_eq!(send("POST", up()).await, "");
    let lost = reqwest().post(up()).send_with(&stack).await.unwrap_err();
    assert_eq!(lost.executed(), Executed::Unknown);

    chaos.handle().reconfigure(ChaosConfig::default())?;
    switch.reconfigure(Ratio::percent(50)?)?;
    for user in (0..20).map(|user| format!("user {user}")) {
        let headers = [("x-x-user", "other"), ("x-user", &user)].into_iter();
        let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let client = reqwest::Client::builder().default_headers(headers.collect());
        let client = client.no_proxy().build()?;
        let own = client.get(up()).header("x-user", "own");
        for (request, user) in [(client.get(up()), &*user), (own, "own")] {
            let body = request.send_with(&stack).await?.text().await?;
            assert_eq!(body.is_empty(), switch.is_on_for(user), "{user}");
        }
    }

    switch.reconfigure(false)?;
    let off = reqwest().post(up()).send_with(&stack).await?;
    let cause = off.extensions().get().cloned();
    assert_eq!(kind(cause), Some(Kind::SwitchedOff));
    assert_eq!(send("POST", up()).await, "200 spare");
    Ok(())
}

#[tokio::test]
async fn refused_post_goes_to_a_second_service_with_its_body() -> Result<(), BoxError> {
    let (live, dead) = (echo().await, refusing_address());
    let second = ReqwestService::new(reqwest());
    let second = second.map_request(move |mut request: Request<ReplayBody<reqwest::Body>>| {
        let path = request.uri().path();
        *request.uri_mut() = format!("http://{live}{path}").parse().unwrap();
        request
    });
    let stack = Stack::client("a").fallback(fallback::service(second));
    let stack = stack.retry(1).build()?;
    let stream = reqwest::Body::wrap(Full::new(Bytes::from("order")));
    for body in ["order".into(), stream] {
        let request = reqwest().post(format!("http://{dead}/")).body(body);
        let response = request.send_with(&stack).await?;
        assert_eq!(response.url().port(), Some(live.port()));
        assert_eq!(response.text().await?, "order");
    }

    // The second service gets the payment, and responds with 500.
    let url = format!("http://{dead}/down");
    let error = reqwest().post(&url).send_with(&stack).await.unwrap_err();
    assert_eq!(error.executed(), Executed::Unknown);
    assert_eq!(error.outage(), Some(Executed::Unknown));
    assert!(!error.is_connect());
    let middleware = reqwest_middleware::ClientBuilder::new(reqwest()).with(stack);
    let result = middleware.build().post(url).send().await;
    assert_eq!(result.outage(), Some(Executed::Unknown));
    assert!(!result.unwrap_err().is_connect());
    Ok(())
}

#[tokio::test]
async fn hyper_needs_no_body_that_can_be_made_or_cloned() -> Result<(), BoxError> {
    let hyper = legacy::Client::builder(TokioExecutor::new()).build_http();
    let client = (FallbackLayer::http("a", spare()), error::layer()).layer(hyper);
    let request = Request::get(format!("http://{}/down", echo().await));
    let response = client.oneshot(request.body(axum::body::Body::empty())?);
    let body = response.await?.into_body().collect().await?;
    assert_eq!(text(&body.to_bytes()), "spare");
    Ok(())
}

const GET: &str = "/kit.Kit/Get";
const PUT: &str = "/kit.Kit/Put";

/// Returns a service that fails with the code in the first byte of the message.
fn failing() -> Kit {
    Kit::new(
        async |_, request: tonic::Request<Bytes>| match request.get_ref()[0] {
            0 => Ok(one("real")),
            code => Err(Status::new(Code::from(i32::from(code)), "")),
        },
    )
}

fn ending_with(code: Code) -> Bytes {
    vec![code as u8].into()
}

#[tokio::test(start_paused = true)]
async fn tonic_gets_a_message_in_place_of_a_failure() -> Result<(), BoxError> {
    let chaos = ChaosLayer::new("kit", ChaosConfig::default())?;
    let switch = Switch::new("kit", true);
    let spare = fallback::from_fn(|_| Some(fallback::grpc_response("spare")));
    let stack = Stack::tonic_client("kit", IdempotentMethods::new([GET])?)
        .fallback(spare)
        .switch(switch.layer())
        .chaos(chaos.clone());
    let mut client = KitClient::new(stack.build()?.service(failing()));
    let mut call = async |path, code| {
        let reply = client.unary(path, ending_with(code)).await;
        reply.map(|it| text(&it)).map_err(|status| status.code())
    };
    assert_eq!(call(GET, Code::Ok).await.unwrap(), "real");
    assert_eq!(call(GET, Code::NotFound).await, Err(Code::NotFound));
    for code in [Code::Unavailable, Code::Internal, Code::ResourceExhausted] {
        assert_eq!(call(GET, code).await.unwrap(), "spare");
        assert_eq!(call(PUT, code).await, Err(code));
    }
    let lost = ChaosConfig::default().lose_response(Ratio::ONE);
    chaos.handle().reconfigure(lost.enabled(true))?;
    assert_eq!(call(PUT, Code::Ok).await, Err(Code::Unavailable));
    switch.reconfigure(false)?;
    assert_eq!(call(PUT, Code::Ok).await.unwrap(), "spare");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn tonic_moves_a_recorded_call_to_a_second_service() -> Result<(), BoxError> {
    let first = Kit::new(async |_, _| Err(Status::unavailable("")));
    let second = mainstay::grpc::ChannelLayer::new().layer(failing());
    let stack = Stack::tonic_client("kit", IdempotentMethods::new([GET])?);
    let switch = Switch::new("kit", true);
    let stack = stack.fallback(fallback::service(second));
    let stack = stack.switch(switch.layer()).build()?;
    let mut client = KitClient::new((ReplayBodyLayer::new(), stack).layer(first));
    assert_eq!(client.unary(GET, ending_with(Code::Ok)).await?, "real");
    let both_fail = client.unary(GET, ending_with(Code::Internal)).await;
    assert_eq!(both_fail.unwrap_err().code(), Code::Unavailable);

    switch.reconfigure(false)?;
    let write = client.unary(PUT, ending_with(Code::Internal)).await;
    let status = write.unwrap_err();
    let executed = mainstay::grpc::rejection(&status).map(mainstay::Rejection::executed);
    assert_eq!(executed, Some(Executed::Unknown));
    assert_eq!(status.code(), Code::Unknown);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn server_responds_to_a_switch_and_to_a_fault() -> Result<(), BoxError> {
    let faults = ChaosConfig::default().enabled(true).fail(Ratio::ONE);
    let (switch, chaos) = (Switch::new("a", false), ChaosLayer::new("a", faults)?);
    let stack = Stack::server("a").part(switch.clone()).part(chaos.handle());
    let stack = stack.around_handler((switch.layer(), chaos)).build()?;
    let app = Router::new().fallback(async || "").layer(stack);
    for (is_on, status) in [(false, 503), (true, 502)] {
        switch.reconfigure(is_on)?;
        let request = Request::new(axum::body::Body::empty());
        assert_eq!(app.clone().oneshot(request).await?.status(), status);
    }
    Ok(())
}
