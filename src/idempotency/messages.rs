//! Idempotency for message consumers: the message id as the key, and a record without a response.

use bytes::Bytes;

use crate::error::{Kind, StackError};

use super::{
    Capture, CaptureContext, ClientKey, Disposition, Fingerprint, OnError, Prepare, Unfit,
    Unreadable,
};

/// Uses the id of a message as its key.
///
/// Give each consumer of a queue its own layer name. Then two consumers of one message both process
/// it.
///
/// - A message that is in flight is rejected, so the consumer does not acknowledge it.
/// - A message that was already processed gets a response, but does not run again.
/// - If a consumer died, its message is rejected until the key expires or is purged, however often
///   it is delivered.
///
/// With [`at_least_once`](super::IdempotencyConfig::at_least_once), such a message runs again.
/// [`Execution::attempt`](super::Execution::attempt) returns the number of the attempt.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct ByMessageId<I, F = IdAlone> {
    id: I,
    fingerprint: F,
    is_required: bool,
}

impl<I> ByMessageId<I> {
    /// Finds the id with a closure `Fn(&Req) -> Option<impl AsRef<[u8]>>` that returns an owned
    /// value. For a reference into the message, use [`borrowed`](ByMessageId::borrowed).
    ///
    /// A message without an id, or with an empty one, is forwarded without a key. Many formats read
    /// a missing id as empty, and all such messages would share one key.
    pub const fn new(id: I) -> Self {
        Self {
            id,
            fingerprint: IdAlone,
            is_required: false,
        }
    }
}

impl ByMessageId<()> {
    /// Finds the id with a closure that returns a reference into the message. Otherwise it is the
    /// same as [`new`](Self::new), and both give the same keys.
    ///
    /// ```
    /// use mainstay::idempotency::ByMessageId;
    ///
    /// struct Message {
    ///     id: String,
    /// }
    ///
    /// let keys = ByMessageId::borrowed(|message: &Message| Some(message.id.as_str()));
    /// # drop(keys);
    /// ```
    pub fn borrowed<Req, N, I>(id: I) -> ByMessageId<impl Fn(&Req) -> Option<Vec<u8>> + Clone>
    where
        I: Fn(&Req) -> Option<&N> + Clone,
        N: AsRef<[u8]> + ?Sized,
    {
        ByMessageId::new(move |message: &Req| id(message).map(|id| id.as_ref().to_vec()))
    }
}

impl<I, F> ByMessageId<I, F> {
    /// Sets what a duplicate must share with the first message besides the id, with a closure
    /// `Fn(&Req) -> Fingerprint`. By default, the id alone identifies a message.
    pub fn fingerprint_by<G>(self, fingerprint: G) -> ByMessageId<I, G> {
        ByMessageId {
            id: self.id,
            fingerprint,
            is_required: self.is_required,
        }
    }

    /// Rejects a message without an id with [`Kind::KeyMissing`].
    pub fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
}

/// Computes the fingerprint of a message. Closures `Fn(&Req) -> Fingerprint` implement it.
pub trait Fingerprinting<Req>: Send + Sync + 'static {
    /// Returns the fingerprint of this message.
    fn of(&self, message: &Req) -> Fingerprint;
}

/// Only the id identifies a message. The default.
#[derive(Clone, Copy, Debug, Default)]
pub struct IdAlone;

impl<Req> Fingerprinting<Req> for IdAlone {
    fn of(&self, _message: &Req) -> Fingerprint {
        Fingerprint::KEY_ALONE
    }
}

impl<F, Req> Fingerprinting<Req> for F
where
    F: Fn(&Req) -> Fingerprint + Send + Sync + 'static,
{
    fn of(&self, message: &Req) -> Fingerprint {
        self(message)
    }
}

impl<Req, I, F, N> Prepare<Req> for ByMessageId<I, F>
where
    Req: Send,
    I: Fn(&Req) -> Option<N> + Send + Sync + 'static,
    N: AsRef<[u8]>,
    F: Fingerprinting<Req>,
{
    type Inner = Req;

    fn key(&self, message: &Req) -> Result<Option<ClientKey>, Unfit> {
        match (self.id)(message) {
            Some(id) if !id.as_ref().is_empty() => Ok(Some(ClientKey::of(id.as_ref()))),
            _ if self.is_required => Err(Unfit::new(Kind::KeyMissing)),
            _ => Ok(None),
        }
    }

    fn pass(&self, message: Req) -> Req {
        message
    }

    fn fingerprint(
        &self,
        message: Req,
    ) -> impl Future<Output = Result<(Req, Fingerprint), Unfit>> + Send {
        let fingerprint = self.fingerprint.of(&message);
        std::future::ready(Ok((message, fingerprint)))
    }
}

/// Keeps only the fact that a message was processed. A duplicate gets the default value of the
/// response type, **not the first response**. `RecordValue` stores and replays that response.
///
/// If the handler returns an error, the settings of the layer decide:
///
/// - With [`at_most_once`](super::IdempotencyConfig::at_most_once), the message does not run again,
///   because the handler may have done all its work before it failed. The next delivery is rejected
///   with [`ResultUnavailable`](crate::Kind::ResultUnavailable).
/// - With [`at_least_once`](super::IdempotencyConfig::at_least_once), the next delivery runs.
///
/// [`on_error`](Self::on_error) overrides this for all errors, and
/// [`Execution::release`](super::Execution::release) for a single one.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct DoneOnly<F = Defaulted> {
    response: F,
    /// If `None`, the value is derived from the settings of the layer.
    on_error: Option<OnError>,
}

impl DoneOnly {
    /// For response types that implement `Default`.
    pub const fn new() -> Self {
        Self {
            response: Defaulted,
            on_error: None,
        }
    }
}

impl Default for DoneOnly {
    fn default() -> Self {
        Self::new()
    }
}

impl<F> DoneOnly<F> {
    /// Responds to duplicates with the result of a closure `Fn() -> Res`.
    pub fn response<G>(self, response: G) -> DoneOnly<G> {
        DoneOnly {
            response,
            on_error: self.on_error,
        }
    }

    /// How to record an error of the handler. Default: [`CaptureContext::on_error`], which is
    /// derived from the settings of the layer.
    pub const fn on_error(mut self, on_error: OnError) -> Self {
        self.on_error = Some(on_error);
        self
    }
}

/// Creates the response to a duplicate. Closures `Fn() -> Res` implement it.
pub trait Acknowledgement<Res>: Send + Sync + 'static {
    /// Returns the response.
    fn make(&self) -> Res;
}

/// Responds to duplicates with the default value of the response type.
#[derive(Clone, Copy, Debug, Default)]
pub struct Defaulted;

impl<Res: Default> Acknowledgement<Res> for Defaulted {
    fn make(&self) -> Res {
        Res::default()
    }
}

impl<F, Res> Acknowledgement<Res> for F
where
    F: Fn() -> Res + Send + Sync + 'static,
{
    fn make(&self) -> Res {
        self()
    }
}

impl<Res, Err, F> Capture<Res, Err> for DoneOnly<F>
where
    Res: Send,
    Err: StackError + Send,
    F: Acknowledgement<Res>,
{
    type Outer = Res;

    fn capture(
        &self,
        result: Result<Res, Err>,
        context: CaptureContext,
    ) -> impl Future<Output = (Result<Res, Err>, Disposition)> + Send {
        let disposition = match &result {
            Ok(_) => Disposition::Keep(Bytes::new()),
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

    fn replay(&self, _record: Bytes) -> Result<Res, Unreadable> {
        Ok(self.response.make())
    }
}
