//! A rate limit that several processes share.
//!
//! `MAINSTAY_ROUNDS` sets the seconds of load before and after the restart of the server.

mod support;

use std::assert_matches;
use std::io::{BufRead as _, BufReader, Write as _};
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use mainstay::rate::{Meter, Rate, RateConfig, RateKey, RateLayer, RateStore as _, Sharing};
use mainstay::{Kind, StackError as _};
use mainstay_redis::{Connection, Error, RedisConfig, RedisConnection, RedisStore};
use mainstay_store_tests::{Engine, redis, rounds};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};
use tower::util::BoxCloneService;
use tower::{BoxError, Layer as _, ServiceExt as _};

use support::connect;

const HOUR: Duration = Duration::from_hours(1);

fn store<C: Connection>(connection: C) -> RedisStore<C> {
    RedisStore::new(connection, RedisConfig::default())
}

/// Charges one unit, which comes back in an hour, to limits with these bursts and least uses.
/// Returns the wait and the uses, rounded to hours.
async fn charge<const N: usize>(
    store: &RedisStore<impl Connection>,
    limits: [(u32, u32); N],
    max_wait: Duration,
) -> Result<(u64, [u64; N]), Error> {
    let mut meters = limits.map(|(burst, used)| Meter {
        id: burst.into(),
        unit: HOUR,
        price: HOUR,
        capacity: HOUR * burst,
        used: HOUR * used,
        unreported: Duration::ZERO,
    });
    let wait = store.charge("k", &mut meters, max_wait).await?;
    let hours = |time: Duration| (time.as_secs() + 1800) / 3600;
    Ok((hours(wait), meters.map(|meter| hours(meter.used))))
}

#[tokio::test]
async fn usage_stored_by_an_earlier_release_is_kept() {
    let redis = redis(&[]).await;
    let mut connection = connect(redis.server.address()).await;
    let sample = redis::Script::new(include_str!("formats/release-fa59e563.lua"));
    sample.invoke_async::<_, ()>(&mut connection).await.unwrap();
    let store = store(connection);
    let next = async || {
        charge(&store, [(5, 0), (9, 0)], Duration::ZERO)
            .await
            .unwrap()
    };
    assert_eq!(next().await, (0, [5, 3]));
    assert_eq!(next().await, (1, [5, 3]));
}

/// With the user of the page.
#[tokio::test]
async fn call_is_charged_to_all_limits_or_none() {
    let redis = redis(&[]).await;
    let address = redis.server.address();
    let mut admin = connect(address).await;
    let mut page = include_str!("../README.md").lines();
    let rule = page.find(|line| line.starts_with("ACL ")).unwrap();
    let mut permit = redis::Cmd::new();
    permit.arg(rule.split(' ').collect::<Vec<_>>());
    permit.exec_async(&mut admin).await.unwrap();
    let user = RedisConnection::open(format!("redis://billing:password@{address}/2"));
    redis::cmd("SELECT")
        .arg(2)
        .exec_async(&mut admin)
        .await
        .unwrap();
    let store = store(user.await.unwrap());

    // The first burst takes ten years to come back.
    let charge = async |used, max_wait| charge(&store, [(87_600, used), (2, 0)], max_wait).await;
    assert_eq!(charge(0, Duration::ZERO).await.unwrap(), (0, [1, 1]));
    assert_eq!(charge(0, Duration::ZERO).await.unwrap(), (0, [2, 2]));
    assert_eq!(charge(0, Duration::ZERO).await.unwrap(), (1, [2, 2]));
    assert_eq!(charge(0, HOUR).await.unwrap(), (1, [3, 3]));
    assert_eq!(charge(0, HOUR).await.unwrap(), (2, [3, 3]));
    // A rejected call also reports a use that the server has lost.
    assert_eq!(charge(87_000, HOUR).await.unwrap(), (2, [87_000, 3]));
    assert_eq!(charge(0, Duration::MAX).await.unwrap(), (2, [87_001, 4]));

    let mut expires = redis::cmd("TTL");
    let seconds: u64 = expires
        .arg("mainstay:rate:k")
        .query_async(&mut admin)
        .await
        .unwrap();
    assert_eq!((seconds + 1800) / 3600, 87_001);
    let mut newer = redis::cmd("HSET");
    newer
        .arg(&["mainstay:rate:k", "v", "2"])
        .exec_async(&mut admin)
        .await
        .unwrap();
    assert_matches!(charge(0, HOUR).await, Err(Error::Unreadable));
}

#[tokio::test]
async fn limit_fills_after_the_servers_clock_went_back() {
    let redis = redis(&[]).await;
    let mut connection = connect(redis.server.address()).await;
    // Written in the year 2100, with 50 ms to go.
    let mut write = redis::cmd("HSET");
    write.arg(&[
        "mainstay:rate:k",
        "v",
        "1",
        "1",
        "4102444800000000 50000000 3600000000000",
    ]);
    write.exec_async(&mut connection).await.unwrap();
    let store = store(connection);
    let charge = async || {
        let (price, capacity, used) = (HOUR, HOUR, Duration::ZERO);
        store
            .charge(
                "k",
                &mut [Meter {
                    id: 1,
                    unit: HOUR,
                    unreported: used,
                    price,
                    capacity,
                    used,
                }],
                used,
            )
            .await
            .unwrap()
    };
    let wait = charge().await;
    assert_eq!(wait, Duration::from_millis(50));
    sleep(wait).await;
    assert_eq!(charge().await, Duration::ZERO);
}

/// Creates one of ten processes. Its requests are their costs.
async fn replica(server: &Engine, limits: impl Into<RateConfig>, timeout: Duration) -> Replica {
    let sharing = Sharing::new(store(connect(server.server.address()).await), 10);
    let layer = RateLayer::shared("api", limits, sharing.timeout(timeout)).unwrap();
    let inner = tower::service_fn(|_: u32| std::future::ready(Ok::<_, BoxError>(())));
    BoxCloneService::new(layer.cost(|cost: &u32| *cost).layer(inner))
}

type Replica = BoxCloneService<u32, (), BoxError>;

/// Returns the number of calls that pass before the first rejection.
async fn pass(replica: &Replica) -> u32 {
    let mut passed = 0;
    while replica.clone().oneshot(1).await.is_ok() {
        passed += 1;
    }
    passed
}

#[tokio::test]
async fn used_units_survive_a_rolling_change() {
    let redis = redis(&[]).await;
    let old = replica(&redis, Rate::per_day(100), HOUR).await;
    old.clone().oneshot(60).await.unwrap();
    // A process without the limit of a day does not shorten the life of the key.
    let brief = replica(&redis, Rate::per_second(1_000), HOUR).await;
    brief.oneshot(1).await.unwrap();
    sleep(Duration::from_millis(20)).await;

    let tiny = replica(&redis, Rate::per_day(2), HOUR).await;
    let error = tiny.oneshot(1).await.unwrap_err();
    assert!(error.rejection().unwrap().retry_after().unwrap() < HOUR * 48);
    let lower = [Rate::per_second(1_000), Rate::per_day(90)];
    assert_eq!(pass(&replica(&redis, lower, HOUR).await).await, 30);
    assert_eq!(pass(&old).await, 10);
    assert_eq!(pass(&replica(&redis, lower, HOUR).await).await, 0);
    assert_eq!(
        pass(&replica(&redis, Rate::per_day(150), HOUR).await).await,
        50
    );
    assert_eq!(pass(&old).await, 0);
}

#[tokio::test]
async fn higher_limit_with_a_smaller_burst_keeps_the_units_left() {
    let redis = redis(&[]).await;
    // A process reports its known use less the timeout. A minute is far less than one unit.
    let old = replica(&redis, Rate::per_day(100), HOUR / 60).await;
    old.clone().oneshot(93).await.unwrap();
    let higher = replica(&redis, Rate::per_day(200).burst(10), HOUR).await;
    assert_eq!(pass(&higher).await, 7);
    assert!(pass(&old).await <= 7, "the old process remembers its use");
}

#[tokio::test]
async fn calls_during_a_stall_are_charged_once() {
    let redis = redis(&[]).await;
    let stalled = replica(&redis, Rate::per_day(1_000), Duration::from_secs(1)).await;
    let other = replica(&redis, Rate::per_day(1_000), HOUR).await;
    // Loads the script.
    other.clone().oneshot(100).await.unwrap();
    redis.server.pause();
    for cost in [20, 30, 40] {
        stalled.clone().oneshot(cost).await.unwrap();
    }
    redis.server.resume();
    // Until the next probe. The local share has no capacity for this call.
    sleep(Duration::from_secs(4)).await;
    stalled.oneshot(800).await.unwrap();
    assert_eq!(pass(&other).await, 10);
}

#[tokio::test]
async fn late_reply_neither_rejects_nor_overcharges() {
    let redis = redis(&[]).await;
    let other = replica(&redis, Rate::per_day(100), HOUR).await;
    // Loads the script.
    other.clone().oneshot(1).await.unwrap();
    let late = replica(&redis, Rate::per_day(100), Duration::from_millis(20)).await;
    redis.server.pause();
    let resume = async {
        sleep(Duration::from_millis(60)).await;
        redis.server.resume();
    };
    // The share admits one of them.
    let [first, second] = [10, 10].map(|cost| late.clone().oneshot(cost));
    let (first, second, ()) = tokio::join!(first, second, resume);
    assert!(first.is_ok() && second.is_ok());
    assert_eq!(pass(&other).await, 79);
}

#[tokio::test]
async fn lazy_connection_starts_while_the_server_is_down() {
    let mut redis = redis(&[]).await;
    redis.server.kill();
    let connection = RedisConnection::lazy(format!("redis://{}/2", redis.server.address()));
    let store = store(connection.unwrap());
    let sharing = Sharing::new(store, 10).timeout(HOUR);
    let layer = RateLayer::shared("api", Rate::per_day(100), sharing).unwrap();
    let inner = tower::service_fn(|_: u32| std::future::ready(Ok::<_, BoxError>(())));
    let replica = BoxCloneService::new(layer.layer(inner));
    assert_eq!(pass(&replica).await, 10);

    redis.server.restart().await;
    while replica.clone().oneshot(1).await.is_err() {
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(pass(&replica).await, 89);
}

#[test]
fn lazy_connection_needs_an_address_and_a_runtime() {
    for (url, cause) in [("127.0.0.1", "URL"), ("redis://127.0.0.1:1/", "runtime")] {
        let error = RedisConnection::lazy(url).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

/// Compiles only if each trait follows from the same trait of the connection.
#[test]
fn stores_have_the_auto_traits_of_their_connection() {
    macro_rules! check {
        ($($bound:path),*) => {$({
            const fn has<T: $bound>() {}
            const fn follows<C: $bound>() {
                has::<(RedisStore<C>, mainstay_redis::RedisLease<C>)>();
            }
            follows::<()>();
        })*};
    }
    check!(Send, Sync);
}

#[expect(
    clippy::disallowed_methods,
    reason = "several processes compare their times"
)]
fn seconds() -> f64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    now.unwrap().as_secs_f64()
}

/// Sends 1,000 calls a second between two lines of its input. Prints the number of admitted calls,
/// and the times of the first and the last call.
#[tokio::test]
#[ignore = "a process of `three_processes_admit_the_limit_through_a_restart`"]
async fn process() {
    let Ok(url) = std::env::var("REDIS") else {
        return;
    };
    let store = store(RedisConnection::open(url).await.unwrap());
    // A busy machine must not look like a server that is away.
    let sharing = Sharing::new(store, 3).timeout(Duration::from_millis(900));
    let layer = RateLayer::shared("api", Rate::per_second(1000), sharing).unwrap();
    let layer = layer.key(|tenant: &u64| Some(RateKey::of(tenant)));
    let service = layer.layer(tower::service_fn(|_| async { Ok::<_, BoxError>(()) }));
    let is_admitted = || {
        let call = service.clone().oneshot(7_u64);
        let call: Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>> = Box::pin(call);
        async move {
            let Err(error) = call.await else { return true };
            assert_eq!(error.rejection().unwrap().kind(), Kind::RateLimited);
            false
        }
    };
    let next_line = || tokio::task::spawn_blocking(|| std::io::stdin().lines().next());
    println!("\n> ready");
    next_line().await.unwrap();
    let (first, stop) = (seconds(), next_line());
    let (mut calls, mut ticks) = (JoinSet::new(), interval(Duration::from_millis(1)));
    while !stop.is_finished() {
        ticks.tick().await;
        calls.spawn(is_admitted());
    }
    let mut admitted = calls.join_all().await.into_iter().filter(|is| *is).count();
    // Leaves no units unused, however slow this process has been.
    let mut last = seconds();
    while is_admitted().await {
        (admitted, last) = (admitted + 1, seconds());
    }
    println!("> {admitted} {first} {last}");
}

/// Runs three processes during `events`. Returns their admitted calls as a fraction of the limit.
async fn load(server: &mut Engine, events: impl AsyncFnOnce(&mut Engine)) -> f64 {
    let start = |_| {
        let mut process = Command::new(std::env::current_exe().unwrap())
            .args(["process", "--exact", "--ignored", "--nocapture"])
            .env("REDIS", format!("redis://{}/", server.server.address()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut lines = lines.filter_map(|line| Some(line.unwrap().strip_prefix("> ")?.to_owned()));
        lines.next().expect("the process is ready");
        (process, lines)
    };
    let mut processes = [0, 1, 2].map(start);
    for (process, _) in &mut processes {
        writeln!(process.stdin.as_mut().unwrap()).unwrap();
    }
    events(server).await;
    for (process, _) in &mut processes {
        process.stdin = None;
    }
    let (mut admitted, mut first, mut last) = (0.0, f64::MAX, 0.0_f64);
    for (mut process, mut lines) in processes {
        let line = lines.next().expect("each call got an answer");
        let report: Vec<f64> = line.split(' ').map(|part| part.parse().unwrap()).collect();
        (admitted, first, last) = (
            admitted + report[0],
            first.min(report[1]),
            last.max(report[2]),
        );
        assert!(process.wait().unwrap().success());
    }
    // One burst, and the units of the time.
    admitted / (1000.0 + 1000.0 * (last - first))
}

#[tokio::test]
async fn three_processes_admit_the_limit_through_a_restart() {
    // The server loses its data when it is killed.
    let mut redis = redis(&["--appendonly", "no"]).await;
    let time = Duration::from_secs(rounds(2).try_into().unwrap());
    let steady = load(&mut redis, async |_| sleep(time * 2).await).await;
    println!("steady: {steady:.4} of the limit");
    assert!((0.98..=1.02).contains(&steady));

    // Until the limit is full again.
    sleep(Duration::from_secs(1)).await;
    let restart = async |redis: &mut Engine| {
        sleep(time).await;
        redis.server.kill();
        sleep(Duration::from_secs(2)).await;
        redis.server.restart().await;
        sleep(time).await;
    };
    let restarted = load(&mut redis, restart).await;
    println!("with a restart: {restarted:.4} of the limit");
    // The processes return to the server at different times, so this is less exact. A new burst
    // would add 14 %.
    assert!((0.95..=1.07).contains(&restarted));
    let mut connection = connect(redis.server.address()).await;
    let stats: String = redis::cmd("INFO")
        .arg("commandstats")
        .query_async(&mut connection)
        .await
        .unwrap();
    assert!(
        stats.contains("cmdstat_evalsha"),
        "the processes have returned"
    );
}
