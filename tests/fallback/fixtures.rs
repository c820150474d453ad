//! A service that follows a script, and clients around it.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;
use http_body_util::BodyExt as _;
use mainstay::chaos::ChaosConfig;
use mainstay::fallback::{self, FromFn};
use mainstay::stack::{Part, Registry, Stack, StackHandle};
use mainstay::switch::Switch;
use mainstay::{Degraded, Error, Executed, Kind, Rejection};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Service, ServiceExt as _};

pub(crate) type Client = BoxCloneSyncService<Request<String>, Response<String>, Error<io::Error>>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Act {
    Status(u16),
    /// Responds with 200 after a second.
    Slow,
    Refuses,
    Resets,
    Hangs,
}

/// Plays its acts in turn, and then repeats the last one. A response has the request's body.
#[derive(Clone)]
pub(crate) struct Script(Arc<Mutex<(VecDeque<Act>, usize)>>);

impl Script {
    pub(crate) fn new(acts: impl IntoIterator<Item = Act>) -> Self {
        Self(Arc::new(Mutex::new((acts.into_iter().collect(), 0))))
    }

    pub(crate) fn requests(&self) -> usize {
        self.0.lock().unwrap().1
    }
}

impl Service<Request<String>> for Script {
    type Response = Response<String>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Response<String>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<String>) -> Self::Future {
        let (acts, requests) = &mut *self.0.lock().unwrap();
        *requests += 1;
        let act = acts[0];
        acts.drain(..usize::from(acts.len() > 1));
        Box::pin(async move {
            let status = match act {
                Act::Status(status) => status,
                Act::Slow => {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    200
                }
                Act::Refuses => return Err(io::ErrorKind::ConnectionRefused.into()),
                Act::Resets => return Err(io::ErrorKind::ConnectionReset.into()),
                Act::Hangs => std::future::pending().await,
            };
            let head = Response::builder().status(status);
            let head = head.header("cache-control", "max-age=60");
            Ok(head.body(request.into_body()).unwrap())
        })
    }
}

/// Hides the type of a service, and reads its bodies.
pub(crate) fn boxed<S, B>(service: S) -> Client
where
    S: Service<Request<String>, Response = Response<B>, Error = Error<io::Error>>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
    B: Body<Data = Bytes, Error: Debug> + Send + 'static,
{
    Client::new(service.and_then(async |response: Response<B>| {
        let (head, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        Ok(Response::from_parts(head, text(&body)))
    }))
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns a fallback that may respond to writes too, unlike a fixed value.
pub(crate) fn spare() -> FromFn<Response<&'static str>> {
    fallback::from_fn(|_| Some(Response::new("spare")))
}

/// A client with a fallback, a switch and a chaos layer, whose requests name their user in
/// `x-user`.
pub(crate) struct Shop {
    pub(crate) client: Client,
    pub(crate) service: Script,
    pub(crate) switch: Switch,
    pub(crate) stack: StackHandle,
    pub(crate) registry: Registry,
}

impl Shop {
    pub(crate) fn new(acts: impl IntoIterator<Item = Act>) -> Self {
        let (service, switch) = (Script::new(acts), Switch::new("shop", true));
        let (chaos, registry) = (crate::chaos::layer(ChaosConfig::default()), Registry::new());
        // The setters are in the opposite order of the layers.
        let stack = Stack::client("shop")
            .chaos(chaos)
            .deadline(Duration::from_secs(100))
            .around_call(tower::layer::util::Identity::new())
            .switch(switch.layer().by_header("x-user".parse().unwrap()))
            .fallback(spare())
            .registry(&registry);
        let stack = stack.build().unwrap();
        Self {
            client: boxed(stack.service(service.clone())),
            stack: stack.handle().clone(),
            service,
            switch,
            registry,
        }
    }

    pub(crate) fn part(&self, kind: &str) -> &Part {
        let mut parts = self.stack.parts().iter();
        parts.find(|part| part.kind() == kind).unwrap()
    }

    /// Returns the reason for the fallback, or `None` if the caller got another result.
    pub(crate) async fn cause(&self, request: Request<String>) -> Option<Degraded> {
        let response = self.client.clone().oneshot(request).await.ok()?;
        let cause = response.extensions().get::<Degraded>().cloned();
        assert_eq!(cause.is_some(), response.body() == "spare");
        cause
    }
}

pub(crate) fn kind(cause: Option<Degraded>) -> Option<Kind> {
    cause?.rejection().map(Rejection::kind)
}

pub(crate) fn rejected(kind: Kind, executed: Executed) -> BoxError {
    Rejection::new(kind, executed, "inner".into()).into()
}

pub(crate) fn request(method: &str) -> Request<String> {
    let head = Request::builder().method(method).uri("http://shop.test/");
    head.body(if method == "GET" { "" } else { "order" }.to_owned())
        .unwrap()
}

pub(crate) fn get() -> Request<String> {
    request("GET")
}

pub(crate) fn with(
    mut request: Request<String>,
    name: &'static str,
    value: &str,
) -> Request<String> {
    request.headers_mut().insert(name, value.parse().unwrap());
    request
}

/// A service with a readiness that is pending or fails.
#[derive(Clone)]
pub(crate) enum Unready {
    Pending,
    Fails,
}

impl Service<()> for Unready {
    type Response = u32;
    type Error = BoxError;
    type Future = std::future::Ready<Result<u32, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        match self {
            Self::Pending => Poll::Pending,
            Self::Fails => Poll::Ready(Err("not ready".into())),
        }
    }

    fn call(&mut self, (): ()) -> Self::Future {
        panic!("called without being ready")
    }
}
