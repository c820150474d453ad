//! tonic ends a call when its `grpc-timeout` passes, so the margin shortens the call.

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use mainstay::Kind;
use mainstay::breaker::BreakerConfig;
use mainstay::deadline::DeadlineClientConfig;
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::stack::{Stack, TonicChannel};
use test_support::connection::connection;
use test_support::tonic_fixtures::{BytesCodec, Kit, one};
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tonic::Request;
use tonic::client::Grpc;
use tonic::transport::Server;

/// Returns a client with a deadline of 500 ms, whose server replies after `latency`.
fn client(margin: Duration, latency: Duration) -> TonicChannel {
    let kit = Kit::new(move |_, _| async move {
        sleep(latency).await;
        Ok(one("done"))
    });
    let (channel, incoming) = connection();
    tokio::spawn(
        Server::builder()
            .add_service(kit)
            .serve_with_incoming(incoming),
    );
    let stack = Stack::tonic_client("kit", IdempotentMethods::default())
        .breaker(BreakerConfig::textbook(30 * SECOND).consecutive_failures(NonZeroU32::new(5)))
        .send_deadline(DeadlineClientConfig::default().margin(margin))
        .deadline(500 * MS);
    stack.build().unwrap().boxed(channel)
}

async fn call(channel: &TonicChannel) -> Result<(), Kind> {
    let mut client = Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let path = "/kit.Kit/Read".parse().unwrap();
    let result = client
        .unary(Request::new(Bytes::new()), path, BytesCodec)
        .await;
    result
        .map(drop)
        .map_err(|status| grpc::rejection(&status).unwrap().kind())
}

#[tokio::test(start_paused = true)]
async fn late_reply_arrives_only_without_the_margin() {
    for (margin, expected) in [
        (150 * MS, Err(Kind::DeadlineExceeded)),
        (Duration::ZERO, Ok(())),
    ] {
        assert_eq!(call(&client(margin, 400 * MS)).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn margin_above_a_tenth_keeps_a_hung_circuit_closed() {
    for (margin, is_open) in [(Duration::ZERO, true), (49 * MS, true), (51 * MS, false)] {
        let client = client(margin, 3600 * SECOND);
        for _ in 0..5 {
            call(&client).await.unwrap_err();
        }
        assert_eq!(
            call(&client).await == Err(Kind::CircuitOpen),
            is_open,
            "{margin:?}"
        );
    }
}
