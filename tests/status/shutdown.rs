//! The order of a shutdown, its limit and its report.

use std::convert::Infallible;
use std::error::Error as _;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::post;
use http::Request;
use mainstay::Name;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::shutdown::{Shutdown, ShutdownConfig, Stop};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt as _;

const SECOND: Duration = Duration::from_secs(1);

/// Events, each with its second.
#[derive(Clone)]
struct Log(Instant, Arc<Mutex<Vec<(&'static str, u64)>>>);

impl Log {
    fn new() -> Self {
        Self(Instant::now(), Arc::default())
    }

    fn note(&self, event: &'static str) {
        let second = self.0.elapsed().as_secs();
        self.1.lock().unwrap().push((event, second));
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        self.1.lock().unwrap().clone()
    }

    /// Notes the stop, and ends `takes` later.
    async fn task(self, event: &'static str, stop: Stop, takes: Duration) {
        stop.await;
        self.note(event);
        sleep(takes).await;
    }
}

fn at_once() -> Shutdown {
    Shutdown::on(ready(()), ShutdownConfig::default()).unwrap()
}

/// Returns a router with a keyed handler at `/`.
fn keyed<F: Future<Output = ()> + Send + 'static>(
    registry: &Registry,
    handler: impl Fn() -> F + Clone + Send + Sync + 'static,
) -> Router {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let once = IdempotencyLayer::http("keys", IdempotencyConfig::at_most_once(), store).unwrap();
    let stack = Stack::server("shop").idempotency(once.single_tenant());
    let stack = stack.registry(registry).build().unwrap();
    Router::new().route("/", post(handler)).layer(stack)
}

async fn pay(app: Router) -> u16 {
    let request = Request::post("/").header("idempotency-key", "7");
    let response = app.oneshot(request.body(Body::empty()).unwrap()).await;
    response.unwrap().status().as_u16()
}

/// Starts a payment that takes this long, and leaves. Only the handler keeps the stack alive.
async fn abandon_payment(registry: &Registry, log: &Log, takes: Duration) {
    let log = log.clone();
    let app = keyed(registry, move || {
        let log = log.clone();
        async move {
            sleep(takes).await;
            log.note("booked");
        }
    });
    timeout(SECOND / 10, pay(app)).await.unwrap_err();
}

async fn readiness(health: &Health) -> u16 {
    let request = Request::get("/health/ready").body(Body::empty()).unwrap();
    let response = health.probes().oneshot(request).await;
    response.unwrap().status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn readiness_servers_handlers_and_workers_end_in_order() {
    let (registry, log) = (Registry::new(), Log::new());
    let health = Health::new(&registry);
    abandon_payment(&registry, &log, 12 * SECOND).await;
    let shutdown = Shutdown::on(sleep(2 * SECOND), ShutdownConfig::default())
        .unwrap()
        .health(&health)
        .worker("sagas", |stop| log.clone().task("sagas", stop, SECOND))
        .server("http", |stop| log.clone().task("http", stop, SECOND))
        .worker("relay", |stop| log.clone().task("relay", stop, 3 * SECOND));
    let run = tokio::spawn(shutdown.run());

    sleep(SECOND).await;
    assert_eq!(readiness(&health).await, 200);
    sleep(2 * SECOND).await;
    assert_eq!(readiness(&health).await, 503);
    run.await.unwrap().unwrap();
    log.note("end");

    let mut events = log.events();
    events[2..4].sort_unstable();
    let workers = [("relay", 12), ("sagas", 12), ("end", 15)];
    assert_eq!(events[..2], [("http", 7), ("booked", 12)]);
    assert_eq!(events[2..], workers);
}

#[tokio::test(start_paused = true)]
async fn endless_work_is_cut_at_the_limit_and_reported() {
    let (registry, log) = (Registry::new(), Log::new());
    abandon_payment(&registry, &log, 3600 * SECOND).await;
    let (held, dropped) = oneshot::channel::<()>();
    let shutdown = Shutdown::on(ready(()), ShutdownConfig::default().limit(20 * SECOND))
        .unwrap()
        .registry(&registry)
        .registry(&registry)
        .server("download", |_| async move {
            pending::<()>().await;
            drop(held);
        })
        .worker("sagas", |stop| log.clone().task("sagas", stop, SECOND))
        .worker("relay", |_| pending::<()>());

    let error = shutdown.run().await.unwrap_err();
    log.note("end");

    assert_eq!(log.events(), [("sagas", 15), ("end", 20)]);
    assert_eq!(error.cut(), [Name::from("download"), Name::from("relay")]);
    assert_eq!(error.cut_handlers(), [(Name::from("shop"), 1)]);
    assert_eq!(
        error.to_string(),
        "the shutdown was not clean: download was cut, relay was cut, \
         keyed handlers of shop were cut: 1"
    );
    dropped.await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn slow_requests_may_use_the_time_of_the_workers() {
    let (registry, log) = (Registry::new(), Log::new());
    abandon_payment(&registry, &log, 24 * SECOND).await;
    let shutdown = at_once()
        .registry(&registry)
        .server("http", |stop| log.clone().task("http", stop, 22 * SECOND));
    shutdown.run().await.unwrap();
    assert_eq!(log.events(), [("http", 0), ("booked", 24)]);
}

#[tokio::test(start_paused = true)]
async fn keyed_layers_stay_open_until_the_workers_have_ended() {
    let registry = Registry::new();
    let (app, late) = (keyed(&registry, || ready(())), keyed(&registry, pending));
    let shutdown = at_once().registry(&registry).worker("relay", |stop| async {
        stop.await;
        assert_eq!(pay(app).await, 200);
    });
    shutdown.run().await.unwrap();
    assert_eq!(pay(late).await, 503);
}

#[tokio::test(start_paused = true)]
async fn failed_task_or_ended_server_begins_the_shutdown() {
    type Add = fn(Shutdown) -> Shutdown;
    let cases: [(Add, Option<&str>); 4] = [
        (|it| it.server("a", |_| ready(())), None),
        (
            |it| it.server("a", |_| ready(Err::<(), _>("in use"))),
            Some("in use"),
        ),
        (
            |it| it.worker("a", |stop| stop.cancels(ready(Err::<(), _>("gone")))),
            Some("gone"),
        ),
        (
            |it| it.worker("a", |_| async { assert_eq!(1, 2) }),
            Some("panicked"),
        ),
    ];
    for (add, cause) in cases {
        let log = Log::new();
        let shutdown = Shutdown::on(pending::<()>(), ShutdownConfig::default()).unwrap();
        let shutdown = shutdown.worker("sagas", |stop| log.clone().task("sagas", stop, SECOND));
        let ended = add(shutdown).run().await;
        assert_eq!(log.events(), [("sagas", 0)]);
        assert_eq!(ended.is_err(), cause.is_some());
        if let (Err(error), Some(cause)) = (ended, cause) {
            assert_eq!(error.failed()[0].0, Name::from("a"));
            assert!(error.source().unwrap().to_string().contains(cause));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn error_that_main_prints_has_no_secrets() {
    let failure = ready(Err::<(), _>("no reply from https://bank/hunter?key=hunter"));
    let shutdown = at_once().worker("poll", |_| failure);
    let printed = format!("{:?}", shutdown.run().await.unwrap_err());
    assert!(printed.contains("no reply from https://bank/"), "{printed}");
    assert!(!printed.contains("hunter"), "{printed}");
}

#[tokio::test(start_paused = true)]
async fn other_readiness_ends_before_the_notice() {
    let log = Log::new();
    let noted = log.clone();
    let shutdown = Shutdown::on(sleep(2 * SECOND), ShutdownConfig::default())
        .unwrap()
        .readiness("health", async move { noted.note("not serving") })
        .server("grpc", |stop| log.clone().task("grpc", stop, SECOND));
    shutdown.run().await.unwrap();
    assert_eq!(log.events(), [("not serving", 2), ("grpc", 7)]);
}

#[tokio::test(start_paused = true)]
async fn worker_that_is_done_does_not_begin_the_shutdown() {
    let shutdown = Shutdown::on(pending::<()>(), ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.worker("warm", |_| ready(()));
    timeout(3600 * SECOND, shutdown.run()).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn stop_stays_ready_and_cancels_an_endless_loop() {
    let shutdown = at_once().worker("cleanup", |mut stop| async move {
        let endless = stop.clone().cancels(pending::<Infallible>());
        endless.await.unwrap();
        (&mut stop).await;
        stop.clone().await;
        stop.await;
    });
    shutdown.run().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn notice_follows_the_limit_and_the_health() {
    let limit = |limit| ShutdownConfig::default().limit(limit);
    for (config, has_health, notice) in [
        (ShutdownConfig::default(), false, 0),
        (limit(10 * SECOND), true, 2),
        (limit(Duration::MAX), true, 5),
        (limit(Duration::from_nanos(1)), true, 0),
        (limit(20 * SECOND).notice(14 * SECOND), false, 14),
    ] {
        let log = Log::new();
        let mut shutdown = Shutdown::on(ready(()), config).unwrap();
        if has_health {
            shutdown = shutdown.health(&Health::new(&Registry::new()));
        }
        drop(shutdown.run().await);
        assert_eq!(log.0.elapsed().as_secs(), notice);
    }
}

#[test]
fn times_out_of_range_are_rejected() {
    let config = ShutdownConfig::default;
    for (config, field) in [
        (config().limit(Duration::ZERO), "limit"),
        (config().limit(20 * SECOND).notice(15 * SECOND), "notice"),
        (config().notice(Duration::MAX), "notice"),
    ] {
        assert_eq!(Shutdown::new(config).unwrap_err().field(), field);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn leader_releases_its_lease_before_the_end() {
    use mainstay::coordination::{CampaignError, LeaderElection};
    use tokio::sync::mpsc;

    let folder = std::env::temp_dir().join(format!("shutdown-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let [first, second] = [(); 2].map(|()| LeaderElection::in_folder("job", &folder).unwrap());
    let (leads, mut led) = mpsc::unbounded_channel();
    let signal = async move { led.recv().await };
    let shutdown = Shutdown::on(signal, ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.leader(&first, move |_| {
        leads.send(()).unwrap();
        pending::<()>()
    });

    shutdown.run().await.unwrap();

    assert_eq!(first.campaign().await.err(), Some(CampaignError::Stopped));
    assert!(second.try_campaign().await.unwrap().is_some());
    std::fs::remove_dir_all(folder).unwrap();
}

#[tokio::test(start_paused = true)]
async fn leaders_job_may_be_a_closure_that_loops_forever() {
    use mainstay::coordination::{CampaignError, LeaderElection};

    let election = LeaderElection::in_process("endless closure").unwrap();
    let shutdown = Shutdown::on(sleep(10 * SECOND), ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.leader(&election, async |_term| {
        loop {
            sleep(SECOND).await;
        }
    });
    shutdown.run().await.unwrap();
    assert_eq!(
        election.campaign().await.err(),
        Some(CampaignError::Stopped)
    );
}

/// A client of a real server leaves during a payment. The bank responds after the server has ended.
async fn payment_outlives_its_server(serve: fn(TcpListener, Router, Stop) -> Serving, h2: bool) {
    let (registry, log) = (Registry::new(), Log::new());
    let (charged, bank) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    let shared = (Arc::clone(&charged), Arc::clone(&bank), log.clone());
    let app = keyed(&registry, move || {
        let (charged, bank, log) = shared.clone();
        async move {
            charged.add_permits(1);
            drop(bank.acquire().await);
            tokio::task::yield_now().await;
            log.note("booked");
        }
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let leaves = async move {
        let mut client = reqwest::Client::builder().no_proxy();
        if h2 {
            client = client.http2_prior_knowledge();
        }
        let request = client.build().unwrap().post(format!("http://{address}/"));
        tokio::select! {
            response = request.header("idempotency-key", "7").send() => panic!("{response:?}"),
            _ = charged.acquire() => {}
        }
    };
    let shutdown = Shutdown::on(leaves, ShutdownConfig::default()).unwrap();
    let shutdown = shutdown
        .registry(&registry)
        .server("shop", |stop| async move {
            serve(listener, app, stop).await;
            TcpStream::connect(address).await.unwrap_err();
            bank.add_permits(1);
        });

    shutdown.run().await.unwrap();

    assert_eq!(log.events().len(), 1);
}

type Serving = futures::future::BoxFuture<'static, ()>;

#[tokio::test]
async fn axum_stops_and_the_abandoned_payment_is_booked() {
    let serve = |listener, app: Router, stop| -> Serving {
        let server = axum::serve(listener, app).with_graceful_shutdown(stop);
        Box::pin(async { server.await.unwrap() })
    };
    payment_outlives_its_server(serve, false).await;
}

#[tokio::test]
async fn tonic_stops_and_the_abandoned_payment_is_booked() {
    let serve = |listener, app: Router, stop| -> Serving {
        let incoming = tonic::transport::server::TcpIncoming::from(listener);
        let router = tonic::transport::Server::builder().add_routes(app.into());
        let server = router.serve_with_incoming_shutdown(incoming, stop);
        Box::pin(async { server.await.unwrap() })
    };
    payment_outlives_its_server(serve, true).await;
}

/// The recipe of `docs/status.md`.
#[tokio::test(start_paused = true)]
async fn worker_waits_for_spawned_tasks_or_is_named_as_cut() {
    for (takes, cut) in [(10 * SECOND, None), (60 * SECOND, Some("tasks"))] {
        let (log, tasks) = (Log::new(), tokio::sync::watch::Sender::new(()));
        let (open, saved) = (tasks.clone(), log.clone());
        let server = |stop: Stop| async move {
            stop.await;
            // The last request in flight spawns its task after the stop.
            sleep(SECOND).await;
            let running = open.subscribe();
            tokio::spawn(async move {
                sleep(takes).await;
                saved.note("saved");
                drop(running);
            });
        };
        let shutdown = at_once().server("http", server);
        let shutdown = shutdown.worker("tasks", |stop| async move {
            stop.await;
            tasks.closed().await;
        });
        let error = shutdown.run().await.err();
        assert_eq!(error.as_ref().map(|error| &*error.cut()[0]), cut);
        assert_eq!(log.events().contains(&("saved", 11)), cut.is_none());
    }
}
