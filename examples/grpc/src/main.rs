//! A generated gRPC server and client, each with a stack of layers, and a health service.
//!
//! ```text
//! cargo run --manifest-path examples/grpc/Cargo.toml
//! ```
//!
//! The program fails if a call does not end as its output describes.

mod client;
mod server;

/// The generated code.
mod shop {
    tonic::include_proto!("shop.v1");
}

use std::time::Duration;

use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::{Deadline, grpc};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tower::BoxError;

use shop::{AuditRequest, CountRequest};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    // It begins as soon as it is run. A service uses `Shutdown::new`, which waits for SIGTERM.
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default())?;
    let (shutdown, address) = server::serve(shutdown)?;
    let mut stock = client::connect(address)?;

    // The server fails the first attempt; the client's stack sends a second one.
    let count = || CountRequest {
        item: "tea".to_owned(),
    };
    let reply = stock.count(count()).await?;
    println!("Count:  {} on the second attempt", reply.into_inner().count);

    // One audit takes the server's only permit. The server rejects all other calls except health
    // checks.
    let mut auditor = stock.clone();
    let audit = tokio::spawn(async move {
        let call = auditor.audit(AuditRequest {});
        Deadline::within(Duration::from_secs(1)).scope(call).await
    });
    tokio::time::sleep(Duration::from_millis(300)).await;

    let call = stock.audit(AuditRequest {});
    let busy = call
        .await
        .err()
        .ok_or("the server accepted a second audit")?;
    println!("Audit:  {:?}, {}", busy.code(), busy.message());
    expect(busy.code(), Code::ResourceExhausted)?;
    if grpc::rejection(&busy).is_some() {
        return Err("a layer of the client rejected the call, not the server".into());
    }

    let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"))?;
    let mut health = HealthClient::new(channel.connect().await?);
    let check = HealthCheckRequest {
        service: "shop.v1.Stock".to_owned(),
    };
    let status = health.check(check).await?.into_inner().status();
    println!("Health: {status:?} while the server is busy");
    if status != ServingStatus::Serving {
        return Err("the health check of a busy server failed".into());
    }

    // The deadline was sent with the call, so both the server and the client ended it.
    let late = audit
        .await?
        .err()
        .ok_or("the audit did not end at its deadline")?;
    println!("Audit:  {:?} at the deadline of its caller", late.code());
    expect(late.code(), Code::DeadlineExceeded)?;
    Ok(shutdown.run().await?)
}

fn expect(code: Code, expected: Code) -> Result<(), BoxError> {
    if code != expected {
        return Err(format!("{code:?} instead of {expected:?}").into());
    }
    Ok(())
}
