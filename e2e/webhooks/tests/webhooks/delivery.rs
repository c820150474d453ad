//! Staging, isolation, order and shutdown.

use std::time::Duration;

use crate::audit::Faults;
use crate::customers::Habit;
use crate::sender::Sender;
use crate::until;
use crate::world::{World, database_url};

#[tokio::test]
async fn order_sends_an_event_only_if_it_commits() {
    let world = World::new(&[Habit::HEALTHY]).await;
    // The second order fails at its commit, after it has staged its event.
    let one_order = "ALTER TABLE orders ADD UNIQUE (customer) DEFERRABLE INITIALLY DEFERRED";
    world.execute(one_order).await;
    let url = database_url(world.database());
    for commits in [true, false] {
        let mut order = Sender::start(&[("DATABASE_URL", &url)], &["0"]);
        assert_eq!(order.exited().await.success(), commits);
    }

    let _sender = world.start_sender().await;
    until("no event waits", async || world.waiting().await == 0).await;
    let requests = world.customers.requests_of(0);
    let [request] = &requests[..] else {
        panic!("expected one request: {requests:?}");
    };
    assert_eq!(request.event, Some(1));
    assert!(request.head.starts_with("POST "));
    assert_eq!(request.header("content-type"), Some("application/json"));
}

#[tokio::test]
async fn hanging_customers_delay_no_healthy_one() {
    const HANGING: usize = 200;
    let mut habits = vec![Habit::Hangs; HANGING];
    habits.push(Habit::HEALTHY);
    let mut world = World::new(&habits).await;
    let _sender = world.start_sender().await;
    world.stage((0..HANGING).chain(0..HANGING)).await;
    let has_ended = |world: &World| world.customers.requests().iter().any(|it| !it.is_open);
    until("all customers hang", async || {
        assert!(!has_ended(&world), "a customer has waited for a timeout");
        world.customers.requests().len() >= HANGING
    })
    .await;

    world.stage([HANGING]).await;
    let has_arrived = async || !world.customers.requests_of(HANGING).is_empty();
    until("the healthy customer has the event", has_arrived).await;
    for customer in 0..HANGING {
        let requests = world.customers.requests_of(customer);
        let is_in_one_slot = matches!(&requests[..], [request] if request.is_open);
        assert!(is_in_one_slot, "{requests:?}");
    }
}

#[tokio::test]
async fn events_keep_their_order_and_id_through_failures() {
    let slow = Habit::Accepts(Duration::from_millis(5));
    let mut world = World::new(&[Habit::Responds(500), Habit::Disconnects, slow]).await;
    let _sender = world.start_sender().await;
    // A relay claims 16 events of a customer at a time.
    world.stage((0..3).cycle().take(3 * 40)).await;
    world.error_of(0).await;
    world.error_of(1).await;
    world.customers.heal();
    assert_eq!(world.final_faults().await, Faults::default());

    let requests = world.customers.requests();
    for one in requests.iter() {
        for other in requests.iter() {
            let has_same_id = one.header("webhook-id") == other.header("webhook-id");
            assert_eq!(has_same_id, one.event == other.event, "{one:?} {other:?}");
        }
    }
}

#[tokio::test]
async fn shutdown_completes_the_running_request() {
    let mut world = World::new(&[Habit::Holds]).await;
    let mut sender = world.start_sender().await;
    world.stage([0]).await;
    let has_arrived = async || !world.customers.requests().is_empty();
    until("the request hangs", has_arrived).await;

    sender.terminate();
    let has_begun = async || sender.log().contains("shut");
    until("the shutdown has begun", has_begun).await;
    world.customers.heal();
    assert!(sender.exited().await.success());
    assert_eq!(world.waiting().await, 0);
    assert_eq!(world.audit().faults, Faults::default());
}

#[tokio::test]
async fn lack_of_open_files_loses_no_event() {
    const CUSTOMERS: usize = 60;
    let mut world = World::new(&[Habit::Holds; CUSTOMERS]).await;
    let sender = world.start_sender().await;
    sender.limit_open_files(50);
    world.stage(0..CUSTOMERS).await;
    let sql = "SELECT count(*) > 0 FROM mainstay.named_outbox_messages
        WHERE error LIKE '%Too many open files%'";
    until("the files are used up", async || world.value(sql).await).await;

    // Idle connections to the customers' 60 ports would keep the files in use.
    world.customers.heal();
    assert_eq!(world.final_faults().await, Faults::default());
}
