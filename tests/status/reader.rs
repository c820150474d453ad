//! Reads the page without a socket, and sends calls to stacks.

use std::convert::Infallible;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use http::{Request, Response};
use mainstay::stack::Registry;
use mainstay::status::Health;
use serde_json::Value;
use tokio::time::sleep;
use tower::{Service, ServiceExt};

pub(crate) struct Reader(Router);

impl Reader {
    pub(crate) fn new(registry: &Registry) -> Self {
        Self::of(&Health::new(registry))
    }

    pub(crate) fn of(health: &Health) -> Self {
        Self(health.router())
    }

    pub(crate) async fn get(&self, path: &str) -> Response<Body> {
        let request = Request::get(path).body(Body::empty()).unwrap();
        self.0.clone().oneshot(request).await.unwrap()
    }

    pub(crate) async fn text(&self, path: &str) -> String {
        let body = to_bytes(self.get(path).await.into_body(), usize::MAX).await;
        String::from_utf8(body.unwrap().into()).unwrap()
    }

    pub(crate) async fn json(&self) -> Value {
        serde_json::from_str(&self.text("/state.json").await).unwrap()
    }

    /// Returns the stats of the first stack.
    pub(crate) async fn recent(&self) -> Value {
        self.json().await["stacks"][0]["recent"].take()
    }

    /// Returns the words of the page from one mark to the next, without tags and times of day.
    pub(crate) async fn words(&self, from: &str, to: &str) -> String {
        let page = self.text("/").await;
        let part = page.split_once(from).map_or("", |(_, part)| part);
        let part = part.split(to).next().unwrap();
        let without = |text: &str, start: &str, end: &str| -> String {
            let sections = text.split(start);
            let rest =
                sections.map(|section| section.split_once(end).map_or(section, |(_, rest)| rest));
            rest.collect()
        };
        without(&without(part, "<", ">"), " (since ", " UTC)")
    }

    /// Returns the list of problems. No problem may take the instance out of service.
    pub(crate) async fn problems(&self) -> String {
        assert_eq!(self.get("/health/ready").await.status(), 200);
        self.words(r#"<ul class="problems">"#, "<p>").await
    }
}

/// Responds after the milliseconds and with the status that the path names: `/20/500`.
pub(crate) async fn respond<B>(request: Request<B>) -> Result<Response<Body>, Infallible> {
    let (millis, status) = request.uri().path()[1..].split_once('/').unwrap();
    let (millis, status) = (millis.parse().unwrap(), status.parse().unwrap());
    drop(request);
    sleep(Duration::from_millis(millis)).await;
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    Ok(response)
}

/// Sends ten calls a second, and does not wait for their results.
pub(crate) async fn send<S>(service: &S, uri: &str, seconds: u32)
where
    S: Service<Request<String>, Future: Send> + Clone + Send + 'static,
{
    for _ in 0..10 * seconds {
        let request = Request::get(uri).body(String::new()).unwrap();
        let call = service.clone().oneshot(request);
        tokio::spawn(async { drop(call.await) });
        sleep(Duration::from_millis(100)).await;
    }
}
