//! Stores responses of any type that serde can write.

use std::any::type_name;
use std::io::{self, Cursor};

use bytes::Bytes;
use rmp_serde::{Deserializer, Serializer};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::StackError;
use crate::telemetry::{Labels, warning};

use super::{
    Capture, CaptureContext, Disposition, Execution, OnError, Stored, Tombstone, Unreadable,
};

/// The first byte of a record. `MessagePack` never uses it, and no record of an HTTP response
/// starts with it.
const FORMAT_MARKER: u8 = 0xc1;

/// The maximum nesting depth, the same as in `serde_json`. With the default of `rmp-serde`, 1,024,
/// a debug build overflows its stack.
const DEPTH_MAX: usize = 128;

/// Stores the first response, and returns it to each duplicate. The response may have any type that
/// implements `Serialize` and `Deserialize`. It needs the feature `idempotency-serde`.
///
/// ```
/// use mainstay::idempotency::{
///     ByMessageId, IdempotencyConfig, IdempotencyLayer, MemoryStore,
///     RecordValue,
/// };
/// use tower::{BoxError, ServiceBuilder, ServiceExt};
///
/// struct Payment {
///     id: String,
///     cents: u64,
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), BoxError> {
/// let store = MemoryStore::default();
/// let keys = ByMessageId::borrowed(|payment: &Payment| Some(&payment.id)).required();
/// let config = IdempotencyConfig::at_most_once();
/// let once = IdempotencyLayer::new("payments", config, keys, RecordValue::new(), store)?;
/// let payments = ServiceBuilder::new()
///     .layer(once.single_tenant())
///     .layer(mainstay::error::layer())
///     .service_fn(async |payment: Payment| Ok::<_, std::io::Error>(payment.cents));
///
/// let pay = |cents| payments.clone().oneshot(Payment { id: "order-7".into(), cents });
/// assert_eq!(pay(43).await?, 43);
/// assert_eq!(pay(99).await?, 43); // the first response
/// # Ok(())
/// # }
/// ```
///
/// # Duplicates
/// A duplicate is treated as in [the table of `RunOnce`](super::RunOnce#duplicates). But unlike
/// `RunOnce`, the layer recognises the rejections of the layers inside it:
///
/// | The first request | A duplicate, with `at_most_once()` | With `at_least_once()` |
/// |---|---|---|
/// | was rejected before any attempt ran | runs | the same |
/// | timed out, or was rejected after an attempt that may have run | [`OutcomeUnknown`](crate::Kind::OutcomeUnknown) | runs, at the latest when the first request's 30 s lease on the key has expired |
///
/// # Common tasks
/// `keys` and `once` are those of the example above. Here, a `Payment` also has an `account`.
///
/// | Need | Code |
/// |---|---|
/// | reject a request without an id, which otherwise runs without deduplication | `once.required()` |
/// | compute the key | `ByMessageId::new(\|payment: &Payment\| Some(format!("{}/{}", payment.account, payment.id)))` |
/// | reject an id that arrives with other content | `keys.fingerprint_by(\|payment: &Payment\| Fingerprint::hashed(Hasher::new("payment").part(payment.account.as_bytes())))` |
/// | keep tenants apart, instead of `single_tenant()` | `once.scope(\|payment: &Payment\| Some(payment.account.clone()))` |
/// | let running requests end before the [shutdown](crate::guide::status#shutdown) stops the workers | `registry.add("ledger", [once.handle().into()])`, and `shutdown.registry(&registry)` |
/// | commit the response in the same transaction as your own rows | `RecordValue::new().record(&receipt)` and `finish_in`, as in `examples/consumer/src/ledger.rs` |
///
/// # A response that cannot be replayed
/// The first caller always gets its response. In these cases, a duplicate is rejected with
/// [`ResultUnavailable`](crate::Kind::ResultUnavailable), and the request does not run again:
///
/// - The record is larger than [`record_max`](Self::record_max), or `Serialize` fails.
/// - The record does not decode, because the type has changed, or because
///   [`DoneOnly`](super::DoneOnly) wrote it.
/// - The value is nested 128 levels deep, or contains a `RawValue` of `serde_json`.
/// - An untagged enum, an internally tagged enum or a flattened field contains a 128-bit integer or
///   a unit struct.
///
/// Each case logs a warning with the name of the type. To check your type in a test, call
/// [`record`](Self::record) and [`read`](Self::read).
///
/// **An untagged enum can be replayed as another variant,** because serde takes the first variant
/// that fits the record. A 128-bit integer is stored as 16 bytes, which also fit a `String` or a
/// byte buffer. Give such an enum a tag.
///
/// # The format
/// A record is `MessagePack`, with the names of fields and variants. So a new release of your
/// program can reorder or remove fields, and add an `Option` or a field with `#[serde(default)]`.
///
/// As in JSON, `Some` of an empty value is read as `None`. This concerns `Some(())` and
/// `Some(None)`: use an enum of your own for them. A `Vec<u8>` takes up to two bytes for each
/// element, unless it has `#[serde(with = "serde_bytes")]`.
///
/// # Errors of the handler
/// An error is not stored. [`on_error`](Self::on_error) decides whether a duplicate runs. To replay
/// a decision such as "card declined", make it a part of the response: `Ok(Err(Declined))`.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct RecordValue {
    record_max: usize,
    /// If `None`, the value is derived from the settings of the layer.
    on_error: Option<OnError>,
}

impl Default for RecordValue {
    fn default() -> Self {
        Self::new()
    }
}

impl RecordValue {
    /// Stores responses of up to 1 MiB.
    pub const fn new() -> Self {
        Self {
            record_max: 1024 * 1024,
            on_error: None,
        }
    }

    /// The maximum size of a record, in bytes. Default: 1 MiB. With 0, only tombstones are stored.
    pub const fn record_max(mut self, bytes: usize) -> Self {
        self.record_max = bytes;
        self
    }

    /// How to record an error of the handler. Default: [`CaptureContext::on_error`], which is
    /// derived from the settings of the layer.
    pub const fn on_error(mut self, on_error: OnError) -> Self {
        self.on_error = Some(on_error);
        self
    }

    /// Returns the record of `response`, or a tombstone if the response cannot be stored.
    ///
    /// For handlers that finish their key themselves, in the transaction that has their other
    /// effects: see [`Execution::claim`](super::Execution::claim).
    pub fn record<T: Serialize>(&self, response: &T) -> Stored {
        let mut record = BoundedBuffer {
            bytes: vec![FORMAT_MARKER],
            max: self.record_max,
            is_exceeded: false,
        };
        // Use the human-readable form, because serde always expects that form when it reads
        // flattened fields and untagged enums.
        let mut serializer = Serializer::new(&mut record)
            .with_struct_map()
            .with_human_readable();
        if response.serialize(&mut serializer).is_ok() {
            // Drop the spare capacity, because a store counts only the length.
            return Stored::Record(record.bytes.into_boxed_slice().into());
        }
        let (tombstone, cause) = if record.is_exceeded {
            Execution::mark_too_large(self.record_max);
            (Tombstone::TooLarge, "it is larger than `record_max`")
        } else {
            (Tombstone::Unrecordable, "its `Serialize` failed")
        };
        // The error of serde is left out, because it may quote the response.
        warning(
            &Labels::new("idempotency", type_name::<T>().into()),
            "a response was not stored, so its duplicates are rejected",
            format_args!("{cause}"),
        );
        Stored::Tombstone(tombstone)
    }

    /// Returns the response in a record that [`record`](Self::record) has made.
    ///
    /// # Errors
    /// If the record has another format, or is not a whole value of the type `T`.
    pub fn read<T: DeserializeOwned>(&self, record: &[u8]) -> Result<T, Unreadable> {
        decode(record).ok_or_else(|| {
            warning(
                &Labels::new("idempotency", type_name::<T>().into()),
                "a stored response does not decode, so its duplicate is rejected",
                format_args!("the type has changed, or cannot read its own record"),
            );
            Unreadable
        })
    }
}

fn decode<T: DeserializeOwned>(record: &[u8]) -> Option<T> {
    let mut value = Cursor::new(record.strip_prefix(&[FORMAT_MARKER])?);
    let mut deserializer = Deserializer::new(&mut value).with_human_readable();
    deserializer.set_max_depth(DEPTH_MAX);
    let response = T::deserialize(&mut deserializer).ok()?;
    let is_whole = usize::try_from(value.position()) == Ok(value.get_ref().len());
    is_whole.then_some(response)
}

impl<Res, Err> Capture<Res, Err> for RecordValue
where
    Res: Serialize + DeserializeOwned + Send,
    Err: StackError + Send,
{
    type Outer = Res;

    fn capture(
        &self,
        result: Result<Res, Err>,
        context: CaptureContext,
    ) -> impl Future<Output = (Result<Res, Err>, Disposition)> + Send {
        let disposition = match result.as_ref().map(|response| self.record(response)) {
            Ok(Stored::Record(record)) => Disposition::Keep(record),
            Ok(Stored::Tombstone(reason)) => Disposition::Tombstone(reason),
            Err(error) => {
                let on_error = self.on_error.unwrap_or(context.on_error());
                context.disposition(error, on_error)
            }
        };
        std::future::ready((result, disposition))
    }

    fn pass(&self, response: Res) -> Res {
        response
    }

    fn replay(&self, record: Bytes) -> Result<Res, Unreadable> {
        self.read(&record)
    }
}

/// A buffer that fails at its limit, so that a huge response is not copied.
struct BoundedBuffer {
    bytes: Vec<u8>,
    max: usize,
    is_exceeded: bool,
}

impl io::Write for BoundedBuffer {
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        if self.bytes.len().saturating_add(more.len()) > self.max {
            self.is_exceeded = true;
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.extend_from_slice(more);
        Ok(more.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
