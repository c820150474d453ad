//! Random histories of several nodes with one store. The store delays, loses and repeats
//! operations. Handlers are slow, panic or give up. Nodes die, clients leave, and keys are purged.
//! The effects and responses are checked against the guarantees.
//!
//! `MAINSTAY_SEED=<n>` runs a single history.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mainstay::idempotency::{
    ClientKey, Duplicates, Execution, IdempotencyConfig, OnLeaseExpired, Scoped,
};
use mainstay::{Deadline, Executed, Kind, Rejection, Rng, StackError};
use test_support::{SECOND, rounds, runtime, seeds};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{CallResult, Request, Response, TestLayer, TextCapture, layer_of};
use crate::history_log::{BODIES, Effect, HistoryLog, KEYS, TENANTS, claim_of};
use crate::map_store::{Fault, MapStore, Node, Op};

const HISTORIES: u64 = 10_000;
const LEASE: Duration = Duration::from_secs(10);
const CEILING: Duration = Duration::from_secs(40);
/// The time after which no new clients arrive, in milliseconds.
const COMING: u64 = 60_000;
/// Longer than every lease, wait and ceiling.
const PATIENCE: Duration = Duration::from_secs(600);

fn below(rng: &Rng, bound: u64) -> u64 {
    rng.bits() % bound
}

fn millis(rng: &Rng, bound: u64) -> Duration {
    Duration::from_millis(below(rng, bound))
}

fn pick<T: Copy>(rng: &Rng, from: &[T]) -> T {
    from[usize::try_from(below(rng, from.len() as u64)).unwrap()]
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Respond,
    Huge,
    /// The only end without an effect.
    RejectUnrun,
    RejectUnknown,
    Panic,
    PanicUnrun,
    UntilLost,
}

const ENDS: [End; 10] = [
    End::Respond,
    End::Respond,
    End::Respond,
    End::RejectUnrun,
    End::RejectUnrun,
    End::RejectUnknown,
    End::Huge,
    End::Panic,
    End::PanicUnrun,
    End::UntilLost,
];

/// A process with its own layer and its own connection to the store.
#[derive(Clone)]
struct Process {
    layer: TestLayer,
    dead: Arc<watch::Sender<bool>>,
    node: Node,
}

impl Process {
    fn start(store: &MapStore, config: IdempotencyConfig, rng: &Rng, store_failures: u64) -> Self {
        let node = store.node();
        let dead = Arc::new(watch::Sender::new(false));
        let (is_dead, faults) = (dead.subscribe(), Rng::seeded(rng.bits()));
        node.choose(move |_: Op| {
            if *is_dead.borrow() {
                return Fault::Hang;
            }
            if below(&faults, 100) >= store_failures {
                return Fault::None;
            }
            match below(&faults, 8) {
                0 => Fault::Error,
                1 => Fault::Hang,
                2 | 3 => Fault::LoseReply,
                4 => Fault::Delay(millis(&faults, 3000)),
                5 => Fault::SlowReply(millis(&faults, 3000)),
                6 => Fault::Twice,
                _ => Fault::Late(millis(&faults, 30_000)),
            }
        });
        let layer = layer_of("pay", config, TextCapture::default(), &node);
        let layer = layer.rng(Rng::seeded(rng.bits()));
        Self { layer, dead, node }
    }

    /// Calls the layer as a client whose connection ends with the process.
    async fn call(
        &self,
        log: &Arc<HistoryLog>,
        client: u64,
        request: Request,
        rng: Rng,
    ) -> Option<CallResult> {
        let (log, dead) = (Arc::clone(log), self.dead.subscribe());
        let handler_dies = self.dead.subscribe();
        let inner = tower::service_fn(move |request: Request| {
            let (log, rng) = (Arc::clone(&log), rng.clone());
            let dies = handler_dies.clone();
            async move {
                tokio::select! {
                    biased;
                    () = died(dies) => std::future::pending().await,
                    result = handle(&log, client, request, &rng) => result,
                }
            }
        });
        // Boxed, because the compiler cannot prove that such a generic call is `Send`.
        let service = BoxCloneSyncService::new(self.layer.layer(inner));
        let call = AssertUnwindSafe(service.oneshot(request)).catch_unwind();
        tokio::select! {
            biased;
            () = died(dead) => None,
            result = call => Some(result.unwrap_or_else(|_| Err("the handler panicked".into()))),
        }
    }
}

async fn died(mut dead: watch::Receiver<bool>) {
    drop(dead.wait_for(|dead| *dead).await);
}

async fn handle(log: &HistoryLog, client: u64, request: Request, rng: &Rng) -> CallResult {
    let execution = Execution::current().expect("the execution has a claim");
    let end = pick(rng, &ENDS);
    let slowness = pick(rng, &[10, 1000, 25_000]);
    sleep(millis(rng, slowness)).await;
    let reject = |executed| Rejection::new(Kind::CircuitOpen, executed, "inner".into()).into();
    match end {
        End::RejectUnrun => return Err(reject(Executed::No)),
        // Does not call the panic hook, which would print.
        End::PanicUnrun => resume_unwind(Box::new("scripted panic")),
        _ => {}
    }
    log.effects.lock().unwrap().push(Effect {
        client,
        tenant: request.tenant.unwrap(),
        key: request.key.clone().unwrap(),
        body: request.body,
        attempt: execution.attempt(),
    });
    sleep(millis(rng, slowness)).await;
    let text = |what: &str| format!("{what}{}", signature(&request, client));
    let response = |text| Response {
        text,
        is_replay: false,
        is_bypass: false,
    };
    match end {
        End::Respond => Ok(response(text(""))),
        End::Huge => Ok(response(text("huge "))),
        End::Panic => resume_unwind(Box::new("scripted panic")),
        End::UntilLost => {
            execution.clone().lease_lost().await;
            Err(reject(Executed::Unknown))
        }
        _ => Err(reject(Executed::Unknown)),
    }
}

/// Identifies the request of a response, and the run that produced it.
fn signature(request: &Request, client: u64) -> String {
    format!("{}#{client}", claim_of(request))
}

struct History {
    rng: Rng,
    config: IdempotencyConfig,
    store: MapStore,
    log: Arc<HistoryLog>,
    store_failures: u64,
}

impl History {
    fn new(seed: u64) -> Self {
        let rng = Rng::seeded(seed);
        let on_lapse = pick(
            &rng,
            &[OnLeaseExpired::Indeterminate, OnLeaseExpired::TakeOver],
        );
        let max = Duration::from_secs(1 + below(&rng, 40));
        let duplicates = pick(&rng, &[Duplicates::Refuse, Duplicates::Wait { max }]);
        let config = IdempotencyConfig::default()
            .lease(LEASE)
            .ceiling(CEILING)
            .on_lapse(on_lapse)
            .duplicates(duplicates)
            .strict_finish(below(&rng, 4) == 0);
        Self {
            config,
            store: MapStore::default(),
            log: Arc::default(),
            store_failures: pick(&rng, &[0, 5, 30, 70]),
            rng,
        }
    }

    fn request(&self) -> Request {
        Request {
            tenant: Some(pick(&self.rng, &TENANTS)),
            key: Some(pick(&self.rng, &KEYS).to_owned()),
            body: pick(&self.rng, &BODIES),
        }
    }

    fn is_once(&self) -> bool {
        self.config == self.config.on_lapse(OnLeaseExpired::Indeterminate)
    }

    fn start(&self) -> Process {
        Process::start(&self.store, self.config, &self.rng, self.store_failures)
    }

    async fn run(self) {
        let nodes = usize::try_from(1 + below(&self.rng, 3)).unwrap();
        let mut processes: Vec<_> = (0..nodes).map(|_| self.start()).collect();
        let mut clients = JoinSet::new();
        let mut times: Vec<_> = (0..4 + below(&self.rng, 10))
            .map(|_| below(&self.rng, COMING))
            .collect();
        times.sort_unstable();
        let mut now = 0;
        for (client, time) in (0..).zip(times) {
            sleep(Duration::from_millis(time - now)).await;
            now = time;
            let at = usize::try_from(below(&self.rng, nodes as u64)).unwrap();
            match below(&self.rng, 20) {
                0 => {
                    // The process dies, and another one replaces it.
                    processes[at].dead.send_replace(true);
                    processes[at] = self.start();
                }
                1 => self.purge(&processes[at]),
                _ => self.come(&mut clients, &processes[at], client),
            }
        }
        let ended = tokio::time::timeout(PATIENCE, async {
            while let Some(ended) = clients.join_next().await {
                ended.unwrap();
            }
        });
        assert!(ended.await.is_ok(), "a call is still pending");
        sleep(PATIENCE).await;
        for process in &processes {
            let snapshot = process.layer.handle().snapshot();
            assert_eq!((snapshot.executing(), snapshot.waiting()), (0, 0));
            let left = process.layer.handle().drain(Deadline::within(SECOND)).await;
            assert_eq!(left, 0);
        }
        self.nothing_is_pending().await;
        self.log.check(self.is_once());
    }

    fn come(&self, clients: &mut JoinSet<()>, process: &Process, client: u64) {
        let (process, log) = (process.clone(), Arc::clone(&self.log));
        let (request, rng) = (self.request(), Rng::seeded(self.rng.bits()));
        let leaves = (below(&self.rng, 5) == 0).then(|| millis(&self.rng, 20_000));
        clients.spawn(async move {
            let call = process.call(&log, client, request.clone(), rng);
            let result = tokio::time::timeout(leaves.unwrap_or(Duration::MAX), call).await;
            if let Ok(Some(result)) = result {
                log.results.lock().unwrap().push((client, request, result));
            }
        });
    }

    fn purge(&self, process: &Process) {
        let (tenant, key) = (pick(&self.rng, &TENANTS), pick(&self.rng, &KEYS));
        let client_key = ClientKey::of(key.as_bytes());
        let at = process
            .layer
            .handle()
            .store_key(Scoped::To(tenant), client_key);
        if process.node.store.purge(at.unwrap()) {
            let mut purges = self.log.purges.lock().unwrap();
            *purges.entry((tenant, key.to_owned())).or_default() += 1;
        }
    }

    /// Checks that no key stays pending: each one is done, has an unknown outcome, or runs again.
    async fn nothing_is_pending(&self) {
        let calm = layer_of(
            "pay",
            self.config,
            TextCapture::default(),
            &self.store.node(),
        );
        let quick =
            tower::service_fn(|_: Request| async { Err::<Response, _>(BoxError::from("")) });
        for tenant in TENANTS {
            for key in KEYS {
                let request = Request {
                    tenant: Some(tenant),
                    key: Some(key.to_owned()),
                    body: BODIES[0],
                };
                let result = calm.layer(quick).oneshot(request).await;
                let kind = result
                    .err()
                    .and_then(|error| Some(error.rejection()?.kind()));
                assert_ne!(
                    kind,
                    Some(Kind::InFlight),
                    "{tenant}/{key} is pending indefinitely"
                );
                if !self.is_once() {
                    assert_ne!(
                        kind,
                        Some(Kind::OutcomeUnknown),
                        "the lapsed claim was not taken over"
                    );
                }
            }
        }
    }
}

#[test]
fn random_histories_keep_all_guarantees() {
    // Uses two threads. Histories do not share state.
    std::thread::scope(|threads| {
        let play = |worker| {
            for seed in seeds(0..rounds(HISTORIES)) {
                if seed % 2 == worker {
                    runtime().block_on(History::new(seed).run());
                }
            }
        };
        let workers = [0, 1].map(|worker| threads.spawn(move || play(worker)));
        for worker in workers {
            worker.join().unwrap_or_else(|panic| resume_unwind(panic));
        }
    });
}
