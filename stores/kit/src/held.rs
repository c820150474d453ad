//! Requests that a [`Proxy`](crate::Proxy) holds, and delivers after their client has given up.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// A client has written its whole request if it sends nothing for this time.
const CLIENT_QUIET: Duration = Duration::from_millis(50);
/// A server has executed the held requests if it sends nothing for this time.
const SERVER_QUIET: Duration = Duration::from_millis(300);

/// A connection that no longer forwards anything.
#[derive(Debug)]
pub(crate) struct HeldConnection {
    pub(crate) client: TcpStream,
    pub(crate) requests: HeldRequests,
}

impl HeldConnection {
    /// Reads the rest of the request. It may have several parts, such as the frames of HTTP/2.
    pub(crate) async fn read_rest(&mut self) {
        read_until_quiet(&mut self.client, &mut self.requests.bytes, CLIENT_QUIET).await;
    }
}

/// Requests that are still on their way, on a connection that only the server keeps open.
#[derive(Debug)]
pub struct HeldRequests {
    pub(crate) bytes: Vec<u8>,
    pub(crate) server: TcpStream,
}

impl HeldRequests {
    /// Sends the requests, waits until the server has executed them, and closes the connection.
    pub async fn deliver(mut self) {
        let mut replies = Vec::new();
        // The server may have closed the connection, as PostgreSQL does for an idle transaction.
        self.server.write_all(&self.bytes).await.ok();
        // An HTTP/2 server cancels its running requests when the connection closes.
        read_until_quiet(&mut self.server, &mut replies, SERVER_QUIET).await;
        // The other servers first execute all that they have received, however slow the machine is.
        self.server.shutdown().await.ok();
        self.server.read_to_end(&mut replies).await.ok();
    }
}

async fn read_until_quiet(from: &mut TcpStream, bytes: &mut Vec<u8>, quiet: Duration) {
    while let Ok(Ok(1..)) = timeout(quiet, from.read_buf(bytes)).await {}
}
