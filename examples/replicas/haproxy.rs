//! Sends POSTs through the balancer and through `HAProxy`. Both check `/health/ready` each second.

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use mainstay::balance::{ActiveCheck, BalanceConfig, BalanceLayer, Endpoint};
use mainstay::stack::{HttpStack, SendWith, Stack};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};
use tower::BoxError;

use crate::TIMEOUT;
use crate::replica::{Replica, free_port};

/// Breaks one replica for this many seconds, and then restarts all, one by one. Fails if the
/// balancer loses more POSTs than `HAProxy` in either phase.
pub(crate) async fn compare(seconds: u64) -> Result<(), BoxError> {
    let mut replicas = Replica::start_all()?;
    let client = reqwest::Client::builder().no_proxy().build()?;
    let urls = replicas
        .iter()
        .map(|replica| Endpoint::url(replica.url()))
        .collect::<Result<Vec<_>, _>>()?;
    let balancer = BalanceLayer::http("orders", urls, BalanceConfig::default())?
        .active_check(ActiveCheck::reqwest(client.clone(), "/health/ready")?)?;
    let stack = Stack::client("orders")
        .timeout(TIMEOUT)
        .balance(balancer)
        .build()?;
    let stack: Arc<dyn HttpStack> = Arc::new(stack);
    let proxy = Haproxy::start(&replicas).await?;
    wait(5).await;

    println!(
        "{:<18}{:>6}{:>10}{:>9}",
        "lost POSTs", "of", "mainstay", "HAProxy"
    );
    let mut is_worse = false;
    for (phase, broken_for) in [("one is broken", Some(seconds)), ("rolling restart", None)] {
        let mut calls = JoinSet::new();
        tokio::select! {
            result = disturb(&mut replicas, broken_for) => result?,
            () = send(&client, &stack, proxy.port, &mut calls) => {}
        }
        let pairs = calls.join_all().await;
        let ours = pairs.iter().filter(|lost| lost.by_balancer).count();
        let theirs = pairs.iter().filter(|lost| lost.by_haproxy).count();
        println!("{phase:<18}{:>6}{ours:>10}{theirs:>9}", pairs.len());
        is_worse |= ours > theirs;
    }
    if is_worse {
        return Err("more POSTs were lost than behind HAProxy".into());
    }
    Ok(())
}

async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

async fn disturb(replicas: &mut [Replica; 3], broken_for: Option<u64>) -> Result<(), BoxError> {
    if let Some(seconds) = broken_for {
        replicas[0].put("/broken/true").await?;
        wait(seconds).await;
        replicas[0].put("/broken/false").await?;
        wait(10).await;
        return Ok(());
    }
    for replica in replicas {
        replica.put("/drain").await?;
        wait(3).await;
        replica.kill();
        wait(2).await;
        replica.restart().await?;
        wait(4).await;
    }
    Ok(())
}

/// The result of two POSTs that were sent at the same time.
struct Lost {
    by_balancer: bool,
    by_haproxy: bool,
}

/// Sends 20 POSTs a second each way, until this future is dropped.
async fn send(
    client: &reqwest::Client,
    stack: &Arc<dyn HttpStack>,
    port: u16,
    calls: &mut JoinSet<Lost>,
) {
    let mut ticks = interval(Duration::from_millis(50));
    loop {
        ticks.tick().await;
        let ours = client.post("http://orders/orders").body("tea");
        let theirs = client
            .post(format!("http://127.0.0.1:{port}/orders"))
            .body("tea");
        let stack = Arc::clone(stack);
        calls.spawn(async move {
            let (ours, theirs) = tokio::join!(ours.send_with(&stack), theirs.send());
            Lost {
                by_balancer: !ours.is_ok_and(|response| response.status().is_success()),
                by_haproxy: !theirs.is_ok_and(|response| response.status().is_success()),
            }
        });
    }
}

/// A process of `HAProxy`. It is killed when this is dropped.
struct Haproxy {
    process: Child,
    port: u16,
}

impl Haproxy {
    async fn start(replicas: &[Replica]) -> Result<Self, BoxError> {
        let port = free_port()?;
        let process = Command::new("haproxy")
            .args(["-q", "-db", "-f", "/dev/stdin"])
            .stdin(Stdio::piped())
            .spawn()
            .map_err(|error| format!("cannot run haproxy: {error}"))?;
        let mut proxy = Self { process, port };
        let mut input = proxy.process.stdin.take().ok_or("no input")?;
        input.write_all(config(port, replicas).as_bytes())?;
        drop(input);
        for _ in 0..200 {
            sleep(Duration::from_millis(50)).await;
            if TcpStream::connect(("127.0.0.1", port)).await.is_ok() {
                return Ok(proxy);
            }
        }
        Err("haproxy did not start".into())
    }
}

/// `HAProxy` also watches the responses, as the balancer does: five errors take a replica out.
fn config(port: u16, replicas: &[Replica]) -> String {
    let servers = replicas
        .iter()
        .map(|replica| format!("server r{0} 127.0.0.1:{0}", replica.port))
        .collect::<Vec<_>>()
        .join("\n");
    let limit = TIMEOUT.as_millis();
    format!(
        "global
            maxconn 200
        listen orders
            bind 127.0.0.1:{port}
            mode http
            timeout connect {limit}ms
            timeout server {limit}ms
            timeout client 30s
            retries 2
            option redispatch 1
            option httpchk GET /health/ready
            default-server check inter 1s fall 2 rise 2 observe layer7 error-limit 5 on-error mark-down
            {servers}\n"
    )
}

impl Drop for Haproxy {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
