//! An attempt that tonic ends at the `max` of a deadline layer is a timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer, DeadlineLayer};
use mainstay::grpc::{self, IdempotentMethods};
use mainstay::hedge::HedgeConfig;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{Registry, Stack, TonicChannel};
use mainstay::{Deadline, Executed, Kind, Rejection};
use test_support::connection::connection;
use test_support::tonic_fixtures::{BytesCodec, Kit, one};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tonic::client::Grpc;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Status};
use tower::util::MapErr;
use tower::{BoxError, Layer as _};

const READ: &str = "/kit.Kit/Read";
const WRITE: &str = "/kit.Kit/Write";
const MAX: Duration = Duration::from_millis(200);

/// Starts a server, and returns the count of its attempts. `script` gets the number of earlier
/// attempts, and returns the duration and the code of this attempt.
fn serve(script: fn(u32) -> (Duration, Code)) -> (Channel, Arc<AtomicU32>) {
    let attempts = Arc::<AtomicU32>::default();
    let count = Arc::clone(&attempts);
    let kit = Kit::new(move |_, _| {
        let (takes, code) = script(count.fetch_add(1, SeqCst));
        async move {
            sleep(takes).await;
            match code {
                Code::Ok => Ok(one("done")),
                _ => Err(Status::new(code, "from the handler")),
            }
        }
    });
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(kit);
    tokio::spawn(router.serve_with_incoming(incoming));
    (channel, attempts)
}

const HANG: (Duration, Code) = (Duration::MAX, Code::Ok);
const QUICK: (Duration, Code) = (Duration::from_millis(20), Code::Ok);

fn reads() -> IdempotentMethods {
    IdempotentMethods::new([READ]).unwrap()
}

fn config(max: Duration) -> DeadlineClientConfig {
    DeadlineClientConfig::default().max(max)
}

/// The ways to give a client a `max`.
#[derive(Clone, Copy, Debug)]
enum Setup {
    Setter,
    ZeroMargin,
    BoxedErrors,
    File,
    SingleLayers,
}

const SETUPS: [Setup; 5] = [
    Setup::Setter,
    Setup::ZeroMargin,
    Setup::BoxedErrors,
    Setup::File,
    Setup::SingleLayers,
];

fn client(setup: Setup, channel: Channel) -> TonicChannel {
    let stack = Stack::tonic_client("kit", reads());
    let config = config(MAX);
    match setup {
        Setup::Setter => stack.send_deadline(config).build().unwrap().boxed(channel),
        Setup::ZeroMargin => {
            let stack = stack.send_deadline(config.margin(Duration::ZERO));
            stack.build().unwrap().boxed(channel)
        }
        Setup::BoxedErrors => {
            let stack = stack.send_deadline(config).boxed_errors().build().unwrap();
            stack.boxed(MapErr::new(channel, BoxError::from))
        }
        Setup::File => {
            let registry = Registry::new();
            let stack = stack.registry(&registry).build().unwrap();
            let file = "kit.deadline_client.max = '200ms'".parse::<toml::Table>();
            registry.apply(file.unwrap()).unwrap();
            stack.boxed(channel)
        }
        Setup::SingleLayers => {
            let layers = grpc::channel((
                RetryLayer::grpc("kit", 3).unwrap().replay(reads()),
                BreakerLayer::grpc("kit", BreakerConfig::default()).unwrap(),
                DeadlineClientLayer::grpc("kit", config).unwrap(),
            ));
            TonicChannel::new(layers.layer(channel))
        }
    }
}

async fn call(channel: &TonicChannel, path: &str) -> Result<(), Status> {
    let mut client = Grpc::new(channel.clone());
    client.ready().await?;
    let request = Request::new(Bytes::new());
    let response = client.unary(request, path.parse().unwrap(), BytesCodec);
    response.await.map(drop)
}

async fn rejection(channel: &TonicChannel, path: &str) -> Rejection {
    let status = call(channel, path).await.unwrap_err();
    let rejection = grpc::rejection(&status).cloned();
    rejection.unwrap_or_else(|| panic!("not a rejection: {status}"))
}

#[tokio::test(start_paused = true)]
async fn read_that_exceeds_max_is_retried() {
    for setup in SETUPS {
        let (channel, attempts) = serve(|earlier| if earlier == 0 { HANG } else { QUICK });
        let result = call(&client(setup, channel), READ).await;
        assert!(result.is_ok(), "{setup:?}: {result:?}");
        assert_eq!(attempts.load(SeqCst), 2, "{setup:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unlisted_write_is_sent_once_and_its_error_names_max() {
    for setup in SETUPS {
        let (channel, attempts) = serve(|_| HANG);
        let late = rejection(&client(setup, channel), WRITE).await;
        assert_eq!(late.kind(), Kind::Timeout, "{setup:?}");
        assert_eq!(late.executed(), Executed::Unknown);
        let text = "kit: the call took too long for `max` (200ms of 200ms)";
        assert_eq!(late.to_string(), text);
        assert_eq!(attempts.load(SeqCst), 1, "{setup:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn hung_server_gets_three_attempts_and_opens_the_circuit() {
    for setup in SETUPS {
        let (channel, attempts) = serve(|_| HANG);
        let client = client(setup, channel);
        let mut kinds = vec![rejection(&client, READ).await.kind()];
        assert_eq!(attempts.load(SeqCst), 3, "{setup:?}");
        for _ in 0..30 {
            kinds.push(rejection(&client, READ).await.kind());
        }
        assert!(kinds.contains(&Kind::CircuitOpen), "{setup:?}: {kinds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn status_from_the_server_just_before_max_is_kept() {
    const CODES: [Code; 2] = [Code::Cancelled, Code::DeadlineExceeded];
    for setup in SETUPS {
        let (channel, _) = serve(|earlier| (199 * MS, CODES[earlier as usize]));
        let client = client(setup, channel);
        for code in CODES {
            let status = call(&client, WRITE).await.unwrap_err();
            assert_eq!(status.code(), code, "{setup:?}");
            assert_eq!(status.message(), "from the handler");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn callers_deadline_up_to_max_is_not_a_timeout() {
    for setup in SETUPS {
        for time in [50 * MS, MAX] {
            let (channel, attempts) = serve(|_| HANG);
            let client = client(setup, channel);
            let late = Deadline::within(time).scope(rejection(&client, READ)).await;
            assert_eq!(late.kind(), Kind::DeadlineExceeded, "{setup:?}");
            assert_eq!(attempts.load(SeqCst), 1, "{setup:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn earlier_deadline_of_an_inner_layer_is_not_a_timeout() {
    let layers = grpc::channel((
        DeadlineClientLayer::grpc("outer", config(MAX)).unwrap(),
        DeadlineLayer::new(50 * MS).unwrap(),
        DeadlineClientLayer::grpc("inner", config(Duration::MAX)).unwrap(),
    ));
    let client = TonicChannel::new(layers.layer(serve(|_| HANG).0));
    let late = rejection(&client, READ).await;
    assert_eq!(late.kind(), Kind::DeadlineExceeded);
}

#[tokio::test(start_paused = true)]
async fn max_that_the_header_rounds_down_is_a_timeout() {
    for max in [MS / 2, 100 * SECOND + MS / 2, 200_000 * SECOND + 500 * MS] {
        let layer = DeadlineClientLayer::grpc("kit", config(max)).unwrap();
        let client = TonicChannel::new(grpc::channel(layer).layer(serve(|_| HANG).0));
        let late = rejection(&client, READ).await;
        assert_eq!(late.kind(), Kind::Timeout, "{max:?}");
        assert_eq!(late.limit_and_elapsed().unwrap().0, max);
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_still_wins_after_the_first_attempt_exceeds_max() {
    let (channel, attempts) = serve(|earlier| match earlier {
        100 => HANG,
        101 => (195 * MS, Code::Ok),
        _ => QUICK,
    });
    let stack = Stack::tonic_client("kit", reads())
        .hedge(HedgeConfig::default().window(60 * SECOND))
        .send_deadline(config(MAX));
    let client = stack.build().unwrap().boxed(channel);
    for _ in 0..=100 {
        call(&client, READ).await.unwrap();
    }
    assert_eq!(attempts.load(SeqCst), 102);
}

#[tokio::test(start_paused = true)]
async fn read_is_retried_if_its_hedge_exceeds_max_too() {
    let (channel, attempts) = serve(|earlier| match earlier {
        100 | 101 => HANG,
        _ => QUICK,
    });
    let stack = Stack::tonic_client("kit", reads())
        .retry(2)
        .hedge(HedgeConfig::default().window(60 * SECOND))
        .send_deadline(config(MAX));
    let client = stack.build().unwrap().boxed(channel);
    for _ in 0..=100 {
        call(&client, READ).await.unwrap();
    }
    assert_eq!(attempts.load(SeqCst), 103);
}

/// The remedies under "Time limits" in `src/grpc/mod.rs`.
#[tokio::test(start_paused = true)]
async fn deadline_or_retry_timeouts_ends_a_hung_read_at_max() {
    let stack = || Stack::tonic_client("kit", reads()).send_deadline(config(MAX));
    let with_deadline = stack().deadline(MAX).build().unwrap();
    let once = stack().retry(RetryConfig::default().retry_timeouts(false));
    for client in [
        with_deadline.boxed(serve(|_| HANG).0),
        once.build().unwrap().boxed(serve(|_| HANG).0),
    ] {
        let start = Instant::now();
        rejection(&client, READ).await;
        assert!(start.elapsed() <= MAX, "{:?}", start.elapsed());
    }
}

/// Makes 125 reads a second of 100 ms, of which one in ten hangs. Returns the number of healthy
/// reads that the bulkhead rejects.
async fn rejected_healthy_reads(permits: u32, retry: RetryConfig) -> usize {
    const HUNG_READ: &str = "/kit.Kit/Hang";
    let kit = Kit::new(|method, _| async move {
        sleep(if method == "Hang" { HANG.0 } else { 100 * MS }).await;
        Ok(one("done"))
    });
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(kit);
    tokio::spawn(router.serve_with_incoming(incoming));
    let stack = Stack::tonic_client("kit", IdempotentMethods::new([READ, HUNG_READ]).unwrap())
        .retry(retry)
        .bulkhead(permits)
        .send_deadline(config(MAX));
    let client = stack.build().unwrap().boxed(channel);

    let mut healthy = Vec::new();
    for number in 0..250 {
        let path = if number % 10 == 0 { HUNG_READ } else { READ };
        let client = client.clone();
        let read = tokio::spawn(async move { call(&client, path).await });
        if path == READ {
            healthy.push(read);
        }
        sleep(8 * MS).await;
    }
    let results = join_all(healthy).await;
    let failures: Vec<Status> = results
        .into_iter()
        .filter_map(|it| it.unwrap().err())
        .collect();
    for status in &failures {
        let kind = grpc::rejection(status).map(Rejection::kind);
        assert_eq!(kind, Some(Kind::BulkheadFull), "{status}");
    }
    failures.len()
}

#[tokio::test(start_paused = true)]
async fn retries_of_hung_reads_fill_a_tight_bulkhead() {
    assert_ne!(rejected_healthy_reads(16, RetryConfig::default()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn more_permits_spare_the_healthy_reads() {
    assert_eq!(rejected_healthy_reads(24, RetryConfig::default()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn turning_off_retry_timeouts_spares_the_healthy_reads() {
    let once = RetryConfig::default().retry_timeouts(false);
    assert_eq!(rejected_healthy_reads(16, once).await, 0);
}
