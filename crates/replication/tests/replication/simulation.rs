//! Runs the real clients and replicas on a paused clock, over a network that depends on a seed.
//!
//! Messages are lost, late, reordered and delivered twice. Replicas are cut off from one client or
//! from all. Clients cancel writes, and a repair runs beside them.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay::{Executed, Rng};
use mainstay_replication::replica::{Ask, ReplicaRequest, ReplicaResponse, Reply};
use mainstay_replication::{MemoryStore, Register, RegisterConfig, ReplicaId, ReplicaService};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, ServiceExt as _, service_fn};

use crate::history::{Event, Record};

/// N, R and W.
pub(crate) type Quorums = (u32, usize, usize);
pub(crate) const QUORUMS: [Quorums; 3] = [(3, 2, 2), (3, 1, 3), (5, 3, 3)];

const CLIENTS: u64 = 4;
const OPERATIONS: u64 = 4;

/// `Dropped` is the control case: it confirms the write-back of a read without sending it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteBack {
    Sent,
    Dropped,
}

struct World {
    rng: Rng,
    quorums: Quorums,
    write_back: WriteBack,
    replicas: Vec<ReplicaService>,
    start: Instant,
    lost_percent: u64,
    /// A replica, the client that it cannot reach or `None` for all, and the milliseconds.
    cuts: Vec<(u32, Option<u64>, Range<u128>)>,
    /// Orders calls and returns, also within a millisecond.
    steps: AtomicU64,
}

pub(crate) fn history(seed: u64, quorums: Quorums, write_back: WriteBack) -> Vec<Record> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let world = Arc::new(World::new(seed, quorums, write_back));
        if write_back == WriteBack::Sent && world.below(4) == 0 {
            let repairer = world.register(CLIENTS, WriteBack::Sent);
            tokio::spawn(repairer.repair(std::future::pending::<()>()));
        }
        let clients = (0..CLIENTS).map(|client| tokio::spawn(Arc::clone(&world).client(client)));
        let mut history = Vec::new();
        for client in clients.collect::<Vec<_>>() {
            history.extend(client.await.unwrap());
        }
        history
    })
}

impl World {
    fn new(seed: u64, quorums: Quorums, write_back: WriteBack) -> Self {
        let rng = Rng::seeded(seed);
        let cut = |_| {
            let replica = u32::try_from(rng.bits() % u64::from(quorums.0)).unwrap();
            let client = Some(rng.bits() % (2 * CLIENTS)).filter(|client| *client < CLIENTS);
            let from = u128::from(rng.bits() % 100);
            (replica, client, from..from + u128::from(rng.bits() % 60))
        };
        let replica = |id| ReplicaService::new(MemoryStore::new(ReplicaId(id)));
        Self {
            cuts: (0..rng.bits() % 4).map(cut).collect(),
            lost_percent: rng.bits() % 3 * 5,
            replicas: (0..quorums.0).map(replica).collect(),
            start: Instant::now(),
            steps: AtomicU64::new(0),
            rng,
            quorums,
            write_back,
        }
    }

    async fn client(self: Arc<Self>, client: u64) -> Vec<Record> {
        let writer = self.register(client, WriteBack::Sent);
        let reader = self.register(client, self.write_back);
        let mut history = Vec::new();
        for operation in 0..OPERATIONS {
            sleep(self.millis(6)).await;
            let called = self.step();
            if self.below(5) < 3 {
                if let Ok(value) = reader.read("key").await {
                    let value = value.map(|value| u64::from_be_bytes((*value).try_into().unwrap()));
                    history.push((called, Some(self.step()), Event::Read(value)));
                }
                continue;
            }
            let value = (self.below(8) > 0).then_some(client * OPERATIONS + operation);
            let write = async {
                match value {
                    Some(value) => writer.write("key", value.to_be_bytes().to_vec()).await,
                    None => writer.delete("key").await,
                }
            };
            let cancel_after = if self.below(5) == 0 {
                self.millis(15)
            } else {
                Duration::MAX
            };
            match timeout(cancel_after, write).await {
                Ok(Ok(())) => history.push((called, Some(self.step()), Event::Wrote(value))),
                // Left out, so the check fails if a read finds this value.
                Ok(Err(error)) if error.executed() == Executed::No => {}
                Ok(Err(_)) | Err(_) => history.push((called, None, Event::Wrote(value))),
            }
        }
        history
    }

    fn register(self: &Arc<Self>, client: u64, write_back: WriteBack) -> Register {
        let (members, read, write) = self.quorums;
        let world = Arc::clone(self);
        let link = service_fn(move |request| Arc::clone(&world).send(client, write_back, request));
        let links = (0..members).map(|id| (ReplicaId(id), link.clone()));
        let config = RegisterConfig::default().read(read).write(write);
        let config = config
            .timeout(Duration::from_millis(70))
            .rng(self.rng.clone());
        let config = config.repair_interval(Duration::from_millis(10));
        Register::new("simulated", links, config).unwrap()
    }

    async fn send(
        self: Arc<Self>,
        client: u64,
        write_back: WriteBack,
        request: ReplicaRequest,
    ) -> Result<ReplicaResponse, BoxError> {
        let replica = self.replicas[request.to.0 as usize].clone();
        if let (Ask::Put(key, _), WriteBack::Dropped) = (&request.ask, write_back) {
            let ask = Ask::Get(key.clone());
            let response = replica.oneshot(ReplicaRequest { ask, ..request }).await?;
            return Ok(ReplicaResponse {
                reply: Reply::Stored,
                ..response
            });
        }
        let (sender, response) = oneshot::channel();
        let is_silent = self.below(2) == 0;
        // In a task, because a message stays in the network after its call is dropped.
        tokio::spawn(async move {
            self.travel(client, request.to).await?;
            let response = replica.clone().oneshot(request.clone()).await.unwrap();
            if self.travel(client, request.to).await.is_some() {
                sender.send(response).ok();
            }
            if self.below(20) == 0 {
                sleep(self.millis(50)).await;
                replica.oneshot(request).await.unwrap();
            }
            Some(())
        });
        match response.await {
            Err(_) if is_silent => std::future::pending().await,
            response => Ok(response?),
        }
    }

    /// Delays a message. Returns `None` if it is lost.
    async fn travel(&self, client: u64, to: ReplicaId) -> Option<()> {
        sleep(self.millis(if self.below(4) == 0 { 30 } else { 3 })).await;
        let now = self.start.elapsed().as_millis();
        let is_cut = self.cuts.iter().any(|(replica, from, during)| {
            *replica == to.0 && from.is_none_or(|from| from == client) && during.contains(&now)
        });
        (!is_cut && self.below(100) >= self.lost_percent).then_some(())
    }

    fn step(&self) -> u64 {
        self.steps.fetch_add(1, Relaxed)
    }

    fn below(&self, end: u64) -> u64 {
        self.rng.bits() % end
    }

    fn millis(&self, end: u64) -> Duration {
        Duration::from_millis(self.below(end))
    }
}
