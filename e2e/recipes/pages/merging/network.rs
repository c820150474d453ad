//! Three nodes and three replicas, with links that a test can break.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use mainstay::Rng;
use mainstay_replication::clock::{HybridClock, HybridConfig};
use mainstay_replication::replica::{Ask, ReplicaRequest, ReplicaResponse};
use mainstay_replication::{MemoryStore, Register, RegisterConfig, ReplicaId, ReplicaService};
use tokio::time::{Instant, sleep};
use tower::{BoxError, ServiceExt as _, service_fn};

#[derive(Clone, Copy)]
pub(crate) enum Link {
    Up,
    Down,
    /// Delivers writes, and loses their responses.
    Mute,
    /// Fails writes, and delivers them after this time.
    Late(Duration),
}

#[derive(Clone)]
pub(crate) struct Network {
    /// From each node to each replica.
    links: Arc<Mutex<[[Link; 3]; 3]>>,
    replicas: [ReplicaService; 3],
    start: Instant,
    rng: Rng,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            links: Arc::new(Mutex::new([[Link::Up; 3]; 3])),
            replicas: [0, 1, 2].map(empty),
            start: Instant::now(),
            rng: Rng::seeded(seed),
        }
    }

    pub(crate) fn links(&self) -> MutexGuard<'_, [[Link; 3]; 3]> {
        self.links.lock().unwrap()
    }

    /// Lets each node reach only the replicas on its side. Replica `n` is beside node `n`.
    pub(crate) fn split(&self, sides: [u64; 3]) {
        let link = |from, to| if from == to { Link::Up } else { Link::Down };
        *self.links() = sides.map(|from| sides.map(|to| link(from, to)));
    }

    /// Ends all faults, and repairs the replicas.
    pub(crate) async fn heal(&self) {
        self.split([0; 3]);
        self.register(0).repair_once().await.unwrap();
    }

    /// Gives later clients an empty replica.
    pub(crate) fn replace(&mut self, id: u32) {
        self.replicas[id as usize] = empty(id);
    }

    pub(crate) fn register(&self, node: usize) -> Register {
        self.register_behind(node, Duration::ZERO)
    }

    /// Returns a new client. Its wall clock follows tokio's clock, less `lag`.
    pub(crate) fn register_behind(&self, node: usize, lag: Duration) -> Register {
        let (start, origin) = (self.start, Duration::from_secs(1_700_000_000));
        let wall_clock = move || SystemTime::UNIX_EPOCH + origin + start.elapsed() - lag;
        let clock = HybridClock::new(HybridConfig::default().wall_clock(wall_clock));
        let config = RegisterConfig::default().read(1).write(1);
        let config = config.eventual_with(clock).rng(self.rng.clone());
        let replicas = [0, 1, 2].map(|id| {
            let network = self.clone();
            let send = move |request| network.clone().send(node, request);
            (ReplicaId(id), service_fn(send))
        });
        Register::new("shop", replicas, config).unwrap()
    }

    async fn send(self, node: usize, request: ReplicaRequest) -> Result<ReplicaResponse, BoxError> {
        let to = request.to.0 as usize;
        let (link, is_write) = (self.links()[node][to], matches!(request.ask, Ask::Put(..)));
        let delivery = self.replicas[to].clone().oneshot(request);
        match link {
            Link::Down => {}
            Link::Mute if is_write => {
                delivery.await?;
                std::future::pending::<()>().await;
            }
            Link::Late(delay) if is_write => {
                tokio::spawn(async move {
                    sleep(delay).await;
                    delivery.await
                });
            }
            _ => return Ok(delivery.await?),
        }
        Err("the link is down".into())
    }
}

fn empty(id: u32) -> ReplicaService {
    ReplicaService::new(MemoryStore::new(ReplicaId(id)))
}
