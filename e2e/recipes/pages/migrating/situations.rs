//! The situations in which a port must behave like the old code.
//!
//! An outage lasts for a number of runs instead of a time, so that jitter cannot change a result.

use std::error::Error;
use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, iter};

use futures::{StreamExt as _, stream};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt as _, service_fn};

use crate::ms;

/// Longer than the default timeouts of a stack.
const SLOW: Duration = ms(35_000);
const LATENCY: Duration = ms(20);

/// These situations apply to every port. The others need HTTP.
pub(super) const COMMON: [Situation; 7] = [
    Situation::SlowCall,
    Situation::Burst(100),
    Situation::ShortOutage,
    Situation::LongOutage,
    Situation::PermanentErrors,
    Situation::LostReplies,
    Situation::RateLimited,
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Situation {
    SlowCall,
    /// This many calls start at once, and the first run of each fails.
    Burst(u32),
    ShortOutage,
    /// Long enough to use up a retry budget and to open a circuit.
    LongOutage,
    PermanentErrors,
    /// The work is done, but the connection closes: always for one call, and once for the next.
    LostReplies,
    /// A 429 without `Retry-After`.
    RateLimited,
    /// A 429 that asks for a wait of this many seconds.
    RetryAfter(u32),
    SlowBody,
    /// The first response is not HTTP.
    Malformed,
}

/// The request is the number of the call.
pub(super) type Inner = BoxCloneSyncService<u32, u32, io::Error>;

impl Situation {
    /// Returns the expected runs of each call. They show that the situation took place.
    pub(super) fn runs_with_three_retries(self) -> Vec<u32> {
        match self {
            Self::SlowCall | Self::SlowBody => vec![1],
            Self::Burst(calls) => vec![2; calls as usize],
            Self::ShortOutage => vec![3, 1, 1],
            Self::LongOutage => [[4; 25], [1; 25]].concat(),
            Self::PermanentErrors => vec![1; 50],
            Self::LostReplies => vec![4, 2],
            Self::RateLimited | Self::RetryAfter(_) | Self::Malformed => vec![2],
        }
    }

    /// Makes the calls through the service that `wrap` puts around the dependency.
    pub(super) async fn through<S>(self, wrap: impl FnOnce(Inner) -> S) -> Report
    where
        S: Service<u32, Response = u32, Error: Display> + Clone,
    {
        let dependency = Dependency::new(self);
        let shared = dependency.clone();
        let service = wrap(Inner::new(service_fn(move |call| {
            shared.clone().function(call)
        })));
        let call = async |call| match service.clone().oneshot(call).await {
            Ok(reply) => reply.to_string(),
            Err(error) => error.to_string(),
        };
        dependency.report(call).await
    }

    /// Makes the calls to a local server. `send` gets the URL and the body.
    ///
    /// A paused clock jumps to the next timer while a socket waits. So the elapsed time is exact
    /// only if calls run one after another, and the client has no timeout.
    pub(super) async fn over_http(
        self,
        send: impl AsyncFn(&str, String) -> reqwest::Result<reqwest::Response>,
    ) -> Report {
        let dependency = Dependency::new(self);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = tokio::spawn(dependency.clone().serve(listener));
        let status = async |call| {
            let response = send(&url, format!("{call}\n")).await?;
            let status = response.status().as_u16();
            response.bytes().await.map(|_| status.to_string())
        };
        let call = async |call| {
            status(call)
                .await
                .unwrap_or_else(|error| root_cause(&error))
        };
        let report = dependency.report(call).await;
        server.abort();
        report
    }
}

pub(super) struct Report {
    situation: Situation,
    /// The reply or the error of each call.
    results: Vec<String>,
    /// The number of times that each call reached the dependency.
    pub(super) runs: Vec<u32>,
    pub(super) elapsed: Duration,
}

impl Report {
    #[track_caller]
    pub(super) fn assert_same_work(&self, before: &Self) {
        assert_eq!(self.runs, before.runs, "{:?}", self.situation);
        assert_eq!(self.results, before.results, "{:?}", self.situation);
    }

    /// Returns the result and the runs.
    pub(super) fn only_call(&self) -> (&str, u32) {
        assert_eq!(self.runs.len(), 1);
        (&self.results[0], self.runs[0])
    }
}

enum Reply {
    Status(u16),
    Lost,
    Malformed,
}

#[derive(Clone)]
struct Dependency {
    situation: Situation,
    runs: Arc<Mutex<Vec<u32>>>,
}

impl Dependency {
    fn new(situation: Situation) -> Self {
        let calls = situation.runs_with_three_retries().len();
        Self {
            situation,
            runs: Arc::new(Mutex::new(vec![0; calls])),
        }
    }

    async fn report(&self, call: impl AsyncFn(u32) -> String) -> Report {
        let calls = self.runs.lock().unwrap().len();
        let at_once = match self.situation {
            Situation::Burst(_) => calls,
            _ => 1,
        };
        let began = Instant::now();
        let results = stream::iter(0..).take(calls).map(|number| call(number));
        let results = results.buffered(at_once).collect().await;
        Report {
            situation: self.situation,
            results,
            runs: self.runs.lock().unwrap().clone(),
            elapsed: began.elapsed(),
        }
    }

    /// Counts a run, and chooses its reply.
    fn begin(&self, call: u32) -> Reply {
        let mut runs = self.runs.lock().unwrap();
        runs[call as usize] += 1;
        let is_first = runs[call as usize] == 1;
        match self.situation {
            Situation::Burst(_) if is_first => Reply::Status(502),
            Situation::ShortOutage if runs.iter().sum::<u32>() <= 2 => Reply::Status(503),
            Situation::LongOutage if call < 25 => Reply::Status(503),
            Situation::PermanentErrors if call < 25 => Reply::Status(404),
            Situation::LostReplies if call == 0 || is_first => Reply::Lost,
            Situation::RateLimited | Situation::RetryAfter(_) if is_first => Reply::Status(429),
            Situation::Malformed if is_first => Reply::Malformed,
            _ => Reply::Status(200),
        }
    }

    async fn run(&self, call: u32) -> Reply {
        let reply = self.begin(call);
        let is_slow = matches!(self.situation, Situation::SlowCall);
        sleep(if is_slow { SLOW } else { LATENCY }).await;
        reply
    }

    async fn function(self, call: u32) -> io::Result<u32> {
        match self.run(call).await {
            Reply::Status(200) => Ok(200),
            Reply::Status(404) => Err(io::ErrorKind::NotFound.into()),
            Reply::Status(status) => Err(io::Error::other(format!("status {status}"))),
            Reply::Lost => Err(io::ErrorKind::ConnectionReset.into()),
            Reply::Malformed => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    async fn serve(self, listener: TcpListener) {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            tokio::spawn(self.clone().respond(socket));
        }
    }

    /// Closes each connection, because an idle connection would start a timer in the client's pool.
    async fn respond(self, mut socket: TcpStream) -> io::Result<()> {
        let mut lines = BufReader::new(&mut socket).lines();
        while lines
            .next_line()
            .await?
            .is_some_and(|line| !line.is_empty())
        {}
        let body = lines
            .next_line()
            .await?
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        let status = match self.run(body.parse().unwrap()).await {
            Reply::Status(status) => status,
            Reply::Lost => return Ok(()),
            Reply::Malformed => return socket.write_all(b"nonsense\r\n\r\n").await,
        };
        let wait = match (self.situation, status) {
            (Situation::RetryAfter(seconds), 429) => format!("retry-after: {seconds}\r\n"),
            _ => String::new(),
        };
        let head = format!("HTTP/1.1 {status} \r\n{wait}connection: close\r\n\r\n");
        socket.write_all(head.as_bytes()).await?;
        if matches!(self.situation, Situation::SlowBody) {
            // Short sleeps let the client read the headers before the clock has moved far.
            for _ in 0..1000 {
                sleep(SLOW / 1000).await;
            }
        }
        socket.write_all(b"done").await
    }
}

/// Leaves out the outer errors, which contain the server's random port.
fn root_cause(error: &dyn Error) -> String {
    let chain = iter::successors(Some(error), |&error| error.source());
    chain.last().unwrap().to_string()
}
