//! Copies newer entries to the replicas that missed them: after a read, and by the hash tree.
//!
//! A repair only stores entries that a replica already has. So it is safe beside other repairs and
//! all operations.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{join_all, select};
use mainstay::Executed;
use mainstay::telemetry::with_metrics_adapter;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use tower::BoxError;

use crate::replica::{Entry, Hashes, Key, Node, PAGE, Tag};
use crate::{Register, RegisterError, ReplicaId};

use super::peer::{Call, Peer};
use super::round::{Failures, Round};
use super::tag;

/// The most keys that a repair copies at the same time.
const COPIES: usize = 8;

impl Register {
    /// Repairs the replicas until `shutdown` ends, with a pause of `repair_interval` after each
    /// repair. Run it in a task of at least one process.
    pub async fn repair(self, shutdown: impl Future) {
        let repairs = async {
            loop {
                // Each replica that fails is logged and counted.
                self.repair_once().await.ok();
                sleep(self.config.repair_interval).await;
            }
        };
        select(pin!(shutdown), pin!(repairs)).await;
    }

    /// Compares all replicas, and gives each one the newest entry of every key. Returns the number
    /// of copies.
    ///
    /// # Errors
    /// Returns an error if a replica failed. The other replicas and keys are still repaired.
    pub async fn repair_once(&self) -> Result<u64, RegisterError> {
        let mut repair = Repair {
            register: self,
            peers: self.peers.to_vec(),
            failures: Vec::new(),
            copies: 0,
        };
        repair.walk().await;
        let result = if repair.failures.is_empty() {
            Ok(repair.copies)
        } else {
            Err(Failures(repair.failures).error(self.peers.len(), Executed::No))
        };
        self.counted("repair", result)
    }

    /// Copies the entry of a key from the first holder that can read it to other replicas.
    async fn copy(&self, key: &Key, holders: Vec<Arc<Peer>>, to: Vec<Arc<Peer>>) -> Round<()> {
        let (mut round, mut failures) = (Round::default(), Vec::new());
        for from in holders {
            let found = from.get(key, self.deadline()).await;
            match found.and_then(|entry| Ok(entry.ok_or("the replica has lost an entry")?)) {
                Ok(entry) => {
                    round = Round::new(&to, |peer| peer.put(key, &entry, self.deadline()));
                    break;
                }
                Err(error) => failures.push((from.id, error)),
            }
        }
        round.all().await;
        round.failures.extend(failures);
        round
    }
}

/// One comparison of all replicas.
struct Repair<'a> {
    register: &'a Register,
    /// The replicas that still respond. So a replica that hangs costs only one timeout.
    peers: Vec<Arc<Peer>>,
    /// The first failure of each replica.
    failures: Vec<(ReplicaId, BoxError)>,
    copies: u64,
}

impl Repair<'_> {
    /// Descends into the nodes where the replicas differ.
    async fn walk(&mut self) {
        let mut open = vec![Node::ROOT];
        while let Some(node) = open.pop() {
            let replies = self.ask(|peer, until| peer.hashes(node, until)).await;
            // The keys of a new replica must not depend on the hashes that the others have stored.
            let is_empty = |(_, hashes): &(_, Hashes)| *hashes == Hashes::default();
            if node == Node::ROOT && replies.iter().any(is_empty) {
                return self.compare(node).await;
            }
            for (at, child) in node.children().enumerate() {
                let hashes = replies.iter().filter(|(peer, _)| self.includes(peer));
                let hashes = hashes.filter_map(|(_, hashes)| hashes.get(at).copied());
                let (least, most) = (hashes.clone().min(), hashes.max());
                if least == most {
                    continue;
                }
                // A replica with an empty node needs all of its keys, so deeper hashes are useless.
                if child.is_leaf() || least == Some(0) {
                    self.compare(child).await;
                } else {
                    open.push(child);
                }
            }
        }
    }

    /// Compares the tags below a node, page by page.
    async fn compare(&mut self, node: Node) {
        let mut after = None;
        while self.peers.len() > 1 {
            let pages = self
                .ask(|peer, until| peer.tags(node, after.clone(), until))
                .await;
            // The keys after the end of a full page are unknown for that replica.
            let full = pages
                .iter()
                .filter(|(_, page)| page.len() == usize::from(PAGE));
            let end = full.filter_map(|(_, page)| Some(&page.last()?.0)).min();
            let mut newest = BTreeMap::<&Key, (Tag, Vec<&Arc<Peer>>)>::new();
            for (peer, page) in &pages {
                for (key, tag) in page
                    .iter()
                    .take_while(|(key, _)| end.is_none_or(|end| key <= end))
                {
                    let (best, holders) = newest.entry(key).or_insert((*tag, Vec::new()));
                    if tag > best {
                        (*best, *holders) = (*tag, Vec::new());
                    }
                    if tag == best {
                        holders.push(peer);
                    }
                }
            }
            let outdated = newest
                .into_iter()
                .filter(|(_, (_, holders))| holders.len() < pages.len());
            let outdated: Vec<_> = outdated.map(|(key, (_, holders))| (key, holders)).collect();
            for keys in outdated.chunks(COPIES) {
                self.copy(keys).await;
            }
            after = end.cloned();
            if after.is_none() {
                return;
            }
        }
    }

    /// Copies each key from one of its holders to the other replicas.
    async fn copy(&mut self, keys: &[(&Key, Vec<&Arc<Peer>>)]) {
        let mut calls = Vec::new();
        for (key, holders) in keys {
            let is_holder = |peer: &Arc<Peer>| holders.iter().any(|holder| holder.id == peer.id);
            let (holders, to): (Vec<_>, Vec<_>) = self.peers.iter().cloned().partition(is_holder);
            if !to.is_empty() {
                calls.push(self.register.copy(key, holders, to));
            }
        }
        let (mut copied, until) = (0_u64, self.register.deadline());
        for round in join_all(calls).await {
            copied = copied.saturating_add(round.replies.len() as u64);
            // A replica that rejects one key, for example for its size, may accept the others.
            if Instant::now() < until {
                self.record(round.failures);
            } else {
                self.exclude(round.failures);
            }
        }
        self.copies = self.copies.saturating_add(copied);
        let name = Arc::clone(&self.register.name);
        with_metrics_adapter(
            || metrics::counter!("mainstay_register_repair_copies_total", "name" => name),
        )
        .increment(copied);
    }

    async fn ask<T: Send + 'static>(
        &mut self,
        call: impl Fn(&Arc<Peer>, Instant) -> Call<T>,
    ) -> Vec<(Arc<Peer>, T)> {
        // Replicas in this process respond at once, so a long repair would block the thread.
        yield_now().await;
        let until = self.register.deadline();
        let mut round = Round::new(&self.peers, |peer| call(peer, until));
        round.all().await;
        self.exclude(round.failures);
        round.replies
    }

    fn includes(&self, peer: &Peer) -> bool {
        self.peers.iter().any(|included| included.id == peer.id)
    }

    fn exclude(&mut self, failures: Vec<(ReplicaId, BoxError)>) {
        self.peers
            .retain(|peer| failures.iter().all(|(id, _)| *id != peer.id));
        self.record(failures);
    }

    fn record(&mut self, failures: Vec<(ReplicaId, BoxError)>) {
        for (id, error) in failures {
            if self.failures.iter().all(|(known, _)| *known != id) {
                self.failures.push((id, error));
            }
        }
    }
}

/// Repairs a key in the background, with the early and the late replies of a read.
pub(super) fn after_read(
    key: &Key,
    returned: Option<&Entry>,
    round: Round<Option<Entry>>,
    until: Instant,
) {
    for (peer, found) in &round.replies {
        if let Some(entry) = returned.filter(|entry| Some(entry.tag) > tag(found.as_ref())) {
            peer.detach(peer.put(key, entry, until));
        }
    }
    let early: Arc<[_]> = round.replies.into_iter().map(|(peer, _)| peer).collect();
    for (peer, call) in round.pending {
        let (key, returned) = (key.clone(), returned.cloned());
        let (late, early) = (Arc::clone(&peer), Arc::clone(&early));
        peer.detach(async move {
            let found = call.await?;
            match (
                tag(found.as_ref()).cmp(&tag(returned.as_ref())),
                found,
                returned,
            ) {
                (Ordering::Less, _, Some(entry)) => late.put(&key, &entry, until).await?,
                (Ordering::Greater, Some(entry), _) => {
                    Round::new(&*early, |peer| peer.put(&key, &entry, until)).detach();
                }
                _ => {}
            }
            Ok::<(), BoxError>(())
        });
    }
}
