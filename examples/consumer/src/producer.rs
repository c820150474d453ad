//! Sends one payment, in a new trace.

use mainstay::trace::{TraceClientLayer, TraceContext};
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

use crate::broker::{Broker, PAYMENTS};
use crate::payment::Payment;

pub(crate) async fn send(
    broker: Broker,
    id: &str,
    account: &str,
    cents: i64,
) -> Result<(), BoxError> {
    let producer = ServiceBuilder::new()
        .layer(TraceClientLayer::new("broker")) // writes `traceparent` to the headers
        .service_fn(|payment| publish(&broker, payment));
    let payment = Payment {
        id: id.to_owned(),
        account: account.to_owned(),
        cents,
        headers: Vec::new(),
    };
    producer.oneshot(payment).await
}

async fn publish(broker: &Broker, payment: Payment) -> Result<(), BoxError> {
    let trace = TraceContext::extract(&payment).ok_or("the payment has no trace")?;
    let json = serde_json::to_vec(&payment)?;
    broker.publish(PAYMENTS, payment.headers, json).await?;
    println!("sent {} in the trace {}", payment.id, trace.trace_id());
    Ok(())
}
