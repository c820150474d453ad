//! Stacks as a middleware of reqwest-middleware.

use std::assert_matches;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Extensions;
use mainstay::stack::{Outage, PerKeyLayer, Stack};
use mainstay::{Attempt, Deadline, Executed, Kind, Rejection};
use reqwest::multipart::Form;
use reqwest::{Request, Response};
use reqwest_middleware::{ClientBuilder, ClientWithMiddleware, Error, Middleware, Next};

use crate::mock::{Act, Mock, client, opens_at_once, refusing, stack};

type Sent<'a> = BoxFuture<'a, Result<Response, Error>>;

/// An extension that collects the body of each attempt, as a middleware below the stack sees it.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<Vec<Vec<u8>>>>);

impl Seen {
    fn bodies(&self) -> Vec<Vec<u8>> {
        self.0.lock().unwrap().clone()
    }
}

fn below<'a>(request: Request, extensions: &'a mut Extensions, next: Next<'a>) -> Sent<'a> {
    if let Some(Seen(seen)) = extensions.get() {
        let body = request.body().map(|body| body.as_bytes().unwrap().to_vec());
        seen.lock().unwrap().push(body.unwrap_or_default());
    }
    extensions.insert(Attempt::current().unwrap().number());
    next.run(request, extensions)
}

fn with(stack: impl Middleware) -> ClientWithMiddleware {
    ClientBuilder::new(client()).with(stack).with(below).build()
}

fn kind(error: &Error) -> Option<Kind> {
    match error {
        Error::Middleware(error) => error.downcast_ref().map(Rejection::kind),
        Error::Reqwest(_) => None,
    }
}

#[tokio::test]
async fn later_middleware_sees_each_attempt_with_its_extensions() {
    let (mock, seen) = (Mock::failing_once().await, Seen::default());
    let client = with(stack().build().unwrap());
    let post = client.post(&mock.url).header("idempotency-key", "7");
    let mut extensions = Extensions::new();
    extensions.insert(seen.clone());
    let request = post.body("order").build().unwrap();
    let response = client.execute_with_extensions(request, &mut extensions);
    assert_eq!(response.await.unwrap().url().as_str(), mock.url);
    assert_eq!(seen.bodies(), [b"order", b"order"]);
    assert_eq!(mock.bodies(), ["order", "order"]);
    assert_eq!(
        extensions.get(),
        Some(&2_u32),
        "written by the last attempt"
    );
}

#[tokio::test]
async fn post_is_retried_only_if_it_was_never_sent() {
    let (down, seen) = (refusing(), Seen::default());
    let client = with(stack().build().unwrap());
    let post = client.post(&down).body("order");
    let result = post.with_extension(seen.clone()).send().await;
    assert!(result.outage().is_some());
    assert!(result.unwrap_err().is_connect());
    assert_eq!(seen.bodies().len(), 3);

    for status in [303, 307] {
        let mock = Mock::start([Act::Redirect(status, down.clone())]).await;
        let result = client.post(&mock.url).body("order").send().await;
        assert!(result.unwrap_err().is_connect());
        assert_eq!(mock.bodies(), ["order"]);
    }
}

#[tokio::test]
async fn errors_of_client_and_middleware_are_unchanged() {
    fn fails<'a>(_: Request, _: &'a mut Extensions, _: Next<'a>) -> Sent<'a> {
        Box::pin(async { Err(Error::middleware(io::Error::other("no token"))) })
    }
    let (stack, seen) = (stack().build().unwrap(), Seen::default());
    let wrong = with(stack.clone()).get("ftp://127.0.0.1/");
    let wrong = wrong.with_extension(seen.clone()).send().await;
    assert_eq!(wrong.outage(), None);
    assert!(wrong.unwrap_err().is_builder());
    assert_eq!(seen.bodies().len(), 1);

    let client = ClientBuilder::new(client()).with(stack).with(fails).build();
    let error = client.get(refusing()).send().await.unwrap_err();
    assert_matches!(error, Error::Middleware(error) if error.is::<io::Error>());
}

#[tokio::test]
async fn deadline_in_the_extensions_ends_the_call() {
    let mock = Mock::start([Act::Hang]).await;
    let get = with(stack().build().unwrap()).get(&mock.url);
    let soon = Deadline::within(Duration::from_millis(20));
    let error = get.with_extension(soon).send().await.unwrap_err();
    assert_eq!(kind(&error), Some(Kind::DeadlineExceeded));
}

#[tokio::test]
async fn dead_host_opens_only_its_own_circuit() {
    let (down, up) = (refusing(), Mock::start([]).await);
    let make = |host| {
        Stack::client(host)
            .retry(1)
            .breaker(opens_at_once())
            .build()
    };
    let client = with(PerKeyLayer::per_host("hosts", make).unwrap());
    let mut open = None;
    for _ in 0..100 {
        let result = client.get(&down).send().await;
        if kind(result.as_ref().unwrap_err()) == Some(Kind::CircuitOpen) {
            open = result.outage();
        }
        client.get(&up.url).send().await.unwrap();
    }
    assert_eq!(open, Some(Executed::No));
}

#[tokio::test]
async fn multipart_is_sent_again_with_the_same_key() {
    let mock = Mock::failing_once().await;
    let form = Form::new().text("name", "scan");
    let post = client().post(&mock.url).multipart(form).build().unwrap();
    let client = with(stack().idempotency_keys().build().unwrap());
    assert_eq!(client.execute(post).await.unwrap().status(), 200);
    let (keys, bodies) = (mock.headers("idempotency-key"), mock.bodies());
    assert!(!keys[0].is_empty() && keys[0] == keys[1], "{keys:?}");
    assert!(!bodies[0].is_empty() && bodies[0] == bodies[1]);
}

#[tokio::test]
async fn second_stack_does_not_deny_an_attempt_that_has_run() {
    let mock = Mock::failing_once().await;
    let hour = Duration::from_hours(1);
    let breaker = opens_at_once().open_base(hour).open_max(hour);
    let circuit = Stack::client("host").without_retry().breaker(breaker);
    let client = ClientBuilder::new(client())
        .with(stack().without_breaker().build().unwrap())
        .with(circuit.build().unwrap())
        .build();
    // The first payment opens the circuit, which rejects its retries and the second payment.
    for (key, executed) in [("first", Executed::Unknown), ("second", Executed::No)] {
        let post = client.post(&mock.url).header("idempotency-key", key);
        let result = post.body("9 EUR").send().await;
        assert_eq!(result.outage(), Some(executed), "{key}");
        assert_eq!(kind(&result.unwrap_err()), Some(Kind::CircuitOpen));
    }
    assert_eq!(mock.headers("idempotency-key"), ["first"]);
}
