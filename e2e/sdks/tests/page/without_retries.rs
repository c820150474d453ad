//! The recipe for an SDK that has no retries.

use std::sync::mpsc;

use http::{Request, Response};
use mainstay_sdks::sdk::{Body, Client, Error, Transport};
use mainstay_sdks::without_retries::shop;
use tokio::time::Instant;
use tower::service_fn;

fn order(method: &str) -> Request<Body> {
    let body = Body::from(b"order".to_vec());
    Request::builder().method(method).body(body).unwrap()
}

#[tokio::test(start_paused = true)]
async fn get_is_retried_with_its_body_and_post_is_not() {
    let (sender, bodies) = mpsc::channel();
    let transport = Transport::new(service_fn(move |request: Request<Body>| {
        let sender = sender.clone();
        async move {
            let body = request.into_body().collect_bytes().await.unwrap();
            sender.send(body).unwrap();
            Ok(Response::builder().status(504).body(Body::empty()).unwrap())
        }
    }));
    let default = Client::new(transport.clone());
    let recipe = shop(transport).unwrap();
    for (client, method, attempts) in [
        (&default, "GET", 1),
        (&recipe, "GET", 3),
        (&recipe, "POST", 1),
    ] {
        assert_eq!(client.send(order(method)).await.unwrap(), 504);
        assert_eq!(Vec::from_iter(bodies.try_iter()), vec!["order"; attempts]);
    }
}

#[tokio::test(start_paused = true)]
async fn error_of_the_sdk_is_unchanged() {
    let transport = Transport::new(service_fn(async |_| Err(Error::Connection)));
    let result = shop(transport).unwrap().send(order("POST")).await;
    assert!(matches!(result, Err(Error::Connection)));
}

#[tokio::test(start_paused = true)]
async fn timeout_becomes_an_error_of_the_sdk() {
    let start = Instant::now();
    let transport = Transport::new(service_fn(|_| std::future::pending()));
    let result = shop(transport).unwrap().send(order("POST")).await;
    assert!(matches!(result, Err(Error::Other(_))));
    assert_eq!(start.elapsed().as_secs(), 30);
}
