//! Three replicas run as processes. They are killed, paused, made slow and restarted while a client
//! sends 200 GETs a second, and no call fails.
//!
//! ```text
//! cargo run --example replicas
//! cargo run --example replicas -- --nginx    # also sends the same calls through nginx
//! cargo run --example replicas -- --haproxy 600    # POSTs and active checks, beside HAProxy
//! ```

mod haproxy;
mod nginx;
mod replica;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::balance::{BalanceConfig, BalanceLayer, Endpoint};
use mainstay::stack::{HttpStack, SendWith, Stack};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tower::BoxError;

use nginx::Nginx;
use replica::Replica;

/// The limit of one attempt.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A slow replica takes this long. A call that takes this long counts as slow.
const SLOW: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum Phase {
    Kill,
    Pause,
    Slow,
    RollingRestart,
}

impl Phase {
    const ALL: [Self; 4] = [Self::Kill, Self::Pause, Self::Slow, Self::RollingRestart];

    const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Slow => "slow",
            Self::RollingRestart => "rolling restart",
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let has_nginx = match &arguments[..] {
        [] => false,
        [flag] if flag == "--nginx" => true,
        [flag, seconds] if flag == "--haproxy" => return haproxy::compare(seconds.parse()?).await,
        [flag, port] if flag == "--replica" => return replica::serve(port.parse()?).await,
        _ => return Err("usage: replicas [--nginx | --haproxy SECONDS]".into()),
    };
    let mut replicas = Replica::start_all()?;

    let urls = replicas
        .iter()
        .map(|replica| Endpoint::url(replica.url()))
        .collect::<Result<Vec<_>, _>>()?;
    // The default of 10 s would outlast each phase.
    let config = BalanceConfig::default().slow_start(Duration::from_secs(1));
    let balancer = BalanceLayer::http("stock", urls, config)?;
    let endpoints = balancer.handle();
    let stack = Stack::client("stock")
        .timeout(TIMEOUT)
        .balance(balancer)
        .build()?;

    // The balancer replaces the host `stock` by the address of a replica.
    let mut lanes = vec![Lane::new(
        "mainstay",
        "http://stock",
        Some(Arc::new(stack)),
    )?];
    let mut proxies = Vec::new();
    if has_nginx {
        for (name, method) in nginx::METHODS {
            let proxy = Nginx::start(&replicas, method).await?;
            lanes.push(Lane::new(name, &proxy.url(), None)?);
            proxies.push(proxy);
        }
    }

    for phase in Phase::ALL {
        let mut calls = JoinSet::new();
        tokio::select! {
            result = disturb(phase, &mut replicas) => result?,
            () = send(&lanes, phase, &mut calls) => {}
        }
        calls.join_all().await;
        println!("after the phase {:?}:", phase.name());
        for endpoint in endpoints.snapshot() {
            println!("  {endpoint}");
        }
    }
    report(&lanes)
}

/// Applies the fault of one phase, and ends it.
async fn disturb(phase: Phase, replicas: &mut [Replica; 3]) -> Result<(), BoxError> {
    let wait = |millis| sleep(Duration::from_millis(millis));
    wait(300).await;
    match phase {
        Phase::Kill => {
            replicas[0].kill();
            wait(900).await;
            replicas[0].restart().await?;
        }
        Phase::Pause => {
            replicas[1].signal("STOP")?;
            wait(2200).await;
            replicas[1].signal("CONT")?;
        }
        Phase::Slow => {
            replicas[2].set_delay(SLOW).await?;
            wait(1500).await;
            replicas[2].set_delay(Duration::ZERO).await?;
        }
        Phase::RollingRestart => {
            for replica in replicas {
                replica.kill();
                wait(300).await;
                replica.restart().await?;
                // nginx counts whole seconds, so it takes a replica out for up to 2 s. The first
                // must be back before the third is killed.
                wait(800).await;
            }
        }
    }
    wait(500).await;
    Ok(())
}

/// Starts a call in each lane every 5 ms, until this future is dropped.
async fn send(lanes: &[Arc<Lane>], phase: Phase, calls: &mut JoinSet<()>) {
    let mut ticks = interval(Duration::from_millis(5));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        for lane in lanes {
            calls.spawn(Arc::clone(lane).call(phase));
        }
    }
}

/// One route to the replicas, and the results of its calls in each phase.
struct Lane {
    name: &'static str,
    url: String,
    client: reqwest::Client,
    stack: Option<Arc<dyn HttpStack>>,
    counts: Mutex<[Counts; 4]>,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    calls: u32,
    failed: u32,
    slow: u32,
}

impl Lane {
    fn new(
        name: &'static str,
        base: &str,
        stack: Option<Arc<dyn HttpStack>>,
    ) -> Result<Arc<Self>, BoxError> {
        Ok(Arc::new(Self {
            name,
            url: format!("{base}/items/7"),
            client: reqwest::Client::builder().no_proxy().build()?,
            stack,
            counts: Mutex::default(),
        }))
    }

    async fn get(&self) -> Result<String, BoxError> {
        let request = self.client.get(&self.url);
        let response = match &self.stack {
            Some(stack) => request.send_with(stack).await?,
            None => request.send().await?,
        };
        Ok(response.error_for_status()?.text().await?)
    }

    async fn call(self: Arc<Self>, phase: Phase) {
        let start = Instant::now();
        let result = self.get().await;
        let counts = &mut self.counts.lock().unwrap()[phase as usize];
        counts.calls += 1;
        counts.failed += u32::from(result.is_err());
        counts.slow += u32::from(start.elapsed() >= SLOW);
    }

    fn counts(&self, phase: Phase) -> Counts {
        self.counts.lock().unwrap()[phase as usize]
    }

    /// Returns the number of slow calls in the phases in which a replica was away.
    fn slow_in_outages(&self) -> u32 {
        [Phase::Kill, Phase::Pause, Phase::RollingRestart]
            .into_iter()
            .map(|phase| self.counts(phase).slow)
            .sum()
    }
}

/// Prints the results. Fails if a call has failed, or if nginx with its defaults has done better.
fn report(lanes: &[Arc<Lane>]) -> Result<(), BoxError> {
    println!(
        "\n{:<18}{:<18}{:>6}{:>8}{:>6}",
        "phase", "balancer", "calls", "failed", "slow"
    );
    for phase in Phase::ALL {
        for lane in lanes {
            let Counts {
                calls,
                failed,
                slow,
            } = lane.counts(phase);
            println!(
                "{:<18}{:<18}{calls:>6}{failed:>8}{slow:>6}",
                phase.name(),
                lane.name
            );
        }
    }
    let ours = &lanes[0];
    if Phase::ALL
        .iter()
        .any(|phase| ours.counts(*phase).failed > 0)
    {
        return Err("a call has failed".into());
    }
    let nginx = lanes.get(1);
    if nginx.is_some_and(|nginx| ours.slow_in_outages() > nginx.slow_in_outages()) {
        return Err("more calls were slow than behind nginx".into());
    }
    Ok(())
}
