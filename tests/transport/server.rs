//! Local servers with different faults. They run in threads, so that a test can pause its own
//! runtime.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use test_support::refusing_address;

/// Calls `each` with every connection, in a separate thread.
pub(crate) fn serve(each: impl Fn(TcpStream) + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let each = Arc::new(each);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (each, stream) = (Arc::clone(&each), stream.unwrap());
            stream.set_nodelay(true).unwrap();
            thread::spawn(move || each(stream));
        }
    });
    url
}

/// Returns the URL of a port that refuses connections.
pub(crate) fn refusing() -> String {
    format!("http://{}/", refusing_address())
}

/// Blocks until the client's socket has what a server has sent. Only Linux delivers it before the
/// server's system call returns.
#[expect(clippy::disallowed_methods, reason = "the client's tasks must not run")]
pub(crate) fn wait_for_delivery() {
    if !cfg!(target_os = "linux") {
        thread::sleep(Duration::from_millis(200));
    }
}

/// Reads the headers of an HTTP/1 request. Returns `false` at the end of the connection.
pub(crate) fn read_head(stream: &mut TcpStream) -> bool {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        match stream.read(&mut byte) {
            Ok(1) => head.push(byte[0]),
            _ => return false,
        }
    }
    true
}

/// Sends a response without a body. Ignores errors, because the client may have disconnected.
pub(crate) fn respond(stream: &mut TcpStream, head: &str) {
    let _ = write!(stream, "HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n");
}

/// Reads the client's requests without responding.
pub(crate) fn ignore(mut stream: TcpStream) {
    let mut bytes = [0; 1024];
    while stream.read(&mut bytes).is_ok_and(|length| length > 0) {}
}

/// Responds to every request, and closes its first connection on request.
pub(crate) struct ClosingServer {
    pub(crate) url: String,
    close: Sender<()>,
    closed: Receiver<()>,
}

impl ClosingServer {
    pub(crate) fn serve(is_http2: bool) -> Self {
        let (close, closing) = mpsc::channel();
        let (has_closed, closed) = mpsc::channel();
        let first = Mutex::new(Some((closing, has_closed)));
        let url = serve(move |mut stream| {
            if let Some((closing, has_closed)) = first.lock().unwrap().take() {
                let stream = stream.try_clone().unwrap();
                thread::spawn(move || {
                    closing.recv().unwrap();
                    stream.shutdown(Shutdown::Both).unwrap();
                    has_closed.send(()).unwrap();
                });
            }
            if is_http2 {
                // An error means that the connection has ended.
                let _ = serve_http2_connection(&mut stream, || Action::Respond);
            }
            while !is_http2 && read_head(&mut stream) {
                respond(&mut stream, "200 OK");
            }
        });
        Self { url, close, closed }
    }

    /// Closes the connection. Returns when the runtime has noticed this, but the client's task has
    /// not. The next request therefore goes to the closed connection.
    pub(crate) async fn close_before_the_next_request(&self) {
        for _ in 0..10 {
            tokio::task::yield_now().await; // the client returns the connection to its pool
        }
        self.close.send(()).unwrap();
        self.closed.recv().unwrap();
        wait_for_delivery();
        tokio::task::yield_now().await;
    }
}

/// The reaction of an HTTP/2 server to a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    /// Responds with HTTP status 200 and gRPC status `OK`.
    Respond,
    /// Resets the stream with this code.
    Reset(u32),
    /// Sends a `GOAWAY` with this code, which names an earlier stream as the last one.
    GoAway(u32),
    Ignore,
}

pub(crate) const NO_ERROR: u32 = 0;
pub(crate) const INTERNAL_ERROR: u32 = 2;
pub(crate) const REFUSED_STREAM: u32 = 7;
pub(crate) const ENHANCE_YOUR_CALM: u32 = 11;

/// Applies `actions` to the first requests in order, and responds to all others.
pub(crate) fn serve_http2<const N: usize>(actions: [Action; N]) -> String {
    let requests = AtomicUsize::new(0);
    serve(move |mut stream| {
        let next = || {
            let number = requests.fetch_add(1, Ordering::Relaxed);
            actions.get(number).copied().unwrap_or(Action::Respond)
        };
        // An error means that the connection has ended.
        let _ = serve_http2_connection(&mut stream, next);
    })
}

/// Implements the part of HTTP/2 that is needed to apply the actions of `next`.
pub(crate) fn serve_http2_connection(
    stream: &mut TcpStream,
    mut next: impl FnMut() -> Action,
) -> std::io::Result<()> {
    const SETTINGS: u8 = 4;
    stream.read_exact(&mut [0; 24])?;
    stream.write_all(&frame(SETTINGS, 0, 0, &[]))?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head)?;
        let [a, b, c, kind, flags, id @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        stream.read_exact(&mut payload)?;
        let id = u32::from_be_bytes(id);
        match kind {
            1 => match next() {
                Action::Respond => stream.write_all(&frame(1, 5, id, RESPONSE))?,
                Action::Reset(code) => stream.write_all(&frame(3, 0, id, &code.to_be_bytes()))?,
                Action::GoAway(code) => {
                    let last = [(id - 1).to_be_bytes(), code.to_be_bytes()].concat();
                    stream.write_all(&frame(7, 0, 0, &last))?;
                }
                Action::Ignore => {}
            },
            SETTINGS if flags == 0 => stream.write_all(&frame(SETTINGS, 1, 0, &[]))?,
            _ => {}
        }
    }
}

/// `:status: 200` from HPACK's static table, and `grpc-status: 0` as literal text.
const RESPONSE: &[u8] = b"\x88\x00\x0bgrpc-status\x010";

pub(crate) fn frame(kind: u8, flags: u8, id: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let head = [&length[1..], &[kind, flags], &id.to_be_bytes()].concat();
    [&head, payload].concat()
}
