//! A connection to a cluster that the store can replace.

use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;
use redis::aio::ConnectionLike;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::{Cmd, Pipeline, RedisFuture, RedisResult, Value};
use tokio::runtime::Handle;

use crate::interval::Interval;

/// A connection to a Redis Cluster that recovers from an unresponsive node. Clones share it.
///
/// If a request of a store or a lease gets no response, that node is checked. If a new connection
/// can help, it replaces the old one for all clones. See [a cluster](crate#a-cluster).
///
/// Your own commands can use it too, but they start no check. Do not subscribe on it, because a new
/// connection has no subscriptions. It runs on the runtime that created it.
#[derive(Clone)]
pub struct RedisCluster {
    shared: Arc<Shared>,
}

struct Shared {
    current: Mutex<ClusterConnection>,
    /// `None` if the user has passed a plain `ClusterConnection`.
    connector: Option<Connector>,
}

/// The means to open another connection to the cluster.
pub(crate) struct Connector {
    pub(crate) client: ClusterClient,
    /// A connection ends with the runtime that opened it. The runtime of a request may end early,
    /// as the own thread of an election does.
    pub(crate) runtime: Handle,
    /// Limits the connection attempts of all stores and leases together.
    pub(crate) attempts: Interval,
}

impl RedisCluster {
    /// Connects to the cluster. It keeps `client`, and uses its nodes and settings for each new
    /// connection.
    ///
    /// # Errors
    /// If no listed node returns the slots, or if it is called outside of a tokio runtime.
    pub async fn open(client: ClusterClient) -> RedisResult<Self> {
        let runtime = Handle::try_current().map_err(io::Error::other)?;
        let connection = client.get_async_connection().await?;
        let connector = Connector {
            client,
            runtime,
            attempts: Interval::default(),
        };
        Ok(Self::new(connection, Some(connector)))
    }

    /// Wraps a connection that cannot be replaced, because its client is unknown.
    pub(crate) fn fixed(connection: ClusterConnection) -> Self {
        Self::new(connection, None)
    }

    fn new(connection: ClusterConnection, connector: Option<Connector>) -> Self {
        let current = Mutex::new(connection);
        let shared = Arc::new(Shared { current, connector });
        Self { shared }
    }

    pub(crate) fn connector(&self) -> Option<&Connector> {
        self.shared.connector.as_ref()
    }

    pub(crate) fn current(&self) -> ClusterConnection {
        self.shared.current.lock().clone()
    }

    /// Sends all further requests through `new`. Requests in flight keep the old connection open.
    pub(crate) fn replace(&self, new: ClusterConnection) {
        let old = std::mem::replace(&mut *self.shared.current.lock(), new);
        // The driver stops its task here, so the lock is released first.
        drop(old);
    }
}

impl ConnectionLike for RedisCluster {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async move { self.current().req_packed_command(command).await })
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(async move {
            let mut current = self.current();
            current.req_packed_commands(pipeline, offset, count).await
        })
    }

    fn get_db(&self) -> i64 {
        self.current().get_db()
    }
}

impl fmt::Debug for RedisCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisCluster").finish_non_exhaustive()
    }
}
