//! Finds the keys that can share a pipeline, because they are on the same node of a cluster.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redis::cluster_async::ClusterConnection;
use redis::cluster_routing::Slot;
use redis::{RedisError, Value};
use tokio::time::{Instant, timeout};

/// The shortest time between two requests for the slots, and the limit of one.
const INTERVAL: Duration = Duration::from_secs(1);

/// The nodes of the slots. A wrong entry costs a retry, because the node then redirects.
pub(crate) struct Slots {
    cluster: Option<ClusterConnection>,
    state: Mutex<State>,
}

enum State {
    /// There is one server.
    Single,
    /// The nodes are unknown, so each slot has its own lane.
    Unknown { last_read: Option<Instant> },
    /// The first slot of the node of each slot.
    Known(HashMap<Slot, Slot>),
}

impl Slots {
    pub(crate) fn new(cluster: Option<ClusterConnection>) -> Self {
        let state = match cluster {
            Some(_) => State::Unknown { last_read: None },
            None => State::Single,
        };
        Self {
            cluster,
            state: Mutex::new(state),
        }
    }

    /// Returns a slot that stands for the node of `key`, or `None` if there is one server.
    pub(crate) fn lane(self: &Arc<Self>, key: &[u8]) -> Option<Slot> {
        let slot = Slot::for_key(key);
        match &mut *self.state() {
            State::Single => None,
            State::Known(nodes) => Some(nodes.get(&slot).copied().unwrap_or(slot)),
            State::Unknown { last_read } => {
                if last_read.is_none_or(|last| last.elapsed() >= INTERVAL) {
                    *last_read = Some(Instant::now());
                    tokio::spawn(Arc::clone(self).read());
                }
                Some(slot)
            }
        }
    }

    /// Records that a pipeline had keys of several nodes.
    pub(crate) fn forget(&self) {
        let last_read = Some(Instant::now());
        *self.state() = State::Unknown { last_read };
    }

    async fn read(self: Arc<Self>) {
        let Some(mut cluster) = self.cluster.clone() else {
            return;
        };
        let mut request = redis::cmd("CLUSTER");
        let ranges = request.arg("SLOTS").query_async(&mut cluster);
        if let Ok(Ok(ranges)) = timeout(INTERVAL, ranges).await {
            *self.state() = State::Known(first_slots(ranges));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns true if a request failed because its pipeline had keys of several nodes.
pub(crate) fn is_misrouted(error: &RedisError) -> bool {
    matches!(
        error.code(),
        Some("CROSSSLOT" | "MOVED" | "ASK" | "TRYAGAIN")
    )
}

/// Reads the response to `CLUSTER SLOTS`: the first slot, the last slot and the primary of each
/// range.
fn first_slots(ranges: Vec<Vec<Value>>) -> HashMap<Slot, Slot> {
    let slot = |number: i64| Slot::new(number.try_into().ok()?);
    let mut nodes: Vec<(&Value, Slot)> = Vec::new();
    let mut slots = HashMap::new();
    for range in &ranges {
        let [Value::Int(first), Value::Int(last), node, ..] = &**range else {
            continue;
        };
        let known = nodes.iter().find(|(known, _)| *known == node);
        let Some(lane) = known.map(|(_, lane)| *lane).or_else(|| slot(*first)) else {
            continue;
        };
        if known.is_none() {
            nodes.push((node, lane));
        }
        slots.extend((*first..=*last).map_while(slot).map(|slot| (slot, lane)));
    }
    slots
}
