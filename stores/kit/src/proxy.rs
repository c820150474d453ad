//! A proxy between a client and its server that delays, cuts and loses what it forwards.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// A TCP proxy on the loopback interface. Dropping it closes all connections.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    faults: Arc<Faults>,
    accepts: JoinHandle<()>,
}

#[derive(Debug)]
struct Faults {
    server: Mutex<SocketAddr>,
    delay_micros: AtomicU64,
    lost_percent: AtomicU32,
    /// Each change closes all connections.
    cuts: watch::Sender<u64>,
    /// Each change silences all connections.
    silences: watch::Sender<()>,
    is_frozen: watch::Sender<bool>,
}

impl Proxy {
    /// Starts a proxy for `server`.
    pub async fn new(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("a bound address");
        let faults = Arc::new(Faults {
            server: Mutex::new(server),
            delay_micros: AtomicU64::new(0),
            lost_percent: AtomicU32::new(0),
            cuts: watch::Sender::new(0),
            silences: watch::Sender::new(()),
            is_frozen: watch::Sender::new(false),
        });
        let shared = Arc::clone(&faults);
        let accepts = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = *shared.server.lock().expect("no panic");
                tokio::spawn(forward(client, server, Arc::clone(&shared)));
            }
        });
        Self {
            address,
            faults,
            accepts,
        }
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends new connections to another server, as a changed DNS name does.
    pub fn redirect(&self, server: SocketAddr) {
        *self.faults.server.lock().expect("no panic") = server;
    }

    /// Delays every reply.
    pub fn delay(&self, delay: Duration) {
        let micros = delay.as_micros().try_into().unwrap_or(u64::MAX);
        self.faults.delay_micros.store(micros, Relaxed);
    }

    /// Closes the connection instead of sending this share of the replies. The server has then
    /// executed the request, but the client does not get the result.
    pub fn lose_replies(&self, percent: u32) {
        self.faults.lost_percent.store(percent, Relaxed);
    }

    /// Closes all connections. New ones are accepted.
    pub fn cut(&self) {
        self.faults.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Leaves all connections open, but forwards nothing more on them, as a firewall may do with
    /// idle ones. New ones work.
    pub fn silence(&self) {
        self.faults.silences.send_replace(());
    }

    /// Holds back the data of all connections, also of new ones, until [`heal`](Self::heal).
    pub fn freeze(&self) {
        self.faults.is_frozen.send_replace(true);
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.faults.is_frozen.send_replace(false);
        self.delay(Duration::ZERO);
        self.lose_replies(0);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepts.abort();
        self.cut();
    }
}

async fn forward(client: TcpStream, server: SocketAddr, faults: Arc<Faults>) {
    let (mut cut, mut silence) = (faults.cuts.subscribe(), faults.silences.subscribe());
    let Ok(server) = TcpStream::connect(server).await else {
        return;
    };
    client.set_nodelay(true).ok();
    server.set_nodelay(true).ok();
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    tokio::select! {
        () = unless_frozen(requests(&mut from_client, &mut to_server), &faults) => {}
        () = unless_frozen(replies(&mut from_server, &mut to_client, &faults), &faults) => {}
        _ = silence.changed() => drop(cut.changed().await),
        _ = cut.changed() => {}
    }
}

/// Runs `work` to its end, but does not poll it while the proxy is frozen.
async fn unless_frozen(work: impl Future<Output = ()>, faults: &Faults) {
    let (mut work, mut is_frozen) = (pin!(work), faults.is_frozen.subscribe());
    loop {
        let is_running = !*is_frozen.borrow_and_update();
        tokio::select! {
            biased;
            _ = is_frozen.changed() => {}
            () = &mut work, if is_running => return,
        }
    }
}

async fn requests(from: &mut OwnedReadHalf, to: &mut OwnedWriteHalf) {
    tokio::io::copy(from, to).await.ok();
}

async fn replies(from: &mut OwnedReadHalf, to: &mut OwnedWriteHalf, faults: &Faults) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        if rand::random_range(0..100) < faults.lost_percent.load(Relaxed) {
            return;
        }
        let delay = faults.delay_micros.load(Relaxed);
        if delay > 0 {
            sleep(Duration::from_micros(delay)).await;
        }
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
