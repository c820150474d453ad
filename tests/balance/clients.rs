//! Real clients, and servers on local ports.

use std::net::SocketAddr;

use axum::Router;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay::balance::{Balance, BalanceConfig, BalanceLayer, Dns, Endpoint};
use mainstay::grpc::IdempotentMethods;
use mainstay::http::{ByStatus, ReqwestService};
use mainstay::stack::{SendWith, Stack};
use test_support::refusing_address;
use tokio::net::TcpListener;
use tower::{BoxError, Layer, ServiceExt, service_fn};

/// Starts a server that returns the `Host` and the target of each request.
async fn echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let echo =
        async |uri: Uri, headers: HeaderMap| format!("{}{uri}", headers["host"].to_str().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(echo)).into_future());
    address
}

/// Returns a layer whose first tier refuses, and the response that the second tier gives.
async fn failover() -> (BalanceLayer<ByStatus>, String) {
    let (dead, live) = (refusing_address(), echo().await);
    let url = |address| Endpoint::url(format!("http://{address}/v2/")).unwrap();
    let layer = BalanceLayer::http(
        "stock",
        [url(dead), url(live).tier(1)],
        BalanceConfig::default(),
    );
    (layer.unwrap(), format!("{live}/v2/items?id=7"))
}

const URL: &str = "http://stock.test/items?id=7";

fn reqwest() -> reqwest::ClientBuilder {
    reqwest::Client::builder().no_proxy()
}

#[tokio::test]
async fn send_with_moves_a_refused_post_to_another_url() -> Result<(), BoxError> {
    let (layer, expected) = failover().await;
    let stack = Stack::client("stock").balance(layer.clone()).build()?;
    let request = reqwest().build()?.post(URL).body("order");
    assert_eq!(request.send_with(&stack).await?.text().await?, expected);
    assert_eq!(layer.handle().snapshot()[0].failures(), 1);
    Ok(())
}

#[tokio::test]
async fn middleware_moves_a_refused_post_to_another_url() -> Result<(), BoxError> {
    let (layer, expected) = failover().await;
    let stack = Stack::client("stock").balance(layer).build()?;
    let client = reqwest_middleware::ClientBuilder::new(reqwest().build()?);
    let request = client.with(stack).build().post(URL).body("order");
    assert_eq!(request.send().await?.text().await?, expected);
    Ok(())
}

#[tokio::test]
async fn hyper_moves_a_refused_post_to_another_url() -> Result<(), BoxError> {
    let (layer, expected) = failover().await;
    let hyper = Client::builder(TokioExecutor::new()).build_http();
    let client = Stack::client("stock")
        .balance(layer)
        .build()?
        .service(hyper);
    let request = Request::post("/items?id=7").body(Full::new(Bytes::from("order")))?;
    let body = client.oneshot(request).await?.into_body().collect().await;
    assert_eq!(body.unwrap().to_bytes(), expected);
    Ok(())
}

#[tokio::test]
async fn reqwest_keeps_the_name_with_a_client_for_each_address() -> Result<(), BoxError> {
    let (dead, live) = (refusing_address(), echo().await);
    let dns = Dns::new("stock.test:80", move |address| {
        let client = ReqwestService::new(reqwest().resolve("stock.test", address).build()?);
        Ok(Endpoint::url("http://stock.test")?
            .via(client)
            .tier((address == live).into()))
    });
    let dns = dns.resolver(move |_| std::future::ready(Ok(vec![dead, live])));
    let pool = Balance::http("stock", dns, BalanceConfig::default())?;
    let client = Stack::client("stock")
        .part(pool.handle())
        .build()?
        .service(pool);
    let response = client
        .oneshot(Request::get("/items").body(Bytes::new())?)
        .await?;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "stock.test/items"
    );
    Ok(())
}

#[tokio::test]
async fn resolver_of_the_system_finds_localhost() -> Result<(), BoxError> {
    let live = echo().await;
    let name = format!("localhost:{}", live.port());
    // `localhost` may also have an IPv6 address, at which this test has no server.
    let dns = Dns::new(name, move |address| match address {
        SocketAddr::V4(_) if address == live => Ok(Endpoint::url(format!("http://{address}"))?),
        _ => Err("not the server of this test".into()),
    });
    let layer = BalanceLayer::http("stock", dns, BalanceConfig::default())?;
    let stack = Stack::client("stock").balance(layer).build()?;
    let response = reqwest().build()?.get(URL).send_with(&stack).await?;
    assert_eq!(response.text().await?, format!("{live}/items?id=7"));
    Ok(())
}

/// Starts a server that ends each gRPC call with this status.
async fn grpc(status: u8) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let respond = move |_| async move {
        let head = Response::builder().header("content-type", "application/grpc");
        head.header("grpc-status", status.to_string())
            .body(String::new())
    };
    tokio::spawn(async move {
        let stream = TokioIo::new(listener.accept().await.unwrap().0);
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        server
            .serve_connection(stream, hyper::service::service_fn(respond))
            .await
    });
    address
}

#[tokio::test]
async fn tonic_moves_a_call_past_dead_and_unavailable_servers() -> Result<(), BoxError> {
    let dead = refusing_address();
    let addresses = [dead, grpc(14).await, grpc(0).await];
    let endpoints = (0..).zip(addresses).map(|(tier, address)| {
        let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"));
        Endpoint::new(address.to_string(), channel.unwrap().connect_lazy()).tier(tier)
    });
    let pool = Balance::grpc("stock", endpoints, BalanceConfig::default())?;
    let stack = Stack::tonic_client("stock", IdempotentMethods::new(["/shop.Stock/Get"])?);
    let client = stack.part(pool.handle()).build()?.service(pool.clone());
    let request = Request::post("/shop.Stock/Get").body(tonic::body::Body::empty())?;
    assert_eq!(
        client.oneshot(request).await.unwrap().headers()["grpc-status"],
        "0"
    );
    let all = pool.handle().snapshot().into_iter();
    assert_eq!(all.map(|it| it.failures()).collect::<Vec<_>>(), [1, 1, 0]);
    Ok(())
}

/// Returns the URL that the inner service gets.
async fn sent_to(layer: &BalanceLayer<ByStatus>, uri: &str) -> String {
    let inner = service_fn(async |request: Request<()>| {
        Ok::<_, BoxError>(Response::new(request.uri().to_string()))
    });
    let request = Request::get(uri).body(()).unwrap();
    layer
        .layer(inner)
        .oneshot(request)
        .await
        .unwrap()
        .into_body()
}

#[tokio::test]
async fn request_gets_the_host_and_the_prefix_of_its_endpoint() -> Result<(), BoxError> {
    let longest = format!("/{}", "a".repeat(65_532));
    for (base, uri, expected) in [
        (
            "https://a.test",
            "http://stock:1/b?c=d",
            "https://a.test/b?c=d",
        ),
        ("http://a.test:81/", "http://stock", "http://a.test:81/"),
        ("http://a.test", "http://stock?c", "http://a.test/?c"),
        ("http://a.test/v2", "http://stock?c", "http://a.test/v2/?c"),
        ("http://a.test/v2/", "/b", "http://a.test/v2/b"),
        (
            "http://a.test",
            "http://stock//b.test/",
            "http://a.test//b.test/",
        ),
        (
            "http://a.test/v2",
            "/../admin?..",
            "http://a.test/v2/admin?..",
        ),
        (
            "http://a.test/v2",
            "/b/./%2E%2e/.%2e/c",
            "http://a.test/v2/c",
        ),
        ("http://a.test/v2", "/..\\..%2f..;b/c", "http://a.test/v2/c"),
        ("http://a.test/v2", "/b//../../../..", "http://a.test/v2/"),
        (
            "http://a.test/v2",
            "/b..c%2F%2e//d",
            "http://a.test/v2/b..c%2F%2e//d",
        ),
        ("http://a.test/v2", &longest, "/"),
    ] {
        let layer = BalanceLayer::http("stock", [Endpoint::url(base)?], BalanceConfig::default())?;
        assert_eq!(sent_to(&layer, uri).await, expected);
    }
    Ok(())
}

#[tokio::test]
async fn layer_maps_keys_to_the_same_endpoints_as_a_pool() -> Result<(), BoxError> {
    let url = |number| Endpoint::url(format!("http://e{number}")).unwrap();
    let layer = BalanceLayer::http("stock", [url(0)], BalanceConfig::default())?;
    let layer = layer.by_key(|head| head.uri.query().map(str::to_owned));
    layer.replace((1..10).map(url))?;
    for (key, owner) in [9, 7, 3, 8].into_iter().enumerate() {
        let sent = sent_to(&layer, &format!("/?{key}")).await;
        assert_eq!(sent, format!("http://e{owner}/?{key}"));
    }
    Ok(())
}
