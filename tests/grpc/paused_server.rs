//! Attempts that time out while a server pauses can close the whole connection.

use std::convert::Infallible;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::stack::Stack;
use mainstay::{Kind, Rejection};
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use test_support::{MS, SECOND};
use tokio::io::{copy_bidirectional, duplex};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Server};
use tonic::{Code, Status};

const READ: &str = "/kit.Kit/Read";
const WRITE: &str = "/kit.Kit/Write";

/// Starts a server whose calls take 3 s. After 100 ms, it reads nothing for 2 s.
fn serve(mut server: Server) -> Channel {
    let (channel, mut incoming) = connection();
    let (mut to_server, socket) = duplex(64 * 1024);
    tokio::spawn(async move {
        let mut to_client = incoming.next().await.unwrap().unwrap();
        let before_pause = copy_bidirectional(&mut to_client, &mut to_server);
        timeout(100 * MS, before_pause).await.unwrap_err();
        sleep(2 * SECOND).await;
        copy_bidirectional(&mut to_client, &mut to_server).await
    });
    let kit = Kit::new(|_, _| async {
        sleep(3 * SECOND).await;
        Ok(one("done"))
    });
    let sockets = stream::iter([Ok::<_, Infallible>(socket)]).chain(stream::pending());
    tokio::spawn(server.add_service(kit).serve_with_incoming(sockets));
    channel
}

/// Returns the result of a write that runs while `reads` calls time out in all three attempts.
async fn write_beside_reads(server: Server, reads: usize) -> Result<Bytes, Status> {
    let channel = serve(server);
    let stack = || Stack::tonic_client("kit", IdempotentMethods::new([READ]).unwrap());
    let mut writer = KitClient::new(stack().build().unwrap().boxed(channel.clone()));
    let reader = KitClient::new(stack().timeout(400 * MS).build().unwrap().boxed(channel));

    let reads = join_all((0..reads).map(|_| async {
        sleep(200 * MS).await;
        let status = reader.clone().unary(READ, Bytes::new()).await.unwrap_err();
        let kind = grpc::rejection(&status).map(Rejection::kind);
        assert_eq!(kind, Some(Kind::Timeout), "{status}");
    }));
    tokio::join!(writer.unary(WRITE, Bytes::new()), reads).0
}

#[tokio::test(start_paused = true)]
async fn more_than_20_timeouts_in_a_pause_end_a_running_write() {
    write_beside_reads(Server::builder(), 6).await.unwrap();
    let status = write_beside_reads(Server::builder(), 7).await.unwrap_err();
    assert_eq!(status.code(), Code::Unknown, "{status}");
}

#[tokio::test(start_paused = true)]
async fn higher_limit_of_resets_spares_the_write() {
    let server = Server::builder().http2_max_pending_accept_reset_streams(Some(1000));
    assert_eq!(write_beside_reads(server, 7).await.unwrap(), "done");
}
