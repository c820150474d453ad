//! `build.rs` gives both programs the test's port, and leaves out the second health service.

use std::cell::Cell;
use std::net::SocketAddr;

use tokio::sync::Notify;
use tonic::transport::server::TcpIncoming;

use super::{client, server};
use crate::guide::PRINTED;

pub(super) static SIGNAL: Notify = Notify::const_new();

thread_local! {
    static ADDRESS: Cell<Option<SocketAddr>> = const { Cell::new(None) };
}

pub(super) fn bind() -> std::io::Result<TcpIncoming> {
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into())?;
    ADDRESS.set(Some(incoming.local_addr()?));
    Ok(incoming)
}

pub(super) fn url() -> String {
    format!("http://{}", ADDRESS.get().unwrap())
}

#[tokio::test]
async fn client_gets_a_reply_and_then_reports_the_outage() {
    let call_and_stop = async {
        client::main().await.unwrap();
        SIGNAL.notify_one();
        // The server keeps serving for some seconds after the signal.
        tokio::time::pause();
    };
    let (served, ()) = tokio::join!(biased; server::main(), call_and_stop);
    served.unwrap();
    tokio::time::resume();
    client::main().await.unwrap();

    let printed = PRINTED.take();
    assert!(printed[0].contains("Serving"), "{printed:?}");
    assert_eq!(printed[1], "the service is down");
}
