//! The stacks of gRPC clients and servers.

use tower::layer::util::Identity;

use crate::breaker::{BreakerConfig, BreakerLayer};
use crate::bulkhead::{BulkheadConfig, BulkheadLayer};
use crate::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use crate::error::ErrorLayer;
use crate::grpc::{
    AtTrailers, ByCode, ChannelLayer, CoverStream, IdempotentMethods, RespondLayer, StatusLayer,
};
use crate::http::{CoverBody, ReplayBodyLayer, RequestContext, UntilBodyEnd};
use crate::retry::{RetryConfig, RetryLayer};
use crate::timeout::{Fixed, TimeoutConfig, TimeoutLayer};
use crate::trace::TraceServerLayer;
use crate::value::Name;

use super::builder::valid;
use super::client::{Client, Inner, Middle, Outer};
use super::server::Server;
use super::{Part, Stack, StackBuilder};

/// The layers between a client that tonic has generated and its channel.
pub type TonicClient = Client<
    Outer<Identity, ReplayBodyLayer, StatusLayer>,
    RetryLayer<ByCode, IdempotentMethods, RequestContext>,
    Middle,
    BulkheadLayer<UntilBodyEnd, RequestContext, ByCode>,
    BreakerLayer<ByCode, RequestContext, AtTrailers>,
    Identity,
    TimeoutLayer<Fixed, RequestContext>,
    Inner<Identity, DeadlineClientLayer<CoverBody>, ChannelLayer>,
>;

/// The layers of a gRPC server.
pub type GrpcServer = Server<
    RespondLayer,
    TraceServerLayer,
    DeadlineServerLayer<CoverStream>,
    Identity,
    BulkheadLayer<UntilBodyEnd, RequestContext, ByCode>,
    TimeoutLayer<Fixed, RequestContext>,
    Identity,
    ErrorLayer,
>;

impl Stack {
    /// Starts the stack between a client that tonic has generated and its channel. Failures become
    /// a `tonic::Status`, and the time that is left is sent as `grpc-timeout`.
    ///
    /// `idempotent` names the methods that may run twice. Calls of other methods are retried only
    /// if they did not run.
    ///
    /// ```no_run
    /// use mainstay::grpc::IdempotentMethods;
    /// use mainstay::stack::Stack;
    /// use std::time::Duration;
    /// use tonic::transport::Endpoint;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let reads = IdempotentMethods::new(["/shop.Stock/Get"])?;
    /// let stack = Stack::tonic_client("stock", reads).timeout(Duration::from_secs(2)).build()?;
    /// let stock = stack.service(Endpoint::from_static("http://stock:50051").connect_lazy());
    /// // let client = StockClient::new(stock);
    /// # drop(stock);
    /// # Ok(())
    /// # }
    /// ```
    pub fn tonic_client(
        name: impl Into<Name>,
        idempotent: IdempotentMethods,
    ) -> StackBuilder<TonicClient> {
        let name = name.into();
        let retry = valid(RetryLayer::grpc(name.clone(), RetryConfig::default()));
        let bulkhead = valid(BulkheadLayer::grpc(name.clone(), BulkheadConfig::default()));
        let bulkhead = bulkhead.classify(ByCode::default());
        let breaker = valid(BreakerLayer::grpc(name.clone(), BreakerConfig::default()));
        let timeout = valid(TimeoutLayer::grpc(name.clone(), TimeoutConfig::default()));
        let config = DeadlineClientConfig::default();
        let deadline = valid(DeadlineClientLayer::grpc(name.clone(), config));
        let parts = vec![
            Part::Retry(retry.handle()),
            Part::Bulkhead(bulkhead.handle()),
            Part::Breaker(breaker.handle()),
            Part::Timeout(timeout.handle()),
            Part::DeadlineClient(deadline.handle()),
        ];
        let outer = (StatusLayer::new(), Identity::new(), ReplayBodyLayer::new());
        let inner = (Identity::new(), deadline, ChannelLayer::new());
        let retry = retry.replay(idempotent);
        let layers = (
            outer,
            retry,
            Middle::default(),
            bulkhead,
            breaker,
            Identity::new(),
            timeout,
            inner,
        );
        StackBuilder::new(name, Client::new(layers), parts)
    }

    /// Starts the stack of a gRPC server, for `tonic::transport::Server::layer` or for one service.
    /// Rejections become responses with a gRPC status.
    pub fn grpc_server(name: impl Into<Name>) -> StackBuilder<GrpcServer> {
        let name = name.into();
        let config = DeadlineServerConfig::default();
        let deadline = valid(DeadlineServerLayer::grpc(name.clone(), config));
        let bulkhead = valid(BulkheadLayer::grpc(name.clone(), BulkheadConfig::default()));
        let bulkhead = bulkhead.classify(ByCode::default()).for_server();
        let timeout = valid(TimeoutLayer::grpc(name.clone(), TimeoutConfig::default()));
        let parts = vec![
            Part::DeadlineServer(deadline.handle()),
            Part::Bulkhead(bulkhead.handle()),
            Part::Timeout(timeout.handle()),
        ];
        let trace = TraceServerLayer::new(name.clone());
        let (respond, error) = (RespondLayer::new(), ErrorLayer::new());
        let layers = (
            respond,
            trace,
            deadline,
            Identity::new(),
            bulkhead,
            timeout,
            Identity::new(),
            error,
        );
        StackBuilder::new(name, Server::new(layers), parts)
    }
}
