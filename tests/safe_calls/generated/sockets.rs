//! A provider behind a real socket, for `send_with`, which has no other transport.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Request;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use test_support::MS;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::ServiceExt as _;

use super::provider::Transport;

/// Serves HTTP/1 until its last clone is dropped. Each error closes its connection.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) address: SocketAddr,
    _task: Arc<JoinSet<()>>,
}

impl Server {
    pub(super) fn start(provider: Transport) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let mut task = JoinSet::new();
        task.spawn(serve(TcpListener::from_std(listener).unwrap(), provider));
        Self {
            address,
            _task: Arc::new(task),
        }
    }
}

async fn serve(listener: TcpListener, provider: Transport) {
    let forward =
        move |request: Request<_>| provider.clone().oneshot(request.map(|_| String::new()));
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let service = service_fn(forward.clone());
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

/// Awaits `call`. A paused clock jumps to the next timer while bytes are on their way, so this
/// keeps a timer near.
pub(super) async fn with_small_jumps<T>(call: impl Future<Output = T>) -> T {
    let mut call = std::pin::pin!(call);
    loop {
        tokio::select! {
            biased;
            result = &mut call => return result,
            () = sleep(5 * MS) => {}
        }
    }
}
