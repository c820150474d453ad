//! The replicas of a service, and their faults. All times are in seconds.

use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use http_body::Frame;
use http_body_util::StreamBody;
use tokio::sync::Semaphore;
use tower::service_fn;
use tower::util::BoxCloneSyncService;

use crate::rng::SplitMix;
use crate::wait;

pub(crate) type Request = http::Request<String>;
pub(crate) type Response = http::Response<StreamBody<Frames>>;
pub(crate) type Replica = BoxCloneSyncService<Request, Response, io::Error>;
type Frames = BoxStream<'static, io::Result<Frame<Bytes>>>;

pub(crate) const CHECK_PATH: &str = "/ready";
pub(crate) const WATCH_PATH: &str = "/watch";

/// The time between two messages of a watch.
const WATCH_INTERVAL: f64 = 10.0;
/// The time that a failure or a check takes.
const QUICK: f64 = 0.002;

/// A healthy replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    /// The mean duration of a call.
    pub(crate) takes: f64,
    /// The calls that it works on at once.
    pub(crate) workers: u32,
    /// True if further calls wait. Otherwise they get a 503.
    pub(crate) has_queue: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trouble {
    /// Calls and checks find no connection.
    Refuses,
    /// Calls and checks never get a response.
    Hangs,
    /// Calls get this status, with this `Retry-After`.
    Responds(u16, Option<u32>),
    /// Calls get a 502 after this time.
    FailsAfter(f64),
    /// Calls take this many times longer.
    Slow(f64),
    /// This share of the calls fails.
    Flaky(f64),
    /// This share of the calls hangs.
    Drops(f64),
    /// Only the next calls fail, this many of them.
    FailsNext(u32),
    /// Calls work. Checks get this status, or else hang.
    WrongCheck(Option<u16>),
}

/// Trouble for the replicas whose bits are set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(crate) trouble: Trouble,
    pub(crate) replicas: u64,
    pub(crate) lasts: f64,
}

/// The state that all replicas share.
#[derive(Clone)]
pub(crate) struct Service {
    shape: Shape,
    state: Arc<Mutex<State>>,
}

struct State {
    fault: Option<Fault>,
    rng: SplitMix,
}

impl Service {
    pub(crate) fn new(shape: Shape, run_seed: u64) -> Self {
        let state = State {
            fault: None,
            rng: SplitMix::of([run_seed, 0, 1]),
        };
        let state = Arc::new(Mutex::new(state));
        Self { shape, state }
    }

    /// Restarts the random sequence, so that two services get the same random values from now on.
    pub(crate) fn reseed(&self, run_seed: u64) {
        self.state.lock().unwrap().rng = SplitMix::of([run_seed, 0, 2]);
    }

    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        self.state.lock().unwrap().fault = fault;
    }

    pub(crate) fn replica(&self, number: u32) -> Replica {
        let service = self.clone();
        let workers = Arc::new(Semaphore::new(self.shape.workers as usize));
        Replica::new(service_fn(move |request: Request| {
            let (service, workers) = (service.clone(), Arc::clone(&workers));
            async move {
                match request.uri().path() {
                    CHECK_PATH => service.check(number).await,
                    WATCH_PATH => service.watch(number).await,
                    _ => service.call(number, &workers).await,
                }
            }
        }))
    }

    fn trouble(&self, replica: u32) -> Option<Trouble> {
        let fault = self.state.lock().unwrap().fault?;
        (fault.replicas >> replica & 1 == 1).then_some(fault.trouble)
    }

    /// Returns the trouble of one call, and its duration if it has none.
    fn sample_call(&self, replica: u32) -> (Option<Trouble>, f64) {
        let trouble = self.trouble(replica);
        let state = &mut *self.state.lock().unwrap();
        let takes = self.shape.takes * state.rng.uniform(0.5, 1.5);
        let roll = state.rng.uniform(0.0, 1.0);
        let fails = Some(Trouble::Responds(500, None));
        let trouble = match (trouble, &mut state.fault) {
            (Some(Trouble::Flaky(share)), _) if roll < share => fails,
            (Some(Trouble::Drops(share)), _) if roll < share => Some(Trouble::Hangs),
            (Some(Trouble::FailsNext(left @ 1..)), Some(fault)) => {
                fault.trouble = Trouble::FailsNext(left - 1);
                fails
            }
            _ => trouble,
        };
        (trouble, takes)
    }

    async fn call(&self, replica: u32, workers: &Semaphore) -> io::Result<Response> {
        let (trouble, mut takes) = self.sample_call(replica);
        match trouble {
            Some(Trouble::Refuses) => return refuse().await,
            Some(Trouble::Hangs) => return std::future::pending().await,
            Some(Trouble::Responds(status, wait)) => return respond_quickly(status, wait).await,
            Some(Trouble::FailsAfter(time)) => {
                wait(time).await;
                return respond_quickly(502, None).await;
            }
            Some(Trouble::Slow(factor)) => takes *= factor,
            _ => {}
        }
        if !self.shape.has_queue && workers.available_permits() == 0 {
            return respond_quickly(503, None).await;
        }
        let _worker = workers.acquire().await;
        wait(takes).await;
        Ok(response(stream::empty().boxed()))
    }

    async fn check(&self, replica: u32) -> io::Result<Response> {
        match self.trouble(replica) {
            Some(Trouble::Refuses) => refuse().await,
            Some(Trouble::Hangs | Trouble::WrongCheck(None)) => std::future::pending().await,
            Some(Trouble::WrongCheck(Some(status))) => respond_quickly(status, None).await,
            _ => respond_quickly(200, None).await,
        }
    }

    /// Responds with an idle stream, which ends if the replica is in trouble.
    async fn watch(self, replica: u32) -> io::Result<Response> {
        let is_well = move || matches!(self.trouble(replica), None | Some(Trouble::WrongCheck(_)));
        if !is_well() {
            return refuse().await;
        }
        let ticks = stream::repeat(WATCH_INTERVAL).then(wait);
        let ticks = ticks.take_while(move |()| std::future::ready(is_well()));
        let messages = ticks.map(|()| Ok(Frame::data(Bytes::from_static(b"."))));
        Ok(response(messages.boxed()))
    }
}

fn response(frames: Frames) -> Response {
    Response::new(StreamBody::new(frames))
}

async fn refuse() -> io::Result<Response> {
    wait(QUICK).await;
    Err(io::ErrorKind::ConnectionRefused.into())
}

async fn respond_quickly(status: u16, retry_after: Option<u32>) -> io::Result<Response> {
    wait(QUICK).await;
    let mut response = response(stream::empty().boxed());
    *response.status_mut() = status.try_into().unwrap();
    if let Some(seconds) = retry_after {
        response.headers_mut().insert("retry-after", seconds.into());
    }
    Ok(response)
}
