// An accept loop that limits connections, and the time for a request's headers.
// Before you copy it, read "A server without a proxy" in README.md of this folder.

use axum::{Router, extract::ConnectInfo, middleware::AddExtension};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use mainstay::shutdown::Stop;
use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tower::{BoxError, Service};

/// The time limit for a request's headers, and for an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Run it as `shutdown.server("http", |stop| serve(listener, app, 10_000, stop))`.
async fn serve(
    listener: TcpListener,
    app: Router,
    max_connections: u32,
    mut stop: Stop,
) -> Result<(), BoxError> {
    let permits = Arc::new(Semaphore::new(max_connections as usize));
    // A bare `Router` has no client address, and rebuilds its layers for each request.
    let mut make_service = app.into_make_service_with_connect_info::<SocketAddr>();
    loop {
        // Without a free permit, new connections wait in the listen backlog.
        let permit = Arc::clone(&permits).acquire_owned();
        let next = async { (permit.await, listener.accept().await) };
        let (permit, accepted) = tokio::select! {
            next = next => next,
            () = &mut stop => break,
        };
        let accepted = accepted.inspect_err(|error| eprintln!("cannot accept: {error}"));
        let Ok((stream, address)) = accepted else {
            // "Too many open files" is temporary, so it must not end the server.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let service = make_service.call(address).await?;
        let connection = serve_connection(stream, service, stop.clone());
        tokio::spawn(async move {
            connection.await;
            drop(permit);
        });
    }
    drop(listener);
    // All permits are free when the last connection has ended.
    drop(permits.acquire_many(max_connections).await?);
    Ok(())
}

/// An error concerns only this client, so it is dropped.
async fn serve_connection(
    stream: TcpStream,
    service: AddExtension<Router, ConnectInfo<SocketAddr>>,
    stop: Stop,
) {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(service))
        .with_upgrades();
    let mut connection = pin!(connection);
    tokio::select! {
        _ = &mut connection => return,
        () = stop => connection.as_mut().graceful_shutdown(),
    }
    _ = connection.await;
}
