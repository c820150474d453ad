//! The replica as a tower service.

use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use mainstay::ConfigError;
use parking_lot::Mutex;
use tower::{BoxError, Service};

use crate::check_name;

use super::{
    Ask, Hashes, LEAVES_PER_BUCKET, MemoryStore, Node, PAGE, ReplicaId, ReplicaRequest,
    ReplicaResponse, ReplicaStore, Reply, VERSION,
};

/// The most layouts that a service keeps in memory. It reads others from the store again.
const CACHED_LAYOUTS: usize = 1024;

/// A replica: a service that responds from its store, for any number of registers.
///
/// It is always ready, and clones share the store. It trusts its callers, so the transport must
/// authenticate them.
#[derive(Debug)]
pub struct ReplicaService<S = MemoryStore> {
    shared: Arc<Shared<S>>,
}

#[derive(Debug)]
struct Shared<S> {
    store: S,
    layouts: Mutex<HashMap<String, String>>,
}

impl<S: ReplicaStore> ReplicaService<S> {
    /// Creates the replica that `store` belongs to.
    pub fn new(store: S) -> Self {
        let layouts = Mutex::default();
        let shared = Arc::new(Shared { store, layouts });
        Self { shared }
    }
}

impl<S> Clone for ReplicaService<S> {
    fn clone(&self) -> Self {
        let shared = Arc::clone(&self.shared);
        Self { shared }
    }
}

impl<S: ReplicaStore> Service<ReplicaRequest> for ReplicaService<S> {
    type Response = ReplicaResponse;
    type Error = ReplicaError;
    type Future = BoxFuture<'static, Result<ReplicaResponse, ReplicaError>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), ReplicaError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: ReplicaRequest) -> Self::Future {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let from = shared.store.id();
            check(&request).map_err(ReplicaError::Invalid)?;
            if request.to != from {
                let (meant, reached) = (request.to, from);
                return Err(ReplicaError::Misdirected { meant, reached });
            }
            shared.join(&request).await?;
            let reply = shared.reply(&request.register, &request.ask).await;
            Ok(ReplicaResponse {
                version: VERSION,
                from,
                incarnation: shared.store.incarnation(),
                reply: reply.map_err(ReplicaError::Store)?,
            })
        })
    }
}

impl<S: ReplicaStore> Shared<S> {
    /// Accepts only the first layout of a register. Quorums of two layouts need not overlap.
    async fn join(&self, request: &ReplicaRequest) -> Result<(), ReplicaError> {
        let (register, layout) = (&request.register, &request.layout);
        if self.layouts.lock().get(register) == Some(layout) {
            return Ok(());
        }
        let stored = self.store.join(register, layout).await;
        let stored = stored.map_err(ReplicaError::Store)?;
        if stored != *layout {
            let sent = layout.clone();
            return Err(ReplicaError::Layout { stored, sent });
        }
        let mut layouts = self.layouts.lock();
        if layouts.len() >= CACHED_LAYOUTS {
            layouts.clear();
        }
        layouts.insert(register.clone(), stored);
        Ok(())
    }

    async fn reply(&self, register: &str, ask: &Ask) -> Result<Reply, BoxError> {
        let store = &self.store;
        match ask {
            Ask::Get(key) => store.get(register, key).await.map(Reply::Entry),
            Ask::Put(key, entry) => store
                .put(register, key, entry)
                .await
                .map(|()| Reply::Stored),
            Ask::Hashes(node) => self.hashes(register, *node).await.map(Reply::Hashes),
            Ask::Tags(node, after) => {
                let tags = store.tags(register, node.leaves(), after.as_ref(), PAGE);
                tags.await.map(Reply::Tags)
            }
        }
    }

    /// Returns the hashes of a node's children. It reads entries only for a node within one bucket.
    /// A repair asks for such a node only if the replicas differ there.
    async fn hashes(&self, register: &str, node: Node) -> Result<Hashes, BoxError> {
        let mut hashes = Hashes::default();
        if node.is_above_buckets() {
            for (bucket, hash) in self.store.buckets(register).await? {
                node.add(&mut hashes, bucket.saturating_mul(LEAVES_PER_BUCKET), hash);
            }
            return Ok(hashes);
        }
        let mut after = None;
        loop {
            let page = self
                .store
                .tags(register, node.leaves(), after.as_ref(), PAGE);
            let mut page = page.await?;
            for (key, tag) in &page {
                node.add(&mut hashes, key.leaf(), key.digest(*tag));
            }
            if page.len() < PAGE.into() {
                return Ok(hashes);
            }
            after = page.pop().map(|(key, _)| key);
        }
    }
}

fn check(request: &ReplicaRequest) -> Result<(), ConfigError> {
    if request.version != VERSION {
        return Err(ConfigError::new("version", request.version, "1"));
    }
    check_name("register", &request.register)?;
    let is_plain = |byte: u8| byte.is_ascii_digit() || b" of,".contains(&byte);
    if !(1..=256).contains(&request.layout.len()) || !request.layout.bytes().all(is_plain) {
        let allowed = "a text such as `2 of 1,2,3`";
        return Err(ConfigError::new("layout", "malformed", allowed));
    }
    match &request.ask {
        Ask::Put(_, entry) => entry.check(),
        Ask::Get(_) | Ask::Hashes(_) | Ask::Tags(..) => Ok(()),
    }
}

/// Why a replica did not reply.
#[derive(Debug)]
#[non_exhaustive]
pub enum ReplicaError {
    /// A field of the request is out of range.
    Invalid(ConfigError),
    /// The request is for another replica.
    Misdirected {
        /// The id in the request.
        meant: ReplicaId,
        /// The id of this replica.
        reached: ReplicaId,
    },
    /// The register was first used with other members or another write quorum.
    Layout {
        /// The layout of the first request.
        stored: String,
        /// The layout of this request.
        sent: String,
    },
    /// The store failed. A write may have taken effect.
    Store(BoxError),
}

impl fmt::Display for ReplicaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(error) => error.fmt(f),
            Self::Misdirected { meant, reached } => write!(
                f,
                "a request for replica {meant} reached replica {reached}; check the addresses"
            ),
            Self::Layout { stored, sent } => write!(
                f,
                "the register writes to {stored}, but this client writes to {sent}; \
                 use the same members and write quorum, or another name"
            ),
            Self::Store(_) => f.write_str("the store of the replica failed"),
        }
    }
}

impl Error for ReplicaError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Store(source) => Some(&**source),
            Self::Invalid(_) | Self::Misdirected { .. } | Self::Layout { .. } => None,
        }
    }
}
