//! The code of `examples/recipes/scatter.rs`.

use std::future::{Ready, pending};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use futures::future::join_all;
use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use tokio::time::{Instant, sleep, timeout};

use crate::ms;

use super::*;

#[derive(Clone, Copy)]
enum Health {
    /// Each request takes this number of milliseconds.
    Takes(u64),
    /// The first request of each query takes 10 s.
    SlowAtFirst,
    Refuses,
    Hangs,
}

struct World {
    health: [Health; 20],
    requests: Vec<(usize, Query)>,
    /// Each running request has a clone.
    running: Arc<()>,
    most_running: usize,
}

/// Twenty shards. Healthy ones take 10 ms.
struct Cluster {
    world: Arc<Mutex<World>>,
    shards: Vec<Shard>,
}

impl Cluster {
    async fn new(faults: &[(usize, Health)]) -> Self {
        let world = Arc::new(Mutex::new(World {
            health: [Health::Takes(10); 20],
            requests: Vec::new(),
            running: Arc::default(),
            most_running: 0,
        }));
        for (index, health) in faults {
            world.lock().unwrap().health[*index] = *health;
        }
        let client = |index| {
            let world = Arc::clone(&world);
            Client::new(service_fn(move |query| {
                respond(Arc::clone(&world), index, query)
            }))
        };
        let shards = protect((0..20).map(client).collect()).await.unwrap();
        Self { world, shards }
    }

    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    fn running(&self) -> usize {
        Arc::strong_count(&self.world().running) - 1
    }

    /// Returns the missing shards and the duration of a query.
    async fn ask(&self, query: impl ToString) -> (Vec<usize>, Duration) {
        let start = Instant::now();
        let Gathered { replies, missing } = scatter(&self.shards, &query.to_string()).await;
        assert!((0..20).all(|index| replies.contains_key(&index) != missing.contains_key(&index)));
        let is_own = |(index, reply): (&usize, &Reply)| reply.is_err() || *reply == Ok(*index);
        assert!(replies.iter().all(is_own));
        (missing.into_keys().collect(), start.elapsed())
    }
}

async fn respond(world: Arc<Mutex<World>>, index: usize, query: Query) -> Result<Reply, BoxError> {
    let (health, is_first, _running) = {
        let mut world = world.lock().unwrap();
        let request = (index, query.clone());
        let is_first = !world.requests.iter().rev().any(|sent| *sent == request);
        world.requests.push(request);
        world.most_running = Arc::strong_count(&world.running).max(world.most_running);
        (world.health[index], is_first, Arc::clone(&world.running))
    };
    match health {
        Health::Takes(millis) => sleep(ms(millis)).await,
        Health::SlowAtFirst => sleep(ms(if is_first { 10_000 } else { 10 })).await,
        Health::Refuses => return Err("connection refused".into()),
        Health::Hangs => pending().await,
    }
    Ok((query != "wrong").then_some(index).ok_or("a wrong query"))
}

#[tokio::test(start_paused = true)]
async fn healthy_shards_get_one_request_each_ten_at_a_time() {
    let cluster = Cluster::new(&[]).await;
    for query in 0..20 {
        assert_eq!(cluster.ask(query).await, (vec![], ms(20)));
    }
    let world = cluster.world();
    assert_eq!((world.requests.len(), world.most_running), (400, 10));
}

#[tokio::test(start_paused = true)]
async fn one_dead_and_one_slow_leave_19_from_the_first_query_on() {
    for (dead, slow) in (0..20).flat_map(|dead| [0, 9, 10, 19].map(|slow| (dead, slow))) {
        if dead == slow {
            continue;
        }
        let cluster = Cluster::new(&[(dead, Health::Refuses), (slow, Health::SlowAtFirst)]).await;
        for query in 0..7 {
            let (missing, time) = cluster.ask(query).await;
            assert_eq!(missing, [dead], "slow {slow}, query {query}");
            assert!(time <= ms(70), "{time:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_shard_delays_three_queries_and_then_none() {
    // Also if queries are so rare that each one carries a probe.
    for pause in [0, 300, 50_000] {
        let cluster = Cluster::new(&[(3, Health::Hangs), (17, Health::SlowAtFirst)]).await;
        for query in 0..50 {
            let (missing, time) = cluster.ask(query).await;
            assert_eq!(missing, [3]);
            let limit = ms(if query < 3 { 450 } else { 70 });
            assert!(time <= limit, "pause {pause}, query {query}: {time:?}");
            sleep(ms(pause)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_shard_is_forgotten_after_a_quiet_minute() {
    let cluster = Cluster::new(&[(3, Health::Hangs)]).await;
    for query in 0..10 {
        cluster.ask(query).await;
    }
    sleep(ms(60_000)).await;
    // The circuit closes with its next call, which this query sends in the background.
    cluster.ask(10).await;
    let (missing, time) = cluster.ask(11).await;
    assert_eq!(missing, [3]);
    assert!((ms(400)..=ms(450)).contains(&time), "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn a_hung_shard_is_found_under_deadlines_from_112_ms() {
    for healthy_queries in [0, 10] {
        // At first, a request and its hedge count as one failure, because they end together.
        for (limit, expected) in [(110, 30), (112, 5), (200, 4)] {
            let cluster = Cluster::new(&[]).await;
            for query in 0..healthy_queries {
                cluster.ask(query).await;
            }
            cluster.world().health[3] = Health::Hangs;
            let mut delayed = 0;
            for query in 0..30 {
                let (missing, time) = Deadline::within(ms(limit)).scope(cluster.ask(query)).await;
                assert_eq!(missing, [3]);
                delayed += usize::from(time > ms(30));
            }
            assert_eq!(delayed, expected, "{limit} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_hangs_under_load_delays_half_a_second() {
    let cluster = &Cluster::new(&[]).await;
    let queries = (0..200).map(|query| async move {
        sleep(ms(query * 10)).await;
        if query == 50 {
            cluster.world().health[3] = Health::Hangs;
        }
        cluster.ask(query).await
    });
    for (query, (missing, time)) in join_all(queries).await.into_iter().enumerate() {
        assert_eq!(missing, if query < 50 { vec![] } else { vec![3] });
        assert!(time <= ms(30) || (50..100).contains(&query), "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_first_queries_are_all_hedged() {
    let cluster = Cluster::new(&[(3, Health::Refuses), (17, Health::SlowAtFirst)]).await;
    for round in 0..2 {
        let queries = (0..25).map(|query| cluster.ask(round * 25 + query));
        for (missing, time) in join_all(queries).await {
            assert_eq!(missing, [3]);
            assert!(time <= ms(70), "{time:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_with_only_slow_replicas_is_awaited() {
    let cluster = Cluster::new(&[(0, Health::Takes(300))]).await;
    for query in 0..20 {
        assert_eq!(cluster.ask(query).await, (vec![], ms(300)));
    }
}

#[tokio::test(start_paused = true)]
async fn at_most_a_fifth_of_the_calls_are_hedged() {
    let cluster = Cluster::new(&[]).await;
    cluster.world().health = [Health::Takes(200); 20];
    for query in 0..20 {
        assert_eq!(cluster.ask(query).await, (vec![], ms(400)));
    }
    let requests = cluster.world().requests.len();
    assert!((401..=480).contains(&requests), "{requests}");
}

#[tokio::test(start_paused = true)]
async fn a_recovered_shard_is_included_with_its_probe() {
    for fault in [Health::Refuses, Health::Hangs] {
        let cluster = Cluster::new(&[(3, fault)]).await;
        for query in 0..10 {
            cluster.ask(query).await;
        }
        cluster.world().health[3] = Health::Takes(10);
        sleep(ms(1000)).await;
        assert_eq!(cluster.ask("probe").await, (vec![], ms(20)));
        assert_eq!(cluster.ask("next").await, (vec![], ms(20)));
    }
}

#[tokio::test(start_paused = true)]
async fn hung_shards_in_all_slots_end_at_the_deadline() {
    let faults: Vec<_> = (0..19).map(|index| (index, Health::Hangs)).collect();
    let cluster = Cluster::new(&faults).await;
    for query in 0..10 {
        assert!(cluster.ask(query).await.1 <= ms(500));
    }
    assert_eq!(cluster.ask("last").await, ((0..19).collect(), ms(10)));
}

#[tokio::test(start_paused = true)]
async fn an_earlier_deadline_applies_and_opens_no_circuit() {
    let cluster = Cluster::new(&[]).await;
    for (limit, answered, sent) in [(0, 0, 0), (10, 0, 10), (20, 10, 20)].repeat(10) {
        cluster.world().requests.clear();
        let asked = Deadline::within(ms(limit)).scope(cluster.ask(0)).await;
        assert_eq!(asked, ((answered..20).collect(), ms(limit * 9 / 10)));
        assert_eq!(cluster.world().requests.len(), sent);
    }
    assert_eq!(cluster.ask("patient").await, (vec![], ms(20)));
}

#[tokio::test(start_paused = true)]
async fn a_partial_result_leaves_time_to_respond() {
    let cluster = Cluster::new(&[(3, Health::Hangs)]).await;
    let asked = Deadline::within(ms(200)).scope(cluster.ask(0)).await;
    assert_eq!(asked, (vec![3], ms(180)));
}

#[tokio::test(start_paused = true)]
async fn heavy_or_hurried_queries_cut_no_later_query_off() {
    for (heavy, limit) in [(10_000, 1000), (200, 150)] {
        for pause in [10, 60_000] {
            let mut cluster = Cluster::new(&[]).await;
            cluster.shards.truncate(10);
            let ask = async || scatter(&cluster.shards, &Query::new()).await.replies.len();
            cluster.world().health = [Health::Takes(heavy); 20];
            join_all((0..5).map(|_| Deadline::within(ms(limit)).scope(ask()))).await;
            cluster.world().health = [Health::Takes(10); 20];
            sleep(ms(pause)).await;
            assert_eq!(join_all((0..10).map(|_| ask())).await, [10; 10]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_for_probes_ends_at_the_deadline() {
    let cluster = Cluster::new(&[]).await;
    cluster.world().health = [Health::Hangs; 20];
    for query in 0..40 {
        let asked = Deadline::within(ms(200)).scope(cluster.ask(query)).await;
        assert!(asked.1 <= ms(180), "{asked:?}");
        sleep(ms(300)).await;
        assert!(query < 39 || cluster.running() == 0);
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_queries_open_no_circuit() {
    let cluster = Cluster::new(&[]).await;
    for _ in 0..30 {
        assert_eq!(cluster.ask("wrong").await, (vec![], ms(20)));
    }
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_query_ends_its_requests_and_hedges() {
    for patience in [5, 15, 100] {
        let cluster = Cluster::new(&[(3, Health::Hangs)]).await;
        timeout(ms(patience), cluster.ask(0)).await.unwrap_err();
        assert_eq!(cluster.running(), 0);
        let sent = cluster.world().requests.len();
        sleep(ms(1000)).await;
        assert_eq!(cluster.world().requests.len(), sent);
    }
}

#[tokio::test(start_paused = true)]
async fn probes_of_a_hung_shard_do_not_pile_up() {
    let cluster = Cluster::new(&[(3, Health::Hangs)]).await;
    for query in 0..400 {
        cluster.ask(query).await;
        assert!(cluster.running() <= 40);
    }
    sleep(ms(1000)).await;
    assert_eq!(cluster.running(), 0);
}

#[derive(Clone)]
struct NeverReady;

impl tower::Service<Query> for NeverReady {
    type Response = Reply;
    type Error = BoxError;
    type Future = Ready<Result<Reply, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Pending
    }

    fn call(&mut self, _: Query) -> Self::Future {
        unreachable!("the service is never ready")
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_never_ready_is_missing() {
    let shards = protect(vec![Client::new(NeverReady)]).await.unwrap();
    // A handler's future must be `Send`.
    let task = tokio::spawn(async move { scatter(&shards, &Query::new()).await });
    let gathered = timeout(ms(500), task).await.unwrap().unwrap();
    assert!(gathered.missing.contains_key(&0));
}

#[tokio::test(start_paused = true)]
async fn no_shards_give_an_empty_result() {
    let gathered = scatter(&protect(vec![]).await.unwrap(), &Query::new()).await;
    assert!(gathered.replies.is_empty() && gathered.missing.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_hedge_reaches_the_other_replica_of_a_balancer() {
    let replica = |name: &'static str, millis| {
        let respond = move |_: Query| async move {
            sleep(ms(millis)).await;
            Ok::<Reply, BoxError>(Ok(0))
        };
        Endpoint::new(name, service_fn(respond))
    };
    let client = |index: u64| {
        let slow = if index.is_multiple_of(10) { 10_000 } else { 10 };
        let replicas = [replica("a", slow), replica("b", 10)];
        let pool = Balance::new("shard", replicas, BalanceConfig::default()).unwrap();
        Client::new(pool.rng(Rng::seeded(index)).map_err(BoxError::from))
    };
    let shards = protect((0..20).map(client).collect()).await.unwrap();
    let mut longest = Duration::ZERO;
    for _ in 0..10 {
        let start = Instant::now();
        assert_eq!(scatter(&shards, &Query::new()).await.replies.len(), 20);
        longest = longest.max(start.elapsed());
    }
    assert!((ms(60)..=ms(70)).contains(&longest), "{longest:?}");
}
