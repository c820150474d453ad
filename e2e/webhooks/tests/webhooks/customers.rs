//! The customers' endpoints, on the loopback interface. They record each request.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Customers share these ports, because a port for each would need too many open files.
const PORTS: usize = 64;
/// The target of redirects. Each customer accepts all requests there.
pub(crate) const MOVED: &str = "/moved";

type Connection = BufReader<TcpStream>;

/// The behaviour of a customer until [`Customers::heal`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Habit {
    /// Responds with a 200 after this time.
    Accepts(Duration),
    /// Responds with this status, and with a `Location`.
    Responds(u16),
    /// Responds with a 429, and `Retry-After` with these seconds.
    Limits(u64),
    /// Responds with a 503, and `Retry-After` with a date that is up to 59 seconds ahead.
    LimitsByDate(u64),
    /// Sends nothing until the sender closes the connection.
    Hangs,
    /// Hangs, but accepts the event as soon as the customer heals.
    Holds,
    /// Sends a byte of a header each second.
    Trickles,
    Disconnects,
    EndlessHeader,
    /// Accepts the event with a 200, whose body never ends.
    EndlessBody,
}

impl Habit {
    pub(crate) const HEALTHY: Self = Self::Accepts(Duration::ZERO);
}

/// A request that a customer has received.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) customer: usize,
    /// The field `order` of the body. A request without a body has none.
    pub(crate) event: Option<usize>,
    /// The request line and the headers.
    pub(crate) head: String,
    pub(crate) at: Instant,
    /// The habit that has chosen the response.
    pub(crate) habit: Habit,
    /// True until the response has ended, or the sender has closed the connection.
    pub(crate) is_open: bool,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        header(&self.head, name)
    }

    pub(crate) fn is_accepted(&self) -> bool {
        matches!(
            self.habit,
            Habit::Accepts(_) | Habit::EndlessBody | Habit::Responds(200..300)
        )
    }
}

/// Customers, numbered from 0. Dropping this closes their ports.
pub(crate) struct Customers {
    addresses: Vec<SocketAddr>,
    state: Arc<State>,
    _listeners: JoinSet<()>,
}

struct State {
    habits: Vec<Habit>,
    is_healed: watch::Sender<bool>,
    requests: Mutex<Vec<Request>>,
}

impl Customers {
    pub(crate) fn start(habits: &[Habit]) -> Self {
        let state = Arc::new(State {
            habits: habits.to_vec(),
            is_healed: watch::Sender::new(false),
            requests: Mutex::default(),
        });
        let mut addresses = Vec::new();
        let mut listeners = JoinSet::new();
        for _ in 0..habits.len().min(PORTS) {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
            addresses.push(socket.local_addr().unwrap());
            listeners.spawn(accept(socket.listen(4096).unwrap(), Arc::clone(&state)));
        }
        Self {
            addresses,
            state,
            _listeners: listeners,
        }
    }

    pub(crate) fn habits(&self) -> &[Habit] {
        &self.state.habits
    }

    pub(crate) fn address(&self, customer: usize) -> SocketAddr {
        self.addresses[customer % PORTS]
    }

    pub(crate) fn url(&self, customer: usize) -> String {
        format!("http://{}/customers/{customer}", self.address(customer))
    }

    /// Makes all customers accept their further requests.
    pub(crate) fn heal(&self) {
        self.state.is_healed.send_replace(true);
    }

    /// Returns all requests, in the order of their arrival.
    pub(crate) fn requests(&self) -> MutexGuard<'_, Vec<Request>> {
        self.state.requests.lock().unwrap()
    }

    pub(crate) fn requests_of(&self, customer: usize) -> Vec<Request> {
        let requests = self.requests();
        let own = requests.iter().filter(|it| it.customer == customer);
        own.cloned().collect()
    }
}

async fn accept(listener: TcpListener, state: Arc<State>) {
    loop {
        let (stream, _) = listener.accept().await.expect("enough open files");
        tokio::spawn(serve(BufReader::new(stream), Arc::clone(&state)));
    }
}

/// Serves requests until the connection ends.
async fn serve(mut connection: Connection, state: Arc<State>) -> io::Result<()> {
    loop {
        let (head, body) = read_request(&mut connection).await?;
        let customer = number_after(&head, "/customers/").expect("a customer's URL");
        let is_healthy = *state.is_healed.borrow() || head.contains(MOVED);
        let mut habit = state.habits[customer];
        if is_healthy && !matches!(habit, Habit::Accepts(_)) {
            habit = Habit::HEALTHY;
        }
        let index = state.record(Request {
            customer,
            event: number_after(&body, r#""order":"#),
            head,
            at: Instant::now(),
            habit,
            is_open: true,
        });
        let mut result = respond(&mut connection, customer, habit, &state).await;
        if habit == Habit::Holds && result.is_ok() {
            state.requests.lock().unwrap()[index].habit = Habit::HEALTHY;
            result = respond(&mut connection, customer, Habit::HEALTHY, &state).await;
        }
        state.requests.lock().unwrap()[index].is_open = false;
        result?;
    }
}

impl State {
    /// Returns the index of the request.
    fn record(&self, request: Request) -> usize {
        let mut requests = self.requests.lock().unwrap();
        requests.push(request);
        requests.len() - 1
    }
}

/// Returns the head and the body.
async fn read_request(connection: &mut Connection) -> io::Result<(String, String)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = header(&head, "content-length").map_or(0, |it| it.parse().unwrap());
    let mut body = vec![0; length];
    connection.read_exact(&mut body).await?;
    Ok((head, String::from_utf8(body).unwrap()))
}

/// Returns an error if the connection has ended. `Holds` sends nothing, and returns `Ok` when the
/// customer heals.
async fn respond(
    connection: &mut Connection,
    customer: usize,
    habit: Habit,
    state: &State,
) -> io::Result<()> {
    let head = match habit {
        Habit::Accepts(time) => {
            sleep(time).await;
            "200 OK".to_owned()
        }
        Habit::Responds(status) => format!("{status} X\r\nlocation: /customers/{customer}{MOVED}"),
        Habit::Limits(seconds) => format!("429 X\r\nretry-after: {seconds}"),
        Habit::LimitsByDate(seconds) => {
            // The customer's clock is wrong, so only the difference of the dates has a meaning.
            let date = |second| format!("Sun, 06 Nov 1994 08:49:{second:02} GMT");
            format!(
                "503 X\r\ndate: {}\r\nretry-after: {}",
                date(0),
                date(seconds)
            )
        }
        Habit::Hangs => {
            connection.read_u8().await?;
            panic!("the sender has not waited for the response");
        }
        Habit::Holds => {
            let mut is_healed = state.is_healed.subscribe();
            return tokio::select! {
                _ = is_healed.wait_for(|is_healed| *is_healed) => Ok(()),
                _ = connection.read_u8() => Err(io::ErrorKind::UnexpectedEof.into()),
            };
        }
        Habit::Disconnects => return Err(io::ErrorKind::ConnectionAborted.into()),
        Habit::Trickles => return endless(connection, "x: ", 1, Duration::from_secs(1)).await,
        Habit::EndlessHeader => return endless(connection, "x: ", 65_536, Duration::ZERO).await,
        Habit::EndlessBody => return endless(connection, "\r\n", 16_384, Duration::ZERO).await,
    };
    let response = format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n");
    connection.write_all(response.as_bytes()).await
}

/// Sends the status 200 and `start`, and then chunks of `size` bytes until the connection ends.
async fn endless(
    connection: &mut Connection,
    start: &str,
    size: usize,
    pause: Duration,
) -> io::Result<()> {
    let start = format!("HTTP/1.1 200 OK\r\n{start}");
    connection.write_all(start.as_bytes()).await?;
    let chunk = vec![b'a'; size];
    loop {
        connection.write_all(&chunk).await?;
        sleep(pause).await;
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let value = |line: &'a str| line.strip_prefix(name)?.strip_prefix(": ");
    head.lines().find_map(value)
}

fn number_after(text: &str, label: &str) -> Option<usize> {
    let (_, rest) = text.split_once(label)?;
    let digits = rest.split(|it: char| !it.is_ascii_digit()).next()?;
    digits.parse().ok()
}
