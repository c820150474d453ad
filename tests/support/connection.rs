//! An in-process tonic connection, so that a paused clock affects both ends.

use std::convert::Infallible;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tonic::transport::{Channel, Endpoint};

/// The connections that a server accepts.
pub type Incoming = BoxStream<'static, Result<DuplexStream, Infallible>>;

/// Creates both ends of an in-process connection: a channel, and the incoming connections for a
/// server.
pub fn connection() -> (Channel, Incoming) {
    connection_to(Endpoint::from_static("http://kit"))
}

/// Like [`connection`], with the settings of `endpoint`.
pub fn connection_to(endpoint: Endpoint) -> (Channel, Incoming) {
    let (near, far) = tokio::io::duplex(64 * 1024);
    let mut near = Some(TokioIo::new(near));
    let connect = tower::service_fn(move |_: http::Uri| {
        let near = near.take().ok_or(std::io::ErrorKind::ConnectionRefused);
        async move { near.map_err(std::io::Error::from) }
    });
    let channel = endpoint.connect_with_connector_lazy(connect);
    let incoming = stream::once(async { Ok(far) }).chain(stream::pending());
    (channel, incoming.boxed())
}
