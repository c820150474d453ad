//! Processes compete for a lease while the leader and the server are stopped and killed.
//!
//! `MAINSTAY_ROUNDS` sets the number of faults.

#[path = "election/slow_link.rs"]
mod slow_link;
mod support;

use std::collections::HashMap;
use std::time::Duration;

use mainstay::coordination::{FencingToken, NodeId, TimingConfig};
use mainstay_redis::{RedisConfig, RedisLease};
use mainstay_store_tests::{Candidates, campaign, redis, rounds};
use redis::Script;
use redis::aio::ConnectionManager;

use support::connect;

const TTL: Duration = Duration::from_secs(1);

/// Writes with a token, unless the resource has seen a higher one. Logs each write that landed.
const WRITE: &str = "
    if tonumber(ARGV[1]) < tonumber(redis.call('GET', KEYS[1]) or 0) then return 0 end
    redis.call('SET', KEYS[1], ARGV[1])
    redis.call('RPUSH', KEYS[2], ARGV[1] .. ' ' .. ARGV[2])
    return 1";

#[tokio::test(flavor = "multi_thread")]
async fn no_late_write_lands() {
    let mut redis = redis(&[]).await;
    let address = redis.server.address();
    let candidates = Candidates::start(3, "candidate", vec![("REDIS", address.to_string())]);
    let seed = rand::random();
    println!("seed {seed}");
    let faults = rounds(6);
    let terms = candidates
        .survive(&mut redis.server, TTL, faults, seed)
        .await;

    let mut connection = connect(address).await;
    let log: Vec<String> = redis::cmd("LRANGE")
        .arg(&["log", "0", "-1"])
        .query_async(&mut connection)
        .await
        .unwrap();
    let (mut last, mut writers) = (0, HashMap::new());
    for line in &log {
        let (token, writer) = line.split_once(' ').unwrap();
        let token: u64 = token.parse().unwrap();
        assert!(token >= last, "{token} landed after {last}");
        let first = *writers.entry(token).or_insert(writer);
        assert_eq!(first, writer, "two processes have token {token}");
        last = token;
    }
    let median = terms.failovers.get(terms.failovers.len() / 2);
    println!(
        "{faults} faults, {} terms, {} writes, {} late writes rejected; failovers: {median:?}, at most {:?}",
        writers.len(),
        log.len(),
        terms.stale,
        terms.failovers.last(),
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a process of the test above"]
async fn candidate() {
    let address = std::env::var("REDIS").unwrap().parse().unwrap();
    let node = NodeId(std::env::var("NODE").unwrap().parse().unwrap());
    let connection = connect(address).await;
    let timing = TimingConfig::default().ttl(TTL);
    let config = RedisConfig::default().timing(timing).node(node);
    let lease = RedisLease::new("candidates", connection.clone(), config).unwrap();
    let script = Script::new(WRITE);
    let write = async |token| write(&script, &connection, token).await;
    campaign(lease, write).await;
}

/// Writes until the server responds. Returns true if the write landed.
async fn write(script: &Script, connection: &ConnectionManager, token: FencingToken) -> bool {
    let mut call = script.key("high");
    call.key("log").arg(token.number()).arg(std::process::id());
    loop {
        match call.invoke_async(&mut connection.clone()).await {
            Ok(has_landed) => return has_landed,
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}
