//! Starts the server, calls it through a network that loses a reply, and stops it.
//!
//! The program fails if a call does not end as its output describes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use mainstay::Rng;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Outage;
use mainstay::trace::TraceContext;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tower::BoxError;

use crate::shop::{Item, Order};
use crate::{client, server};

pub async fn run() -> Result<(), BoxError> {
    // In place of SIGTERM, a message on this channel begins the shutdown.
    let (stop, stopped) = oneshot::channel::<()>();
    let config = ShutdownConfig::default().notice(Duration::ZERO);
    let shutdown = Shutdown::on(async { _ = stopped.await }, config)?;
    let (shutdown, address) = server::start(shutdown, "127.0.0.1:0".parse()?)?;
    let running = tokio::spawn(shutdown.run());

    let channel = Endpoint::from_shared(format!("http://{address}"))?
        .http2_keep_alive_interval(Duration::from_secs(30))
        .connect_lazy();
    let check = HealthCheckRequest::default();
    let health = HealthClient::new(channel).check(check).await?.into_inner();
    println!("Health:  {:?}", health.status());
    expect(health.status(), ServingStatus::Serving)?;

    reserve_with_lost_reply(address).await?;

    let mut stock = client::connect(address, "acme-token")?;
    let mut request = Request::new(tea());
    request.set_timeout(Duration::from_secs(2));
    let mut amounts = stock.watch(request).await?.into_inner();
    amounts.message().await?; // the present count
    let end = amounts.message().await.err().map(|status| status.code());
    println!("Watch:   {end:?} at the timeout of its request");
    expect(end, Some(Code::DeadlineExceeded))?;

    let mut amounts = stock.watch(tea()).await?.into_inner();
    amounts.message().await?; // the present count
    stop.send(()).map_err(|()| "the shutdown has begun early")?;
    expect(amounts.message().await?, None)?;
    running.await??;
    println!("Watch:   ended by the shutdown");

    let outage = stock.count(tea()).await.outage();
    println!("Count:   an outage after the shutdown: {outage:?}");
    expect(outage.is_some(), true)
}

async fn reserve_with_lost_reply(server: SocketAddr) -> Result<(), BoxError> {
    let network = TcpListener::bind("127.0.0.1:0").await?;
    let mut stock = client::connect(network.local_addr()?, "acme-token")?;
    tokio::spawn(lose_first_reply(network, server));

    let trace = TraceContext::root(&Rng::thread());
    let order = Order {
        item: tea().name,
        count: 3,
    };
    let reservation = trace.clone().in_scope(stock.reserve(order)).await?;
    let is_replay = reservation.metadata().contains_key("idempotency-replayed");
    let reservation = reservation.into_inner();
    println!("Reserve: {reservation:?}; replayed after a lost reply: {is_replay}");
    expect(is_replay, true)?;
    expect(reservation.trace_id, trace.trace_id().to_string())?;

    let count = stock.count(tea()).await?.into_inner().count;
    println!("Count:   {count} of 100, so the write ran once");
    expect(count, 97)
}

/// Cuts the first connection when the server begins a reply. The second connection works.
async fn lose_first_reply(network: TcpListener, server: SocketAddr) -> io::Result<()> {
    const HEADERS: u8 = 1;
    let (client, _) = network.accept().await?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(server).await?.into_split();
    let requests =
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    loop {
        // A frame of HTTP/2 begins with 9 bytes. The first four are its length and its type.
        let mut head = [0; 9];
        from_server.read_exact(&mut head).await?;
        if head[3] == HEADERS {
            break;
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        to_client.write_all(&head).await?;
        tokio::io::copy(&mut (&mut from_server).take(length.into()), &mut to_client).await?;
    }
    requests.abort();
    drop((from_server, to_client));

    let (mut client, _) = network.accept().await?;
    let mut server = TcpStream::connect(server).await?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}

fn tea() -> Item {
    Item {
        name: "tea".to_owned(),
    }
}

fn expect<T: PartialEq + std::fmt::Debug>(seen: T, expected: T) -> Result<(), BoxError> {
    if seen != expected {
        return Err(format!("{seen:?} instead of {expected:?}").into());
    }
    Ok(())
}
