//! Sends a fixed list of calls through a stack, and records all that the two peers can see.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::future::pending;
use std::io;
use std::mem;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, LocalBoxFuture, join_all};
use futures::{FutureExt as _, stream};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, Full};
use mainstay::Deadline;
use test_support::SECOND;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;
use tower::{Service, ServiceExt as _};

pub(super) const READ: &str = "/shop.Stock/Count";
pub(super) const WRITE: &str = "/shop.Stock/Reserve";

/// Longer than every default time limit.
const PATIENCE: Duration = Duration::from_hours(1);

/// The request that a caller sends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Sent {
    Read,
    Write,
    KeyedWrite,
    /// Above the 64 KiB that an HTTP client records, and below the 4 MiB of a tonic client.
    LargeRead,
    ReadInDeadline,
    ReadWithContextHeaders,
    StalledUpload,
}

/// The reaction of the service inside the stack.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reply {
    Ok,
    Slow,
    Hang,
    StalledBody,
    Error,
    Unavailable,
    RateLimited,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Load {
    /// The second call can be a duplicate, or a hit in a cache.
    Twice,
    /// Enough consecutive calls to open a circuit.
    Many,
    /// One concurrent call more than a server's default bulkhead admits.
    Burst,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Case {
    sent: Sent,
    reply: Reply,
    load: Load,
}

impl Case {
    /// Returns each request with each reply, and a long outage.
    pub(super) fn all() -> Vec<Self> {
        let requests = [
            Sent::Read,
            Sent::Write,
            Sent::KeyedWrite,
            Sent::LargeRead,
            Sent::ReadInDeadline,
            Sent::ReadWithContextHeaders,
            Sent::StalledUpload,
        ];
        let replies = [
            Reply::Ok,
            Reply::Slow,
            Reply::Hang,
            Reply::StalledBody,
            Reply::Error,
            Reply::Unavailable,
            Reply::RateLimited,
        ];
        let mut cases = vec![Self {
            sent: Sent::Read,
            reply: Reply::Unavailable,
            load: Load::Many,
        }];
        for sent in requests {
            let load = Load::Twice;
            cases.extend(replies.map(|reply| Self { sent, reply, load }));
        }
        cases
    }

    pub(super) const BURST: Self = Self {
        sent: Sent::Read,
        reply: Reply::Slow,
        load: Load::Burst,
    };
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Protocol {
    Http,
    Grpc,
    /// A failure is an `Err`.
    Plain,
}

/// A request body of a stack.
pub(super) trait Upload {
    fn complete(bytes: Bytes) -> Self;
    fn stalled() -> Self;
}

impl Upload for axum::body::Body {
    fn complete(bytes: Bytes) -> Self {
        bytes.into()
    }

    fn stalled() -> Self {
        Self::from_stream(stream::pending::<Result<Bytes, Infallible>>())
    }
}

/// A body that is `Clone` cannot stall.
impl Upload for Full<Bytes> {
    fn complete(bytes: Bytes) -> Self {
        bytes.into()
    }

    fn stalled() -> Self {
        Self::default()
    }
}

fn request<B: Upload>(protocol: Protocol, sent: Sent) -> Request<B> {
    let is_write = matches!(sent, Sent::Write | Sent::KeyedWrite | Sent::StalledUpload);
    let is_post = is_write || protocol == Protocol::Grpc;
    let path = if is_write { WRITE } else { READ };
    let mut request = Request::builder()
        .method(if is_post { "POST" } else { "GET" })
        .uri(format!("http://stock.test{path}"));
    if protocol == Protocol::Grpc {
        request = request.header("content-type", "application/grpc");
    }
    let request = match sent {
        Sent::KeyedWrite => request.header("idempotency-key", "order-7"),
        Sent::ReadWithContextHeaders => request
            .header("grpc-timeout", "2S")
            .header("x-request-timeout-ms", "3000")
            .header("traceparent", format!("00-{TRACE_ID}-00f067aa0ba902b7-01")),
        _ => request,
    };
    let body = match sent {
        Sent::StalledUpload => B::stalled(),
        Sent::LargeRead => B::complete(vec![0; 100 << 10].into()),
        _ => B::complete(Bytes::from_static(b"\0\0\0\0\0")),
    };
    request.body(body).unwrap()
}

const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// Returns the headers in a fixed order, without their random parts.
fn describe(headers: &HeaderMap) -> String {
    let fields = headers.iter().map(|(name, value)| {
        let value = value.to_str().unwrap();
        let value = match name.as_str() {
            "traceparent" if value.contains(TRACE_ID) => "the caller's",
            "idempotency-key" if value.contains("order-7") => "the caller's",
            "traceparent" | "idempotency-key" => "generated",
            _ => value,
        };
        (name.as_str(), value)
    });
    format!("{:?}", fields.collect::<BTreeMap<_, _>>())
}

/// The service inside a stack: a client's transport, or a server's handler.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    protocol: Protocol,
    reply: Arc<Mutex<Reply>>,
    log: Arc<Mutex<Vec<String>>>,
}

impl Peer {
    fn record(&self, line: String) {
        self.log.lock().unwrap().push(line);
    }

    async fn respond(self) -> io::Result<Response<axum::body::Body>> {
        let reply = *self.reply.lock().unwrap();
        let mut body = axum::body::Body::empty();
        match reply {
            Reply::Slow => sleep(SECOND).await,
            Reply::Hang => pending().await,
            Reply::StalledBody => body = Upload::stalled(),
            Reply::Ok | Reply::Error | Reply::Unavailable | Reply::RateLimited => {}
        }
        let (status, code) = match reply {
            Reply::Error => (500, Code::Internal),
            Reply::Unavailable => (503, Code::Unavailable),
            Reply::RateLimited => (429, Code::ResourceExhausted),
            Reply::Ok | Reply::Slow | Reply::Hang | Reply::StalledBody => (200, Code::Ok),
        };
        let mut response = Response::builder().header("cache-control", "max-age=60");
        match self.protocol {
            Protocol::Plain if status != 200 => return Err(io::Error::other(status.to_string())),
            Protocol::Plain | Protocol::Http => response = response.status(status),
            Protocol::Grpc => {
                response = response.header("content-type", "application/grpc");
                if reply != Reply::StalledBody {
                    response = response.header("grpc-status", i32::from(code));
                }
            }
        }
        Ok(response.body(body).unwrap())
    }
}

impl<B: http_body::Body<Data: Send> + Send + 'static> Service<Request<B>> for Peer {
    type Response = Response<axum::body::Body>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        self.record(format!("request {}", describe(request.headers())));
        let peer = self.clone();
        Box::pin(async move {
            let is_complete = request.into_body().collect().await.is_ok();
            if !is_complete {
                return Err(io::Error::other("the upload broke off"));
            }
            peer.respond().await
        })
    }
}

/// A stack around a [`Peer`]. It returns the result of a call as text.
pub(super) struct Subject(Rc<dyn Fn(Protocol, Sent) -> LocalBoxFuture<'static, String>>);

impl Subject {
    pub(super) fn new<B, R, S>(service: S) -> Self
    where
        B: Upload + 'static,
        R: http_body::Body + 'static,
        S: Service<Request<B>, Response = Response<R>, Error: Display> + Clone + 'static,
    {
        Self(Rc::new(move |protocol, sent| {
            let call = service.clone().oneshot(request(protocol, sent));
            describe_result(call.boxed_local()).boxed_local()
        }))
    }

    async fn call(&self, protocol: Protocol, sent: Sent) -> String {
        let started = Instant::now();
        let call = timeout(PATIENCE, (self.0)(protocol, sent));
        let result = match sent {
            Sent::ReadInDeadline => Deadline::within(2 * SECOND).scope(call).await,
            _ => call.await,
        };
        format!("{result:?} after {:?}", started.elapsed())
    }
}

async fn describe_result<R: http_body::Body, E: Display>(
    call: LocalBoxFuture<'static, Result<Response<R>, E>>,
) -> String {
    let (head, body) = match call.await {
        Ok(response) => response.into_parts(),
        Err(error) => return error.to_string(),
    };
    let end = match body.collect().await {
        Ok(body) => body.trailers().map_or_default(describe),
        Err(_) => "with a broken body".to_owned(),
    };
    format!("{} {} {end}", head.status, describe(&head.headers))
}

/// A stack, and the peer inside it.
pub(super) struct Observer {
    peer: Peer,
    subject: Subject,
}

impl Observer {
    pub(super) fn new(protocol: Protocol, stack: fn(Peer) -> Subject) -> Self {
        let peer = Peer {
            protocol,
            reply: Arc::new(Mutex::new(Reply::Ok)),
            log: Arc::default(),
        };
        let subject = stack(peer.clone());
        Self { peer, subject }
    }

    /// Returns a line for each attempt of the case, and for each result.
    pub(super) async fn run(&self, case: Case) -> Vec<String> {
        *self.peer.reply.lock().unwrap() = case.reply;
        let (rounds, concurrent) = match case.load {
            Load::Twice => (2, 1),
            Load::Many => (30, 1),
            Load::Burst => (1, 1001),
        };
        for _ in 0..rounds {
            let calls = (0..concurrent).map(|_| self.subject.call(self.peer.protocol, case.sent));
            for result in join_all(calls).await {
                self.peer.record(result);
            }
        }
        // The stack forgets these failures before the next case.
        sleep(PATIENCE).await;
        mem::take(&mut self.peer.log.lock().unwrap())
    }
}
