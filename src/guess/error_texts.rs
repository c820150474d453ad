//! Reads errors whose kinds are private, so that only their text identifies them.

use std::error::Error as StdError;
use std::iter::successors;
use std::net::SocketAddr;

/// The error texts for a connection attempt that another caller started and then abandoned.
const LOST_CONNECTION: [&str; 2] = ["request was canceled", "checked out connection was closed"];

/// Prefixes of the errors that `HttpConnector` and `hyper-rustls` return for an invalid URL.
const INVALID_URL: [&str; 3] = ["invalid URL", "unsupported scheme", "missing scheme"];

/// Returns true if the task of the connection has ended, which hyper reports as a user error.
pub(crate) fn has_lost_its_connection(error: &hyper::Error) -> bool {
    error.to_string() == "dispatch task is gone"
}

/// The kind of an error of hyper-util's client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientError {
    /// The request or its URL is invalid.
    InvalidRequest,
    /// A connection of the pool closed before it took the request.
    LostConnection,
    /// No connection could be opened.
    NoConnection,
    Other,
}

#[cfg(feature = "hyper-util")]
pub(crate) fn client_error(error: &hyper_util::client::legacy::Error) -> ClientError {
    if !error.is_connect() {
        return match error.to_string().as_str() {
            "client error (Canceled)" => ClientError::LostConnection,
            kind if kind.starts_with("client error (User") => ClientError::InvalidRequest,
            _ => ClientError::Other,
        };
    }
    let cause = error.source().map_or_default(ToString::to_string);
    if INVALID_URL.iter().any(|prefix| cause.starts_with(prefix)) {
        ClientError::InvalidRequest
    } else if LOST_CONNECTION.contains(&cause.as_str()) {
        ClientError::LostConnection
    } else {
        ClientError::NoConnection
    }
}

/// Returns the address to which hyper-util's connector failed to connect.
pub(crate) fn failed_address(error: &dyn StdError) -> Option<SocketAddr> {
    let mut causes = successors(error.source(), |cause| StdError::source(*cause));
    causes.find_map(|cause| {
        let text = format!("{cause:?}");
        let rest = text.strip_prefix(r#"ConnectError("tcp connect error", "#)?;
        rest.split(',').next()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use hyper_util::client::legacy::Client;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn dropped_connection_of_a_sent_request_is_recognised() {
        let (ours, mut theirs) = tokio::io::duplex(1024);
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(ours));
        let (mut sender, connection) = handshake.await.unwrap();
        let response = sender.send_request(http::Request::new(String::new()));
        let connection = tokio::spawn(connection);
        theirs.read_u8().await.unwrap();
        connection.abort();
        let error = response.await.unwrap_err();
        assert!(error.is_user() && has_lost_its_connection(&error));
    }

    #[tokio::test]
    async fn errors_of_the_pooled_client_are_recognised() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        // This connection holds the port, so that no other test gets it.
        let _client = TcpStream::connect(address).await.unwrap();
        let _server = listener.accept().await.unwrap();
        drop(listener);
        let client = Client::builder(TokioExecutor::new()).build_http::<String>();
        for (url, kind, failed) in [
            ("/orders".to_owned(), ClientError::InvalidRequest, None),
            (
                format!("ftp://{address}"),
                ClientError::InvalidRequest,
                None,
            ),
            (
                format!("http://{address}"),
                ClientError::NoConnection,
                Some(address),
            ),
        ] {
            let error = client.get(url.parse().unwrap()).await.unwrap_err();
            assert_eq!(
                (client_error(&error), failed_address(&error)),
                (kind, failed)
            );
        }
    }
}
