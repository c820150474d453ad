//! Services that take time, and checks of the log.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use http::{Request, Response};
use mainstay::{Kind, Name, StackError as _};
use test_support::{Body, Events, SECOND, full};
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, Service, ServiceExt as _, service_fn};
use tracing::Level;

/// Returns a new name. Layers of one name share a limit on their lines, also across tests.
pub(crate) fn name() -> Name {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("layer-{}", NEXT.fetch_add(1, Ordering::Relaxed)).into()
}

/// Returns the lines at the levels info and warn.
pub(crate) fn lines(events: &Events) -> Vec<String> {
    let shown = events
        .lines()
        .into_iter()
        .filter(|line| line.level <= Level::INFO);
    shown.map(|line| line.fields).collect()
}

/// Asserts that a line has this text and its layer's name, and that no line has a secret.
#[track_caller]
pub(crate) fn assert_logged(events: &Events, text: &str) {
    let lines = lines(events);
    let is_found = lines
        .iter()
        .any(|line| line.contains(text) && line.contains("name=layer-"));
    assert!(is_found, "no line has {text:?}: {lines:#?}");
    assert!(!lines.concat().contains("secret"), "{lines:#?}");
}

pub(crate) type Work = BoxCloneSyncService<Request<String>, Response<Body>, BoxError>;
pub(crate) type Web = BoxCloneSyncService<Request<String>, Response<Body>, io::Error>;

/// Returns a service that responds after 10 s.
pub(crate) fn work() -> Work {
    Work::new(web(10 * SECOND, 200, &[]).map_err(BoxError::from))
}

/// Returns a transport that responds with this status and these headers.
pub(crate) fn web(takes: Duration, status: u16, headers: &'static [(&str, &str)]) -> Web {
    Web::new(service_fn(move |_| async move {
        sleep(takes).await;
        let mut response = Response::builder().status(status);
        for (name, value) in headers {
            response = response.header(*name, *value);
        }
        Ok(response.body(full("a secret row")).unwrap())
    }))
}

pub(crate) fn request(method: &str, headers: &[(&str, &str)]) -> Request<String> {
    let mut request = Request::builder()
        .method(method)
        .uri("http://shop/secret?token=secret");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(String::new()).unwrap()
}

pub(crate) fn get() -> Request<String> {
    request("GET", &[])
}

/// Sends the requests at once, and returns the kind of the last rejection.
pub(crate) async fn send<S, R>(service: S, requests: impl IntoIterator<Item = R>) -> Option<Kind>
where
    S: Service<R, Error = BoxError> + Clone,
{
    let calls = requests
        .into_iter()
        .map(|request| service.clone().oneshot(request));
    let mut results = join_all(calls).await.into_iter().rev();
    results.find_map(|result| Some(result.err()?.rejection()?.kind()))
}

/// Sends this number of calls at once through a layer around [`work`].
pub(crate) async fn burst<L>(layer: L, calls: usize) -> Option<Kind>
where
    L: Layer<Work, Service: Service<Request<String>, Error = BoxError> + Clone>,
{
    send(layer.layer(work()), vec![get(); calls]).await
}
