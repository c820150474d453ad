//! The network between a client and a server that is far away.

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::free_port;

/// The latency that a healthy [`Route`] adds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Distance {
    /// The delay of each reply. Replies do not wait for each other.
    pub round_trip: Duration,
    /// The delay of a new connection, as for TLS and a password.
    pub login: Duration,
}

/// The state of a [`Route`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weather {
    /// Only the healthy latency is added.
    Clear,
    /// Each reply is later by this time.
    Slow(Duration),
    /// All connections become silent for ever, also new ones. None is closed.
    BlackHole,
    /// New connections are refused.
    Refusing,
}

/// A TCP proxy with latency, which counts the connections and packets of its clients.
#[derive(Debug)]
pub struct Route {
    address: SocketAddr,
    shared: Arc<Shared>,
    _accepts: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    server: Mutex<SocketAddr>,
    distance: Distance,
    weather: watch::Sender<Weather>,
    counters: Arc<Counters>,
}

#[derive(Debug, Default)]
struct Counters {
    requests: AtomicU64,
    logins: AtomicU64,
    logging_in: AtomicUsize,
    most_logging_in: AtomicUsize,
}

impl Route {
    /// Starts a route to `server`.
    pub async fn new(server: SocketAddr, distance: Distance) -> Self {
        Self::start(server, distance, Arc::default()).await
    }

    /// Starts a route to another server of a cluster. It shares the latency and the counters of
    /// this route, but has its own faults.
    pub async fn sibling(&self, server: SocketAddr) -> Self {
        let counters = Arc::clone(&self.shared.counters);
        Self::start(server, self.shared.distance, counters).await
    }

    async fn start(server: SocketAddr, distance: Distance, counters: Arc<Counters>) -> Self {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let listener = TcpListener::bind(address).await.expect("a free port");
        let shared = Arc::new(Shared {
            server: Mutex::new(server),
            distance,
            weather: watch::Sender::new(Weather::Clear),
            counters,
        });
        let mut accepts = JoinSet::new();
        accepts.spawn(accept(listener, Arc::clone(&shared)));
        Self {
            address,
            shared,
            _accepts: accepts,
        }
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends new connections to another server, as a changed DNS name does.
    pub fn redirect(&self, server: SocketAddr) {
        *self.shared.server.lock().expect("no panic") = server;
    }

    /// Begins or ends a fault.
    pub fn set(&self, weather: Weather) {
        self.shared.weather.send_replace(weather);
    }

    /// Returns the number of new connections and of packets with data that clients have sent.
    pub fn requests(&self) -> u64 {
        self.shared.counters.requests.load(Relaxed) + self.logins()
    }

    /// Returns the number of connections that clients have opened.
    pub fn logins(&self) -> u64 {
        self.shared.counters.logins.load(Relaxed)
    }

    /// Returns the most connections that have waited for their first reply at one time.
    pub fn most_logins_at_once(&self) -> usize {
        self.shared.counters.most_logging_in.load(Relaxed)
    }
}

/// A connection that has had no reply yet.
struct Login(Arc<Counters>);

impl Login {
    fn begin(counters: &Arc<Counters>) -> Self {
        counters.logins.fetch_add(1, Relaxed);
        counters.logging_in.fetch_add(1, Relaxed);
        Self(Arc::clone(counters))
    }

    /// Counts the running connection attempts. A client may replace a connection before the route
    /// has seen its end, so this waits for a moment.
    async fn count(counters: &Counters) {
        sleep(Duration::from_millis(20)).await;
        let under_way = counters.logging_in.load(Relaxed);
        counters.most_logging_in.fetch_max(under_way, Relaxed);
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        self.0.logging_in.fetch_sub(1, Relaxed);
    }
}

async fn accept(mut listener: TcpListener, shared: Arc<Shared>) {
    let address = listener.local_addr().expect("a bound address");
    let mut weather = shared.weather.subscribe();
    let mut connections = JoinSet::new();
    loop {
        let refusing = async { drop(weather.wait_for(|now| *now == Weather::Refusing).await) };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted.ok(),
            () = refusing => None,
        };
        if let Some((client, _)) = accepted {
            connections.spawn(serve(client, Arc::clone(&shared)));
        } else {
            drop(listener);
            drop(weather.wait_for(|now| *now != Weather::Refusing).await);
            listener = TcpListener::bind(address).await.expect("a reserved port");
        }
    }
}

async fn serve(client: TcpStream, shared: Arc<Shared>) {
    client.set_nodelay(true).ok();
    let (mut from_client, mut to_client) = client.into_split();
    let mut login = Some(Login::begin(&shared.counters));
    let (sender, requests) = mpsc::unbounded_channel();
    let mut weather = shared.weather.subscribe();
    // Kept until the end, so that a black hole closes nothing.
    let mut server = None;
    let mut is_silent = false;
    let forwarding = async {
        let swallowed = async { drop(weather.wait_for(|now| *now == Weather::BlackHole).await) };
        tokio::select! {
            biased;
            () = swallowed => is_silent = true,
            () = forward(&shared, &mut server, requests, &mut to_client, &mut login) => return,
        }
        pending::<()>().await;
    };
    let reading = async {
        while let Some(request) = read(&mut from_client).await {
            shared.counters.requests.fetch_add(1, Relaxed);
            sender.send(request).ok();
        }
    };
    let counting = async {
        Login::count(&shared.counters).await;
        pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = forwarding => {}
        () = reading => {}
        () = counting => {}
    }
    drop(login);
    if is_silent {
        pending::<()>().await;
    }
}

/// Connects to the server, and forwards data in both directions until one side ends.
async fn forward(
    shared: &Shared,
    server: &mut Option<(OwnedReadHalf, OwnedWriteHalf)>,
    mut requests: mpsc::UnboundedReceiver<Vec<u8>>,
    to_client: &mut OwnedWriteHalf,
    login: &mut Option<Login>,
) {
    let address = *shared.server.lock().expect("no panic");
    let Ok(connected) = TcpStream::connect(address).await else {
        return;
    };
    connected.set_nodelay(true).ok();
    let (from_server, to_server) = server.insert(connected.into_split());
    sleep(shared.distance.login).await;

    let sending = async {
        while let Some(request) = requests.recv().await {
            to_server.write_all(&request).await.ok();
        }
    };
    let (sender, mut replies) = mpsc::unbounded_channel();
    let receiving = async move {
        while let Some(reply) = read(from_server).await {
            sender.send((Instant::now() + shared.delay(), reply)).ok();
        }
        drop(sender);
        pending::<()>().await;
    };
    let replying = async {
        while let Some((due, reply)) = replies.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            *login = None;
            to_client.write_all(&reply).await.ok();
        }
    };
    tokio::select! {
        () = sending => {}
        () = receiving => {}
        () = replying => {}
    }
}

impl Shared {
    fn delay(&self) -> Duration {
        match *self.weather.borrow() {
            Weather::Slow(more) => self.distance.round_trip + more,
            Weather::Clear | Weather::BlackHole | Weather::Refusing => self.distance.round_trip,
        }
    }
}

async fn read(from: &mut OwnedReadHalf) -> Option<Vec<u8>> {
    let mut data = Vec::with_capacity(16 * 1024);
    let length = from.read_buf(&mut data).await.ok()?;
    (length > 0).then_some(data)
}
