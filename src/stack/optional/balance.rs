//! Adds the balancer to a client stack.

use tower::layer::util::Identity;

use crate::balance::BalanceLayer;
use crate::error::ErrorLayer;
use crate::stack::{ClientBuilder, Inner};

impl<Out, Retry, Mid, Bulkhead, Breaker, BodyTimeout, Timeout, Trace, Deadline, Around, Adapter>
    ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, Around, Adapter>,
    >
{
    /// Sends each attempt to one of several URLs; see [`balance`](crate::balance).
    ///
    /// The layer takes the position of [`around_attempt`](Self::around_attempt). Add a layer that
    /// signs requests after it, so that it sees the final URL.
    #[expect(clippy::type_complexity, reason = "the types of the layers")]
    pub fn balance<Classifier>(
        self,
        layer: BalanceLayer<Classifier>,
    ) -> ClientBuilder<
        Out,
        Retry,
        Mid,
        Bulkhead,
        Breaker,
        BodyTimeout,
        Timeout,
        Inner<Trace, Deadline, (Around, BalanceLayer<Classifier>), Adapter>,
    >
    where
        Adapter: FollowsUrls,
    {
        self.known_layer(|it| it.part(layer.handle()).around_attempt(layer))
    }
}

/// The error adapter of a stack whose transport sends a request to its URL.
#[diagnostic::on_unimplemented(
    message = "a channel of tonic ignores the URL of a request",
    note = "make `Balance::grpc` the transport, with one channel for each endpoint"
)]
pub trait FollowsUrls {}

impl FollowsUrls for ErrorLayer {}
impl FollowsUrls for Identity {}
