//! Faults that last until a timeout or a lease ends, in real time.

use deadpool_postgres::tokio_postgres::Client;
use mainstay_store_tests::Proxy;

use crate::audit::Faults;
use crate::customers::Habit;
use crate::sender::Sender;
use crate::until;
use crate::world::{World, connect, database_url};

const CUSTOMERS: usize = 50;

#[tokio::test]
#[ignore = "waits for a timeout of 10 s"]
async fn slow_response_times_out_and_is_retried() {
    let mut world = World::new(&[Habit::Hangs, Habit::Trickles]).await;
    let _sender = world.start_sender().await;
    world.stage([0, 1]).await;
    for customer in [0, 1] {
        let error = world.error_of(customer).await;
        assert!(error.contains("timed out"), "{error}");
    }
    world.customers.heal();
    assert_eq!(world.final_faults().await, Faults::default());
}

#[tokio::test]
#[ignore = "waits for a lease of 30 s"]
async fn kill_loses_no_event_and_keeps_its_id() {
    let mut world = World::new(&[Habit::Hangs; CUSTOMERS]).await;
    let mut sender = world.start_sender().await;
    world.stage((0..CUSTOMERS).cycle().take(150)).await;
    let all_hang = async || world.customers.requests().len() >= CUSTOMERS;
    until("all requests hang", all_hang).await;
    sender.kill().await;
    let all_ended = async || world.customers.requests().iter().all(|it| !it.is_open);
    until("all connections are closed", all_ended).await;

    world.customers.heal();
    world.stage(0..CUSTOMERS).await;
    let _sender = world.start_sender().await;
    assert_eq!(world.final_faults().await, Faults::default());
    for customer in 0..CUSTOMERS {
        let requests = world.customers.requests_of(customer);
        let id = |index: usize| requests[index].header("webhook-id").unwrap();
        assert_eq!(id(0), id(1));
    }
}

#[tokio::test]
#[ignore = "waits for the pool's timeouts"]
async fn silent_failover_of_idle_connections_loses_nothing() {
    let mut failover = Failover::with_busy_pool().await;
    failover.lock.batch_execute("COMMIT").await.unwrap();
    failover.world.final_faults().await;
    failover.proxy.silence();
    failover.check_recovery().await;
}

#[tokio::test]
#[ignore = "waits for the relay's timeouts"]
async fn silent_failover_of_busy_connections_loses_nothing() {
    let mut failover = Failover::with_busy_pool().await;
    failover.proxy.silence();
    failover.lock.batch_execute("COMMIT").await.unwrap();
    failover.check_recovery().await;
}

/// A sender that reaches its database through a proxy.
struct Failover {
    world: World,
    proxy: Proxy,
    /// Its transaction has locked the table of endpoints.
    lock: Client,
    _sender: Sender,
}

impl Failover {
    /// Returns when all 10 connections of the sender wait for a URL.
    async fn with_busy_pool() -> Self {
        let mut world = World::new(&[Habit::HEALTHY; CUSTOMERS]).await;
        let proxy = Proxy::new(world.database()).await;
        let url = database_url(proxy.address());
        let sender = world.start_sender_with(&[("DATABASE_URL", &url)]).await;
        let lock = connect(world.database()).await;
        lock.batch_execute("BEGIN; LOCK endpoints").await.unwrap();
        world.stage(0..CUSTOMERS).await;
        let sql = "SELECT count(*) >= 10 FROM pg_locks WHERE NOT granted";
        until("the pool is busy", async || world.value(sql).await).await;
        Self {
            world,
            proxy,
            lock,
            _sender: sender,
        }
    }

    /// Checks that all earlier and new events arrive within [a minute](crate::PATIENCE).
    async fn check_recovery(&mut self) {
        self.world.stage(0..CUSTOMERS).await;
        let faults = self.world.final_faults().await;
        assert_eq!((faults.lost, faults.reordered), (0, 0));
    }
}
