//! The streams and the durable consumer in NATS.

use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::{self, Context, stream};
use tower::BoxError;

/// Each subject has a stream of the same name.
pub(crate) const PAYMENTS: &str = "payments";
pub(crate) const RECEIPTS: &str = "receipts";
pub(crate) const SET_ASIDE: &str = "set_aside";

/// The broker delivers a message again if it is not settled in this time. A slow payment can take
/// longer: its key prevents a second entry, but its receipt can be published twice. A longer time
/// would delay the messages of a crashed consumer.
const ACK_WAIT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Broker {
    context: Context,
}

impl Broker {
    pub(crate) async fn connect(url: &str) -> Result<Self, BoxError> {
        let context = jetstream::new(async_nats::connect(url).await?);
        for name in [PAYMENTS, RECEIPTS, SET_ASIDE] {
            let config = stream::Config {
                name: name.to_owned(),
                subjects: vec![name.to_owned()],
                ..stream::Config::default()
            };
            context.get_or_create_stream(config).await?;
        }
        Ok(Self { context })
    }

    /// Returns the payments. All processes share one durable consumer, which has no limit on
    /// deliveries: with a limit, a long outage of the ledger would lose payments.
    pub(crate) async fn payments(&self, prefetch: usize) -> Result<pull::Stream, BoxError> {
        let config = pull::Config {
            durable_name: Some("ledger".to_owned()),
            ack_wait: ACK_WAIT,
            ..pull::Config::default()
        };
        let stream = self.context.get_stream(PAYMENTS).await?;
        let consumer = stream.get_or_create_consumer("ledger", config).await?;
        let messages = consumer
            .stream()
            .max_messages_per_batch(prefetch)
            .messages()
            .await?;
        Ok(messages)
    }

    /// Returns when the broker has stored the message.
    pub(crate) async fn publish(
        &self,
        subject: &'static str,
        headers: Vec<(String, String)>,
        payload: Vec<u8>,
    ) -> Result<(), BoxError> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(name, value);
        }
        let acknowledgement = self
            .context
            .publish_with_headers(subject, map, payload.into())
            .await?;
        // The message is only sent so far. The broker acknowledges it once it is stored.
        acknowledgement.await?;
        Ok(())
    }
}

/// Returns the headers of the trace context. Others, such as `Nats-Msg-Id`, are for the broker, and
/// must not be copied to another message.
pub(crate) fn trace_headers(message: &jetstream::Message) -> Vec<(String, String)> {
    let mut headers = Vec::new();
    for (name, values) in message.headers.iter().flat_map(HeaderMap::iter) {
        let name = name.to_string().to_ascii_lowercase();
        if name == "traceparent" || name == "tracestate" {
            headers.extend(values.iter().map(|value| (name.clone(), value.to_string())));
        }
    }
    // Huge headers would push a copy above the broker's limit.
    headers.retain(|(_, value)| value.len() <= 512);
    headers.truncate(32);
    headers
}
