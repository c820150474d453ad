//! A server and a client on one thread, whose costs are measured apart.
//!
//! Each has a runtime of its own. They take turns: the client sends its requests, the server
//! responds to all of them, the client reads the responses. While one has its turn, nothing else
//! runs on the thread.

use std::net::Ipv4Addr;
use std::time::Duration;

use axum::Router;
use axum::serve::ListenerExt;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustix::time::{ClockId, clock_gettime};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::sleep;

use crate::clients::{Call, Transport};
use crate::recorders;
use crate::tables::{Load, Side, Subject};

/// Number of requests in flight, each on its own connection. gRPC has one for all.
pub const CALLS: u32 = 32;

/// Runs a turn and returns its cost.
pub type Meter = fn(turn: &mut dyn FnMut()) -> f64;

/// Measures the processor time of this thread, in microseconds.
pub fn time(turn: &mut dyn FnMut()) -> f64 {
    let now = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
    };
    let started = now();
    turn();
    now() - started
}

/// Counts allocations.
pub fn allocations(turn: &mut dyn FnMut()) -> f64 {
    crate::alloc::measure(turn).1.count as f64
}

/// Runs a turn that a profiler collects, by the name of this function.
#[inline(never)]
pub fn profiled(turn: &mut dyn FnMut()) -> f64 {
    turn();
    // Without this, the compiler would jump to the turn, and a profiler would not see the call.
    std::hint::black_box(0.0)
}

/// Runs a turn without measuring it.
pub fn unmeasured(turn: &mut dyn FnMut()) -> f64 {
    turn();
    0.0
}

pub struct Runtimes {
    server: Runtime,
    client: Runtime,
}

/// The sockets of one subject.
pub struct Lane {
    call: Call,
    address: String,
    needs_metrics_0_24: bool,
}

impl Lane {
    fn requests(&self, load: &Load) -> Vec<Request<Bytes>> {
        let uri = format!("http://{}{}", self.address, load.path);
        let request = Request::builder().method(load.method).uri(uri);
        let request = request.body(Bytes::from_static(load.body));
        let request = request.expect("it is valid");
        let with_headers = |_| {
            let mut request = request.clone();
            *request.headers_mut() = headers(load);
            request
        };
        (0..CALLS).map(with_headers).collect()
    }
}

impl Runtimes {
    pub fn new() -> Self {
        let runtime = || Builder::new_current_thread().enable_all().build();
        let runtimes = Self {
            server: runtime().expect("a runtime starts"),
            client: runtime().expect("a runtime starts"),
        };
        runtimes.server.spawn(tick());
        runtimes.client.spawn(tick());
        runtimes
    }

    /// Starts the server of a subject, and connects its client.
    pub fn open(&self, subject: &Subject) -> Lane {
        let listener = self
            .server
            .block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        let listener = listener.expect("a port is free");
        let address = listener.local_addr().expect("it is bound").to_string();
        // As in tonic's server. Otherwise a frame of HTTP/2 may wait for an acknowledgement.
        let listener = listener.tap_io(|socket| socket.set_nodelay(true).expect("it is open"));
        let app: Router = subject.server.clone();
        self.server
            .spawn(async { axum::serve(listener, app).await.expect("it serves") });
        let _entered = self.client.enter();
        let client = Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .build_http();
        Lane {
            call: (subject.client)(Transport::new(client)),
            address,
            needs_metrics_0_24: subject.name.ends_with("tower-resilience"),
        }
    }

    /// Sends a request on each connection. Returns the mean cost of a request for one side.
    pub fn batch(&self, lane: &Lane, load: &Load, side: Side, meter: Meter) -> f64 {
        let (server, client): (Meter, Meter) = match side {
            Side::Server => (meter, unmeasured),
            Side::Client => (unmeasured, meter),
        };
        let _recorder = lane.needs_metrics_0_24.then(recorders::enter_0_24);
        // Before the measurement, because it is the work of the caller.
        let mut requests = lane.requests(load);
        let mut calls: Vec<JoinHandle<()>> = Vec::with_capacity(CALLS as usize);
        let mut cost = client(&mut || {
            let _entered = self.client.enter();
            calls.extend(requests.drain(..).map(&lane.call));
        });
        while !calls.iter().all(JoinHandle::is_finished) {
            cost += client(&mut || take_turn(&self.client));
            cost += server(&mut || take_turn(&self.server));
        }
        for call in calls {
            self.client.block_on(call).expect("the response is right");
        }
        cost / f64::from(CALLS)
    }

    /// Sends a request on each connection. Returns the bytes that a call holds before its response.
    pub fn bytes_in_flight(&self, lane: &Lane, load: &Load) -> i64 {
        let (calls, allocated) = crate::alloc::measure(|| {
            let entered = self.client.enter();
            let requests = lane.requests(load);
            let calls: Vec<_> = requests.iter().cloned().map(&lane.call).collect();
            drop(entered);
            take_turn(&self.client);
            calls
        });
        while !calls.iter().all(JoinHandle::is_finished) {
            take_turn(&self.server);
            take_turn(&self.client);
        }
        allocated.held / i64::from(CALLS)
    }

    /// Sends nothing for this time.
    pub fn rest(&self, time: Duration) {
        self.client.block_on(async { sleep(time).await });
    }
}

/// The token, the cookie and the id are made for each request. The other values are constants.
fn headers(load: &Load) -> HeaderMap {
    let header = |(at, &(name, value)): (usize, &(&'static str, &'static str))| {
        let value = match at {
            4 | 6 | 7 => HeaderValue::from_str(value).expect("it is valid"),
            _ => HeaderValue::from_static(value),
        };
        (HeaderName::from_static(name), value)
    };
    load.headers.iter().enumerate().map(header).collect()
}

/// Keeps an early timer, as calls in flight do in a busy service. Without one, tokio wakes its
/// driver for each timer that starts, which costs a system call.
async fn tick() {
    loop {
        sleep(Duration::from_millis(100)).await;
    }
}

/// Runs the tasks that are ready, looks for new data, and runs those that have some.
fn take_turn(runtime: &Runtime) {
    runtime.block_on(async {
        yield_now().await;
        yield_now().await;
    });
}
