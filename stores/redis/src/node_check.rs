//! Makes the client of a cluster replace an unresponsive connection.
//!
//! The client reads the slots after a redirect or a broken connection, but not when a node stops
//! responding. While it connects, it sends no request to any node, and it waits for each node that
//! hangs. So this module forces a reconnect only if that can help.

use std::sync::Arc;
use std::time::Duration;

use redis::cluster_routing::{RoutingInfo, SingleNodeRoutingInfo, Slot};
use redis::{AsyncConnectionConfig, Client, Cmd, RedisError, RedisResult, Value};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::slots::{Address, Primaries, Slots, primary_of};

/// A node is unresponsive if a `PING` takes this long, and a second one takes `RESPONSE_TIMEOUT`.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(2);
/// The limit of the other requests of a check.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that the client needs to reconnect: 1 s for a hung node, and two rounds of handshakes.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(500);
/// The most nodes that one check asks for the slots.
const NODES_ASKED_MAX: usize = 3;

/// Checks the node of a request that got no response.
pub(crate) struct NodeChecker {
    pub(crate) slots: Arc<Slots>,
    /// Has one permit, so one check runs at a time.
    turn: Arc<Semaphore>,
}

// A panic releases the permit.
impl std::panic::RefUnwindSafe for NodeChecker {}

/// A cause of missing responses that a new connection can fix.
#[derive(Clone, Copy, Debug)]
enum Cause {
    /// The slot has a new primary. `asked_slot` is a slot of the node that reported this, if known.
    Replaced { asked_slot: Option<Slot> },
    /// The node responds on a new connection.
    DeadConnection,
    /// No node responds, so a new connection delays no request.
    NoNodeResponds,
}

impl NodeChecker {
    pub(crate) fn new(slots: Arc<Slots>) -> Self {
        let turn = Arc::new(Semaphore::new(1));
        Self { slots, turn }
    }

    /// Starts a check of the node of `key` in the background, unless a check is running.
    pub(crate) fn start_check(&self, key: &[u8]) {
        let turn = Arc::clone(&self.turn).try_acquire_owned();
        let (Ok(turn), Ok(runtime)) = (turn, Handle::try_current()) else {
            return;
        };
        let check = Check {
            slots: Arc::clone(&self.slots),
            slot: Slot::for_key(key),
            key: key.to_vec(),
        };
        runtime.spawn(async move {
            check.run().await;
            sleep(PAUSE).await;
            drop(turn);
        });
    }
}

struct Check {
    slots: Arc<Slots>,
    key: Vec<u8>,
    slot: Slot,
}

impl Check {
    async fn run(&self) {
        if self.responds(UNRESPONSIVE_AFTER).await {
            return;
        }
        let Some(cause) = self.cause().await else {
            return;
        };
        let cause_text = match cause {
            Cause::Replaced { .. } => "a silent primary was replaced",
            Cause::DeadConnection => "the connection to a primary is silent",
            Cause::NoNodeResponds => "no node responds",
        };
        tracing::warn!(target: "mainstay", cause = cause_text, "connecting to the Redis cluster again");
        self.reconnect().await;
        if self.responds(RECONNECT_TIMEOUT).await {
            self.slots.forget();
        } else if let Cause::Replaced {
            asked_slot: Some(asked_slot),
        } = cause
        {
            // The old primary may be the only node in the client's list. A redirect makes the
            // client read the slots. This is the last resort, because the client may ask the old
            // primary.
            let mut read = redis::cmd("HGET");
            read.arg(&self.key).arg("v");
            self.send(read, primary_of(asked_slot), RESPONSE_TIMEOUT)
                .await;
        }
    }

    /// Returns `None` if the node responds now, or if it hangs and is still the primary.
    async fn cause(&self) -> Option<Cause> {
        let known = self.slots.primaries();
        let mut reads = JoinSet::new();
        for asked_slot in self.slots_to_ask(known.as_deref()) {
            let node = asked_slot.map_or(SingleNodeRoutingInfo::Random, primary_of);
            let read = Arc::clone(&self.slots).read(node);
            reads.spawn(async move { Some((asked_slot, read.await?)) });
        }
        // Another store on the same connection may have reconnected already.
        if self.responds(RESPONSE_TIMEOUT).await {
            return None;
        }
        let Some((asked_slot, present)) = reads.join_all().await.into_iter().flatten().next()
        else {
            return Some(Cause::NoNodeResponds);
        };
        let primary = present.address(self.slot)?;
        if known.is_some_and(|known| known.address(self.slot) != Some(primary)) {
            return Some(Cause::Replaced { asked_slot });
        }
        accepts(primary).await.then_some(Cause::DeadConnection)
    }

    /// Returns slots of other primaries. `None` stands for any node.
    fn slots_to_ask(&self, known: Option<&Primaries>) -> Vec<Option<Slot>> {
        let others = known.into_iter().flat_map(|known| known.others(self.slot));
        let mut slots_to_ask: Vec<_> = others.map(Some).take(NODES_ASKED_MAX).collect();
        slots_to_ask.resize(NODES_ASKED_MAX, None);
        slots_to_ask
    }

    /// Returns false only if a `PING` to the slot's node times out. The client repairs a broken
    /// connection by itself.
    async fn responds(&self, limit: Duration) -> bool {
        let response = self.send(redis::cmd("PING"), primary_of(self.slot), limit);
        let response = response.await;
        response.is_some_and(|response| !response.is_err_and(|error| error.is_timeout()))
    }

    /// Forces the client to reconnect. It has no method for this, but it replaces all connections
    /// when a request names an unknown node. It opens no connection to that name.
    ///
    /// From `redis` 1.8.6, the client only rejects that request.
    async fn reconnect(&self) {
        let unknown = SingleNodeRoutingInfo::ByAddress {
            host: String::new(),
            port: 0,
        };
        // While the request waits, the client retries it, and connects again for each retry.
        let at_once = Duration::from_millis(1);
        self.send(redis::cmd("PING"), unknown, at_once).await;
    }

    async fn send(
        &self,
        command: Cmd,
        node: SingleNodeRoutingInfo,
        limit: Duration,
    ) -> Option<RedisResult<Value>> {
        let mut cluster = self.slots.cluster.clone();
        let response = cluster.route_command(command, RoutingInfo::SingleNode(node));
        timeout(limit, response).await.ok()
    }
}

/// Returns true if a node reacts to a new connection. This has neither a password nor TLS, so a
/// rejection counts too.
async fn accepts(node: &Address) -> bool {
    let ping = async {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        let client = Client::open(node.clone())?;
        let connection = client.get_multiplexed_async_connection_with_config(&config);
        redis::cmd("PING").exec_async(&mut connection.await?).await
    };
    let is_reaction = |error: RedisError| {
        let is_closed = error.is_connection_dropped() && !error.is_connection_refusal();
        is_closed || !error.is_io_error()
    };
    let response = timeout(UNRESPONSIVE_AFTER, ping).await;
    response.is_ok_and(|response| response.err().is_none_or(is_reaction))
}
