//! A proxy that does not parse HTTP. It recognises a new exchange by the direction of the bytes:
//! data from the client after data from the server.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::counters::Counters;
use super::faults::{Fault, Faults};

/// How long a stalled connection stays open if the client does not close it.
const STALL_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn start(
    server: SocketAddr,
    faults: Faults,
    counters: Counters,
) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        let mut number = 0;
        loop {
            let Ok((client, _)) = listener.accept().await else {
                counters.wrong("the proxy failed to accept a connection", &"");
                sleep(Duration::from_millis(10)).await;
                continue;
            };
            number += 1;
            let exchange = Exchange::new(number, faults, counters.clone());
            tokio::spawn(handle(client, server, exchange));
        }
    });
    Ok(address)
}

/// The state of the current exchange on a connection.
struct Exchange {
    connection: u64,
    number: u64,
    fault: Fault,
    bytes: [u8; 8],
    /// True after the first bytes of the response.
    has_response: bool,
    faults: Faults,
    counters: Counters,
}

/// The next step of a connection.
enum Next {
    Continue,
    Close,
    Reset,
    /// The proxy sends nothing more, and waits for the client to close the connection.
    Stall,
}

impl Exchange {
    fn new(connection: u64, faults: Faults, counters: Counters) -> Self {
        Self {
            connection,
            number: 0,
            fault: Fault::None,
            bytes: [0; 8],
            has_response: true,
            faults,
            counters,
        }
    }

    fn begin(&mut self) {
        self.number += 1;
        self.has_response = false;
        (self.fault, self.bytes) = self.faults.draw(self.connection, self.number);
        if let Some(label) = self.fault.label() {
            self.counters.fault(label, self.fault.is_cut());
        }
    }

    /// Forwards data of the client.
    async fn forward_request(
        &mut self,
        request: &[u8],
        server: &mut TcpStream,
    ) -> io::Result<Next> {
        if request.is_empty() {
            return Ok(Next::Close);
        }
        if self.has_response {
            self.begin();
        }
        match self.fault {
            Fault::ResetBefore => return Ok(Next::Reset),
            Fault::SlowRequest(time) => sleep(time).await,
            _ => {}
        }
        server.write_all(request).await?;
        match self.fault {
            Fault::ResetAfter => return Ok(Next::Reset),
            Fault::HalfClosedToServer => server.shutdown().await?,
            _ => {}
        }
        Ok(Next::Continue)
    }

    /// Forwards data of the server.
    async fn forward_response(
        &mut self,
        response: &[u8],
        client: &mut TcpStream,
    ) -> io::Result<Next> {
        if response.is_empty() {
            return Ok(Next::Close);
        }
        let is_first = !self.has_response;
        self.has_response = true;
        let fault = if is_first { self.fault } else { Fault::None };
        let some = |part: usize| response.get(..part).unwrap_or(response);
        let half = some(response.len() / 2);
        match fault {
            Fault::SlowResponse(time) => sleep(time).await,
            Fault::ResetMidway => {
                client.write_all(half).await?;
                return Ok(Next::Reset);
            }
            Fault::HalfClosedToClient => {
                client.write_all(half).await?;
                client.shutdown().await?;
                return Ok(Next::Stall);
            }
            Fault::Garbage => {
                client.write_all(&self.bytes.repeat(16)).await?;
                return Ok(Next::Close);
            }
            Fault::GarbageHead => {
                client.write_all(b"HTTP/1.1 200 OK\r\n").await?;
                client.write_all(&self.bytes.repeat(16)).await?;
                return Ok(Next::Close);
            }
            Fault::StallHead => return Ok(Next::Stall),
            Fault::StallBody => {
                let head = response.windows(4).position(|four| four == b"\r\n\r\n");
                let body = head.map_or(response.len(), |head| head + 4);
                client
                    .write_all(some(body + (response.len() - body) / 2))
                    .await?;
                return Ok(Next::Stall);
            }
            _ => {}
        }
        client.write_all(response).await?;
        Ok(Next::Continue)
    }
}

/// Handles one connection to its end. Both sides may close it at any time, which is not an error.
async fn handle(mut client: TcpStream, server: SocketAddr, mut exchange: Exchange) {
    let Ok(mut server) = TcpStream::connect(server).await else {
        return exchange
            .counters
            .wrong("the proxy failed to connect to the server", &"");
    };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let (mut request, mut received) = (vec![0; 8 << 10], vec![0; 16 << 10]);
    loop {
        let next = tokio::select! {
            count = client.read(&mut request) => {
                let request = count.map(|count| request.get(..count).unwrap_or_default());
                exchange.forward_request(request.unwrap_or_default(), &mut server).await
            }
            count = server.read(&mut received) => {
                let response = count.map(|count| received.get(..count).unwrap_or_default());
                exchange.forward_response(response.unwrap_or_default(), &mut client).await
            }
        };
        match next {
            Ok(Next::Continue) => {}
            Ok(Next::Close) | Err(_) => return,
            Ok(Next::Reset) => {
                let _ = (client.set_zero_linger(), server.set_zero_linger());
                return;
            }
            Ok(Next::Stall) => {
                let closed =
                    async { while client.read(&mut request).await.is_ok_and(|n| n > 0) {} };
                if timeout(STALL_MAX, closed).await.is_err() {
                    exchange
                        .counters
                        .wrong("the client kept a stalled connection open", &"");
                }
                return;
            }
        }
    }
}
