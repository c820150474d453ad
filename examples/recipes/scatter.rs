// Sends a query to all shards under one deadline.
// Before you copy it, read "Scatter and gather" in README.md of this folder.

use futures::{StreamExt, stream};
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, State};
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::{Deadline, timeout::TimeoutLayer};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout_at};
use tower::{BoxError, Layer, ServiceBuilder, ServiceExt, service_fn, util::BoxCloneSyncService};

type Client = BoxCloneSyncService<Query, Reply, BoxError>;

struct Shard {
    client: Client,
    circuit: BreakerHandle,
}

async fn protect(clients: Vec<Client>) -> Result<Vec<Shard>, BoxError> {
    // One hedge layer compares each shard with all others.
    let config = HedgeConfig::default()
        .share(0.2)
        .min_delay(Duration::from_millis(50));
    let hedge = HedgeLayer::new("shards", config.min_calls(1))?;
    // Hedging needs one measured call. This one serves the first query.
    hedge
        .layer(service_fn(async |()| Ok::<_, BoxError>(())))
        .oneshot(())
        .await?;

    let mut shards = Vec::new();
    for (index, client) in clients.into_iter().enumerate() {
        let name = format!("shard-{index}");
        // Heavy queries can open the circuit of a healthy shard, so the first probes
        // come early.
        let config = BreakerConfig::default().consecutive_failures(5).probes(10);
        let config = config
            .open_base(Duration::from_millis(10))
            .open_max(Duration::from_millis(250))
            .forget_failures(true);
        let breaker = BreakerLayer::new(name.clone(), config)?;
        let circuit = breaker.handle();
        let client = ServiceBuilder::new()
            .layer(hedge.clone())
            .layer(breaker)
            .layer(TimeoutLayer::new(name, Duration::from_millis(400))?)
            // The timeout includes readiness.
            .service_fn(move |query| client.clone().oneshot(query));
        shards.push(Shard {
            client: Client::new(client),
            circuit,
        });
    }
    Ok(shards)
}

#[derive(Default)]
struct Gathered {
    replies: BTreeMap<usize, Reply>,
    missing: BTreeMap<usize, BoxError>,
}

impl Gathered {
    fn add(mut self, index: usize, result: Result<Reply, BoxError>) -> Self {
        match result {
            Ok(reply) => _ = self.replies.insert(index, reply),
            Err(error) => _ = self.missing.insert(index, error),
        }
        self
    }
}

async fn scatter(shards: &[Shard], query: &Query) -> Gathered {
    // The caller needs some of its time to use a partial result.
    let left = Deadline::current().map_or(Duration::MAX, |deadline| deadline.time_left() / 10 * 9);
    let deadline = Deadline::within(left.min(Duration::from_millis(500)));
    let call = |index: usize| shards[index].client.clone().oneshot(query.clone());
    let (up, down): (Vec<_>, Vec<_>) =
        (0..shards.len()).partition(|&i| shards[i].circuit.state() == State::Closed);
    let probes: Vec<_> = down
        .into_iter()
        .map(|index| (index, tokio::spawn(call(index))))
        .collect();

    let calls = stream::iter(up)
        .map(|index| async move { (index, call(index).await) })
        .buffer_unordered(10);
    let gather = calls.fold(Gathered::default(), async |all, (index, result)| {
        all.add(index, result)
    });
    let mut all = deadline.scope(gather).await;

    // Probes delay only a caller that has no reply yet.
    let until = Instant::now()
        + if all.replies.is_empty() {
            deadline.time_left()
        } else {
            Duration::ZERO
        };
    for (index, probe) in probes {
        let result = timeout_at(until, probe).await.ok().and_then(Result::ok);
        all = all.add(
            index,
            result.unwrap_or_else(|| Err("the shard is down".into())),
        );
    }
    all
}
