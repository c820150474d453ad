//! A message, and its delivery to a service.

use std::any::Any;
use std::fmt;

use bytes::Bytes;
use mainstay::context::{Carrier, Field, TraceContext};

use crate::Error;
use crate::driver::Row;

/// A message that is sent if its transaction commits.
#[derive(Clone, PartialEq, Eq)]
#[must_use]
pub struct Message {
    pub(super) topic: String,
    pub(super) key: Option<String>,
    pub(super) headers: Vec<(String, Vec<u8>)>,
    pub(super) payload: Bytes,
}

impl Message {
    /// Creates a message without a key and headers. The relay's service decides what a topic is:
    /// the name of a queue, a kind of event or an address.
    pub fn new(topic: impl Into<String>, payload: impl Into<Bytes>) -> Self {
        Self {
            topic: topic.into(),
            key: None,
            headers: Vec::new(),
            payload: payload.into(),
        }
    }

    /// Delivers messages with the same key in order, whatever their topic. At most 1000 bytes.
    pub fn with_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header. A name may occur more than once.
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Returns the topic.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Returns the ordering key.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Returns the names and values of the headers.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let headers = self.headers.iter();
        headers.map(|(name, value)| (name.as_str(), value.as_slice()))
    }

    /// Returns the payload.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Reads a row of the table of messages. Its key begins with `prefix`.
    ///
    /// Other programs write such rows too. For a row that is not a valid message, this returns the
    /// readable parts and the reason.
    pub(super) fn read(row: &Row, prefix: &str) -> Result<(Self, Option<&'static str>), Error> {
        let id: &str = row.get("id")?;
        let names: Vec<Option<&[u8]>> = row.get("header_names")?;
        let values: Vec<Option<&[u8]>> = row.get("header_values")?;
        let is_paired = names.len() == values.len() && !names.contains(&None);
        let is_paired = is_paired && !values.contains(&None);
        let mut fault = (!is_paired).then_some("a header lacks its name or its value");
        let mut text = |bytes: &[u8]| {
            String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| {
                fault = Some("a text of the message is not UTF-8");
                String::from_utf8_lossy(bytes).into_owned()
            })
        };
        let key: &[u8] = row.get("key")?;
        let key = text(key.strip_prefix(prefix.as_bytes()).unwrap_or(key));
        let topic = text(row.get("topic")?);
        let headers = names.into_iter().zip(values);
        let headers = headers.filter_map(|(name, value)| Some((text(name?), value?.to_vec())));
        let payload: Option<&[u8]> = row.get("payload")?;
        let message = Self {
            topic,
            key: Some(key).filter(|key| key != id),
            headers: headers.collect(),
            payload: Bytes::copy_from_slice(payload.unwrap_or_default()),
        };
        Ok((message, fault))
    }

    /// Adds the trace of the running code, unless the message has one.
    pub(super) fn trace(&mut self) {
        if let (None, Some(context)) = (TraceContext::extract(self), TraceContext::current()) {
            context.inject(self);
        }
    }
}

/// Manual impl: headers and payloads must not appear in logs.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Message");
        debug.field("topic", &self.topic).field("key", &self.key);
        debug.finish_non_exhaustive()
    }
}

impl Carrier for Message {
    fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
        let named = self.headers().filter(move |(name, _)| is(name, field));
        named.map(|(_, value)| value)
    }

    fn set(&mut self, field: Field, value: &[u8]) {
        self.remove(field);
        self.headers
            .push((field.name().to_owned(), value.to_owned()));
    }

    fn remove(&mut self, field: Field) {
        self.headers.retain(|(name, _)| !is(name, field));
    }
}

fn is(name: &str, field: Field) -> bool {
    name.eq_ignore_ascii_case(field.name())
}

/// A message on its way to a service.
///
/// Layers that write headers work with it, such as the trace and deadline layers for clients.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub(super) id: String,
    pub(super) attempt: u32,
    pub(super) message: Message,
    pub(super) trace: Option<TraceContext>,
}

impl Delivery {
    /// Returns the id of the message, a UUID. It is the same for all deliveries of the message, so
    /// that the receiver can discard duplicates.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the number of this attempt. The first is 1.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the message.
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// Returns the message.
    pub fn into_message(self) -> Message {
        self.message
    }
}

impl Carrier for Delivery {
    fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
        self.message.get_all(field)
    }

    fn set(&mut self, field: Field, value: &[u8]) {
        self.message.set(field, value);
    }

    fn remove(&mut self, field: Field) {
        self.message.remove(field);
    }

    /// Only a trace context can be attached. It lets the trace pass a `Buffer`.
    fn attach<T: Clone + Send + Sync + 'static>(&mut self, value: T) {
        if let Some(context) = (&value as &dyn Any).downcast_ref() {
            self.trace = Some(TraceContext::clone(context));
        }
    }

    fn attached<T: Clone + Send + Sync + 'static>(&self) -> Option<&T> {
        (self.trace.as_ref()? as &dyn Any).downcast_ref()
    }

    fn detach<T: Clone + Send + Sync + 'static>(&mut self) {
        if self.attached::<T>().is_some() {
            self.trace = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use mainstay::Rng;
    use mainstay::context::SpanId;

    use super::*;

    #[tokio::test]
    async fn staged_message_has_the_current_trace() {
        let context = TraceContext::root(&Rng::seeded(1));
        let staged = |mut message: Message| async {
            message.trace();
            message
        };
        let message = Message::new("a", "b");
        let traced = context.clone().in_scope(staged(message.clone())).await;
        assert_eq!(TraceContext::extract(&traced), Some(context.clone()));
        assert_eq!(staged(message.clone()).await, message);

        let own = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let message = message.with_header("TraceParent", own);
        assert_eq!(context.in_scope(staged(message.clone())).await, message);
    }

    #[test]
    fn only_a_trace_is_attached_to_a_delivery() {
        let context = TraceContext::root(&Rng::seeded(1));
        let mut delivery = Delivery {
            id: String::new(),
            attempt: 1,
            message: Message::new("a", "b"),
            trace: None,
        };
        delivery.attach(7_u8);
        assert_eq!(delivery.attached::<u8>(), None);
        delivery.attach(context.clone());
        delivery.detach::<SpanId>();
        assert_eq!(delivery.attached(), Some(&context));
        delivery.detach::<TraceContext>();
        assert_eq!(delivery.attached::<TraceContext>(), None);
    }

    #[test]
    fn debug_text_hides_headers_and_payload() {
        let message = Message::new("a", "secret").with_header("token", "secret");
        assert!(!format!("{message:?}").contains("secret"));
    }
}
