//! The codes for OTLP senders, which retry `RESOURCE_EXHAUSTED` only if it has a `RetryInfo`.

use bytes::Bytes;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::grpc::{self, RespondLayer};
use mainstay::rate::RateLayer;
use mainstay::stack::Stack;
use mainstay::{Kind, Rate};
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tonic::service::LayerExt as _;
use tonic::transport::Server;
use tonic::{Code, Status};

const EXPORT: &str = "/kit.Kit/Export";
const OVERLOADS: [Kind; 3] = [Kind::BulkheadFull, Kind::QueueTimeout, Kind::RateLimited];

/// Returns the status that a client without layers gets for a rejection of this kind.
async fn status_of(kind: Kind, respond: RespondLayer) -> Status {
    let (calls_per_hour, bulkhead) = match kind {
        Kind::BulkheadFull => (100, BulkheadConfig::from(1)),
        Kind::QueueTimeout => (100, BulkheadConfig::from(1).queue(1).max_wait(20 * MS)),
        Kind::RateLimited => (1, BulkheadConfig::from(100)),
        _ => unreachable!("only the kinds of `OVERLOADS` are tested"),
    };
    let stack = Stack::grpc_server("otlp")
        .rate(RateLayer::grpc("otlp", Rate::per_hour(calls_per_hour)).unwrap())
        .bulkhead(bulkhead)
        .map_respond(|_| respond);
    let kit = Kit::new(|_, _| async {
        sleep(SECOND).await;
        Ok(one("stored"))
    });
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(stack.build().unwrap().named_layer(kit));
    tokio::spawn(router.serve_with_incoming(incoming));

    let export = async |delay| {
        sleep(delay).await;
        let mut client = KitClient::new(channel.clone());
        client.unary(EXPORT, Bytes::new()).await
    };
    let (first, second) = tokio::join!(export(MS), export(100 * MS));
    first.unwrap();
    second.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn overload_is_resource_exhausted_without_retry_info() {
    for kind in OVERLOADS {
        let status = status_of(kind, RespondLayer::new()).await;
        assert_eq!(status.code(), Code::ResourceExhausted, "{kind:?}");
        assert!(status.details().is_empty(), "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_codes_make_each_overload_unavailable() {
    for kind in OVERLOADS {
        // Only this kind is mapped, so the status also proves which rejection it was.
        let respond = RespondLayer::new().code(kind, grpc::Code::Unavailable);
        let status = status_of(kind, respond.unwrap()).await;
        assert_eq!(status.code(), Code::Unavailable, "{kind:?}");
    }
}
