//! Local ports that refuse connections.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::LazyLock;

/// Returns an address that refuses connections. Windows takes 2 s to report each such attempt.
pub fn refusing_address() -> SocketAddr {
    static ADDRESS: LazyLock<SocketAddr> =
        LazyLock::new(|| stop_listening(TcpListener::bind("127.0.0.1:0").unwrap()));
    *ADDRESS
}

/// Closes `listener`, and returns its address. The port stays in use until the process ends, so
/// that the server of another test cannot get it.
pub fn stop_listening(listener: TcpListener) -> SocketAddr {
    // A connection holds the port. If a socket is only bound, macOS lets attempts time out.
    let address = listener.local_addr().unwrap();
    listener.set_nonblocking(false).unwrap();
    let client = TcpStream::connect(address).unwrap();
    std::mem::forget((client, listener.accept().unwrap()));
    address
}
