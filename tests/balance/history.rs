//! Generated histories: several faults, with healthy hours between them.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{self, BoxStream, StreamExt as _};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, Endpoint, EndpointName, NoKey};
use mainstay::http::{ByStatus, RequestContext};
use mainstay::stack::Stack;
use test_support::{MS, SECOND, runtime, seeds, short_or};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt, service_fn};

use crate::fixtures::{Act, is_degraded, respond};
use crate::scenario::SplitMix;

type Tokens = StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>;
type Replica = BoxCloneSyncService<Request<String>, Response<Tokens>, io::Error>;
type Pool = Balance<Replica, ByStatus, NoKey, RequestContext>;

const WORKS: Act = Act::Takes(Duration::from_millis(20));
const HOUR: Duration = Duration::from_hours(1);

/// The endpoints and their callers.
#[derive(Clone, Debug)]
struct World {
    /// The tier and the weight of each endpoint.
    tiers_and_weights: Vec<(u8, u32)>,
    acts: Arc<Mutex<Vec<Act>>>,
    /// The share of the requests that fail on every endpoint.
    broken: f64,
    /// The time that a body takes.
    stream: Duration,
    /// Each worker sends one call at a time.
    workers: u32,
    attempts: u32,
}

/// The results of the requests that are not broken.
#[derive(Debug, Default)]
struct Results {
    failed: u32,
    served: Vec<u32>,
}

impl World {
    fn generate(rng: &mut SplitMix) -> Self {
        let sizes = [1 + rng.below(5), rng.below(3), rng.below(4) / 3];
        let tiers = (0..).zip(sizes).flat_map(|(tier, size)| vec![tier; size]);
        let tier_and_weight = |tier| (tier, [100, 100, 50, 10][rng.below(4)]);
        let tiers_and_weights: Vec<_> = tiers.map(tier_and_weight).collect();
        Self {
            acts: Arc::new(Mutex::new(vec![WORKS; tiers_and_weights.len()])),
            tiers_and_weights,
            broken: [0.0, rng.scale(0.01, 0.15)][rng.below(2)],
            stream: [Duration::ZERO, 300 * MS][rng.below(2)],
            workers: [2, 4, 12, 40][rng.below(4)],
            attempts: [1, 3][rng.below(2)],
        }
    }

    fn pool(&self, seed: u64) -> Pool {
        let endpoints =
            self.tiers_and_weights
                .iter()
                .enumerate()
                .map(|(number, tier_and_weight)| {
                    let (acts, stream) = (Arc::clone(&self.acts), self.stream);
                    let service = service_fn(move |request: Request<String>| {
                        let act = match acts.lock().unwrap()[number] {
                            Act::Takes(_) if request.body() == "broken" => Act::Status(500),
                            act => act,
                        };
                        let token = sleep(stream);
                        let body = stream::once(token).map(|()| Ok(Frame::data("token".into())));
                        let body = StreamBody::new(body.boxed());
                        async move { Ok(respond(number, act).await?.map(|_| body)) }
                    });
                    let endpoint = Endpoint::new(number.to_string(), Replica::new(service));
                    endpoint.tier(tier_and_weight.0).weight(tier_and_weight.1)
                });
        let pool = Balance::http("stock", endpoints, BalanceConfig::default());
        pool.unwrap().rng(Rng::seeded(seed))
    }

    /// Sets the behaviour of each endpoint by its tier.
    fn set(&self, mut act: impl FnMut(u8) -> Act) {
        *self.acts.lock().unwrap() = self
            .tiers_and_weights
            .iter()
            .map(|(tier, _)| act(*tier))
            .collect();
    }

    /// Sends about this many calls in this time through a new stack.
    async fn traffic(&self, pool: &Pool, calls: u32, time: Duration, seed: u64) -> Results {
        let stack = Stack::client("stock").timeout(SECOND).retry(self.attempts);
        let stack = stack.map_retry(|retry| retry.rng(Rng::seeded(seed)));
        let stack = stack.map_breaker(|breaker| breaker.rng(Rng::seeded(seed)));
        let client = stack.build().unwrap().service(pool.clone());
        let (end, pause) = (Instant::now() + time, time * self.workers / calls);
        let served = vec![0; self.tiers_and_weights.len()];
        let results = Mutex::new(Results { failed: 0, served });
        let worker = async |number: u32| {
            let mut rng = SplitMix(seed << 8 | u64::from(number));
            loop {
                sleep(pause.mul_f64(rng.between(0.0, 2.0))).await;
                if Instant::now() >= end {
                    break;
                }
                let is_broken = rng.chance(self.broken);
                let request = Request::new(if is_broken { "broken" } else { "" }.to_owned());
                match client.clone().oneshot(request).await {
                    Ok(response) if response.status().is_success() => {
                        let name = response.extensions().get::<EndpointName>().unwrap();
                        let number: usize = name.as_str().parse().unwrap();
                        response.collect().await.unwrap();
                        results.lock().unwrap().served[number] += 1;
                    }
                    _ => results.lock().unwrap().failed += u32::from(!is_broken),
                }
            }
        };
        join_all((0..self.workers).map(worker)).await;
        results.into_inner().unwrap()
    }

    /// Returns the results of a healthy time, and of a time in which tier 0 is at its limit.
    async fn examine(&self, pool: &Pool, seed: u64) -> [Results; 2] {
        self.set(|_| WORKS);
        // Each broken request diverts the next calls, which would make the shares random.
        let sound = Self {
            broken: 0.0,
            ..self.clone()
        };
        let healthy = sound.traffic(pool, 400, 200 * SECOND, seed).await;
        self.set(|tier| if tier == 0 { Act::Limits(120) } else { WORKS });
        [healthy, self.traffic(pool, 100, 20 * SECOND, seed).await]
    }

    /// Returns the share of the calls that each endpoint has served.
    fn shares(results: &Results) -> Vec<f64> {
        let all = f64::from(results.served.iter().sum::<u32>());
        let each = results.served.iter();
        each.map(|calls| f64::from(*calls) / all).collect()
    }
}

fn fault(rng: &mut SplitMix) -> Act {
    let faults = [
        Act::Refuses,
        Act::Status(502),
        Act::Hangs,
        Act::Takes(600 * MS),
        Act::Limits(20),
        Act::Unavailable(3600),
    ];
    faults[rng.below(faults.len())]
}

async fn live_through(seed: u64) {
    let rng = &mut SplitMix(seed);
    let world = World::generate(rng);
    let pool = world.pool(seed);
    for round in 0..3 {
        // First most endpoints fail. Then tier 0 is back, and the others are not.
        world.set(|_| [fault(rng), WORKS][rng.below(4) / 3]);
        world.traffic(&pool, 200, 60 * SECOND, rng.bits()).await;
        world.set(|tier| if tier == 0 { WORKS } else { fault(rng) });
        world.traffic(&pool, 60, 60 * SECOND, rng.bits()).await;
        world.set(|_| WORKS);
        if rng.chance(0.3) {
            // Only a success ends an ejection, so the pause alone is not enough.
            sleep(3 * HOUR).await;
            world.traffic(&pool, 400, 200 * SECOND, rng.bits()).await;
        } else {
            world.traffic(&pool, 400, 2 * HOUR, rng.bits()).await;
        }
        let state = format!("round {round} of {world:?}: {:?}", pool.handle().snapshot());
        assert!(!is_degraded(&pool.handle()).await, "{state}");

        let exam = rng.bits();
        let new = world.examine(&world.pool(exam), exam).await;
        let old = world.examine(&pool, exam).await;
        let state = format!("{old:?} instead of {new:?} in {state}");
        assert!(old[0].failed <= new[0].failed, "{state}");
        assert!(old[1].failed <= new[1].failed + 10, "{state}");
        let shares = World::shares(&old[0])
            .into_iter()
            .zip(&world.tiers_and_weights);
        for ((share, (tier, _)), of_new) in shares.zip(World::shares(&new[0])) {
            assert!((share - of_new).abs() < 0.3, "{state}");
            assert!(*tier == 0 || share < 0.02, "{state}");
        }
    }
}

#[test]
fn balancer_recovers_fully_after_each_healthy_period() {
    for seed in seeds(0..short_or(1, 4)) {
        runtime().block_on(live_through(seed));
    }
}

#[test]
#[ignore = "takes minutes; `.ci/run balance` runs it"]
fn balancer_is_as_new_in_100_histories() {
    for seed in seeds(10_000..10_100) {
        runtime().block_on(live_through(seed));
    }
}
