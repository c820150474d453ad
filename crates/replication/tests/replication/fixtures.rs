//! Replicas in memory behind links that a test can break.

use std::error::Error;
use std::iter;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use mainstay_replication::replica::{Ask, Entry, ReplicaRequest, ReplicaResponse, Reply, Tag};
use mainstay_replication::{MemoryStore, Register, RegisterConfig, ReplicaId, ReplicaService};
use tokio::time::sleep;
use tower::util::BoxCloneService;
use tower::{BoxError, ServiceExt as _, service_fn};

/// Returns `thorough` with `MAINSTAY_THOROUGH=1`.
pub(crate) fn size(usual: u64, thorough: u64) -> u64 {
    let is_thorough = std::env::var_os("MAINSTAY_THOROUGH").is_some_and(|set| set == "1");
    if is_thorough { thorough } else { usual }
}

#[derive(Clone, Copy)]
pub(crate) enum State {
    Up,
    Down,
    /// Responds to reads only.
    ReadOnly,
    Hung,
    Slow,
    /// Changes each response.
    Faulty(fn(&mut ReplicaResponse)),
}

pub(crate) struct Link {
    pub(crate) replica: ReplicaService,
    pub(crate) state: State,
    pub(crate) calls: usize,
    /// The hashes and tags in all requests and responses.
    pub(crate) exchanged: usize,
    /// Each running call has a clone.
    pub(crate) running: Arc<()>,
}

/// Three replicas with the ids 0, 1 and 2.
pub(crate) struct Cluster([Arc<Mutex<Link>>; 3]);

impl Cluster {
    pub(crate) fn new() -> Self {
        Self([0, 1, 2].map(|id| {
            Arc::new(Mutex::new(Link {
                replica: empty(id),
                state: State::Up,
                calls: 0,
                exchanged: 0,
                running: Arc::default(),
            }))
        }))
    }

    pub(crate) fn link(&self, id: u32) -> std::sync::MutexGuard<'_, Link> {
        self.0[id as usize].lock().unwrap()
    }

    pub(crate) fn set(&self, states: [State; 3]) {
        for (id, state) in (0..).zip(states) {
            self.link(id).state = state;
        }
    }

    pub(crate) fn service(
        &self,
        id: u32,
    ) -> BoxCloneService<ReplicaRequest, ReplicaResponse, BoxError> {
        let link = Arc::clone(&self.0[id as usize]);
        BoxCloneService::new(service_fn(move |request| send(Arc::clone(&link), request)))
    }

    pub(crate) fn register(&self) -> Register {
        self.register_with("flags", RegisterConfig::default())
    }

    pub(crate) fn register_with(&self, name: &str, config: RegisterConfig) -> Register {
        let replicas = [0, 1, 2].map(|id| (ReplicaId(id), self.service(id)));
        Register::new(name, replicas, config).unwrap()
    }

    /// Sends a request past the link.
    pub(crate) async fn ask(&self, id: u32, ask: Ask) -> Result<Reply, BoxError> {
        let replica = self.link(id).replica.clone();
        Ok(replica.oneshot(request(id, ask)).await?.reply)
    }

    pub(crate) async fn put(&self, id: u32, key: &str, counter: u64, value: &'static str) {
        let ask = Ask::Put(key.parse().unwrap(), entry(counter, value));
        self.ask(id, ask).await.unwrap();
    }

    /// Returns the value on each replica.
    pub(crate) async fn values(&self, key: &str) -> Vec<Option<Bytes>> {
        let mut values = Vec::new();
        for id in 0..3 {
            match self.ask(id, Ask::Get(key.parse().unwrap())).await.unwrap() {
                Reply::Entry(entry) => values.push(entry.and_then(|entry| entry.value)),
                reply => panic!("{reply:?}"),
            }
        }
        values
    }
}

async fn send(
    link: Arc<Mutex<Link>>,
    request: ReplicaRequest,
) -> Result<ReplicaResponse, BoxError> {
    let is_put = matches!(request.ask, Ask::Put(..));
    let (replica, state, _running) = {
        let mut link = link.lock().unwrap();
        link.calls += 1;
        link.exchanged += usize::from(is_put);
        (link.replica.clone(), link.state, Arc::clone(&link.running))
    };
    match state {
        State::Down => return Err("down".into()),
        State::ReadOnly if is_put => return Err("read only".into()),
        State::Hung => std::future::pending().await,
        State::Slow => sleep(Duration::from_secs(1)).await,
        State::Up | State::ReadOnly | State::Faulty(_) => {}
    }
    let mut response = replica.oneshot(request).await?;
    link.lock().unwrap().exchanged += match &response.reply {
        Reply::Hashes(hashes) => hashes.len(),
        Reply::Tags(tags) => tags.len(),
        Reply::Entry(_) => 1,
        _ => 0,
    };
    if let State::Faulty(change) = state {
        change(&mut response);
    }
    Ok(response)
}

pub(crate) fn empty(id: u32) -> ReplicaService {
    ReplicaService::new(MemoryStore::new(ReplicaId(id)))
}

pub(crate) fn request(to: u32, ask: Ask) -> ReplicaRequest {
    ReplicaRequest {
        version: 1,
        to: ReplicaId(to),
        register: "flags".into(),
        layout: "2 of 0,1,2".into(),
        ask,
    }
}

pub(crate) fn entry(counter: u64, value: &'static str) -> Entry {
    let tag = Tag {
        counter,
        nonce: 255,
    };
    Entry {
        tag,
        value: some(value),
    }
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "compared with the result of a read"
)]
pub(crate) fn some(value: &'static str) -> Option<Bytes> {
    Some(value.into())
}

/// Asserts that the text of an error and its causes contains `part`.
#[track_caller]
pub(crate) fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl Into<BoxError>>, part: &str) {
    let error = result.map_err(Into::into).unwrap_err();
    let causes = iter::successors(Some(&*error as &dyn Error), |error| (*error).source());
    let text = causes
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ");
    assert!(text.contains(part), "{text}");
}
