//! A proxy between a client and its server that delays, holds, cuts and loses what it forwards.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use socket2::{SockFilter, SockRef};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::held::{HeldConnection, HeldRequests};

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
    silences: watch::Sender<Silence>,
    is_frozen: watch::Sender<bool>,
    hold: Mutex<Option<Hold>>,
}

/// The fate of the packets that a client sends on a silent connection.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Silence {
    Acknowledged,
    Dropped,
}

/// The order to hold a connection at one of the next requests.
#[derive(Debug)]
struct Hold {
    /// The number of requests that still pass.
    passed: usize,
    connection: oneshot::Sender<HeldConnection>,
}

impl Faults {
    /// Counts a request, and returns the order if this request is to be held.
    fn take_hold(&self) -> Option<Hold> {
        let mut hold = self.hold.lock().expect("no panic");
        match &mut *hold {
            Some(Hold {
                passed: passed @ 1..,
                ..
            }) => {
                *passed -= 1;
                None
            }
            _ => hold.take(),
        }
    }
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
            silences: watch::Sender::new(Silence::Acknowledged),
            is_frozen: watch::Sender::new(false),
            hold: Mutex::default(),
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
        self.faults.silences.send_replace(Silence::Acknowledged);
    }

    /// Like [`silence`](Self::silence), but the client's kernel gets no acknowledgement either, as
    /// if the host had vanished.
    pub fn vanish(&self) {
        self.faults.silences.send_replace(Silence::Dropped);
    }

    /// Holds back the data of all connections, also of new ones, until [`heal`](Self::heal).
    pub fn freeze(&self) {
        self.faults.is_frozen.send_replace(true);
    }

    /// Runs `call`, lets `passed` requests through, and holds the connection of the next one. It
    /// then drops `call` and closes the client's side, as if the client had given up. Other
    /// connections work.
    ///
    /// Returns `None` if `call` ends first, because it has no further request.
    pub async fn hold(&self, passed: usize, call: impl Future) -> Option<HeldRequests> {
        let (connection, held) = oneshot::channel();
        *self.faults.hold.lock().expect("no panic") = Some(Hold { passed, connection });
        let held = async {
            let mut held = held.await.expect("the proxy runs");
            held.read_rest().await;
            held
        };
        let held = tokio::select! {
            held = held => Some(held.requests),
            _ = call => None,
        };
        *self.faults.hold.lock().expect("no panic") = None;
        held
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

async fn forward(mut client: TcpStream, server: SocketAddr, faults: Arc<Faults>) {
    let (mut cut, mut silence) = (faults.cuts.subscribe(), faults.silences.subscribe());
    let Ok(mut server) = TcpStream::connect(server).await else {
        return;
    };
    client.set_nodelay(true).ok();
    server.set_nodelay(true).ok();
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let held = tokio::select! {
        held = unless_frozen(requests(from_client, to_server, &faults), &faults) => held,
        () = unless_frozen(replies(from_server, to_client, &faults), &faults) => None,
        _ = silence.changed() => {
            if *silence.borrow() == Silence::Dropped {
                drop_all_packets(&client);
            }
            cut.changed().await.ok();
            None
        }
        _ = cut.changed() => None,
    };
    if let Some((hold, bytes)) = held {
        let requests = HeldRequests { bytes, server };
        _ = hold.connection.send(HeldConnection { client, requests });
    }
}

fn drop_all_packets(socket: &TcpStream) {
    // One BPF instruction: keep zero bytes of the packet.
    const RETURN: u16 = 0x06;
    let filter = [SockFilter::new(RETURN, 0, 0, 0)];
    let attached = SockRef::from(socket).attach_filter(&filter);
    attached.expect("a socket takes a filter");
}

/// Runs `work` to its end, but does not poll it while the proxy is frozen.
async fn unless_frozen<T>(work: impl Future<Output = T>, faults: &Faults) -> T {
    let (mut work, mut is_frozen) = (pin!(work), faults.is_frozen.subscribe());
    loop {
        let is_running = !*is_frozen.borrow_and_update();
        tokio::select! {
            biased;
            _ = is_frozen.changed() => {}
            output = &mut work, if is_running => return output,
        }
    }
}

/// Forwards requests until the connection ends, or until one is to be held. Returns that request.
async fn requests(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    faults: &Faults,
) -> Option<(Hold, Vec<u8>)> {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        if let Some(hold) = faults.take_hold() {
            return Some((hold, buffer[..length].to_vec()));
        }
        to.write_all(&buffer[..length]).await.ok()?;
    }
    None
}

async fn replies(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, faults: &Faults) {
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
