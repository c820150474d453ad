//! The responses that a customer can send.

use std::time::Duration;

use crate::audit::Faults;
use crate::customers::Habit;
use crate::until;
use crate::world::World;

#[tokio::test]
async fn only_2xx_is_delivered_and_no_redirect_is_followed() {
    let failures = [301, 302, 303, 307, 308, 400, 404, 410, 500];
    let statuses = failures.into_iter().chain([200, 202, 204]);
    let habits: Vec<_> = statuses.map(Habit::Responds).collect();
    let mut world = World::new(&habits).await;
    let _sender = world.start_sender().await;
    world.stage(0..habits.len()).await;
    for (customer, status) in failures.iter().enumerate() {
        let error = world.error_of(customer).await;
        assert!(error.contains(&format!("with {status}")), "{error}");
    }
    world.customers.heal();
    assert_eq!(world.final_faults().await, Faults::default());
}

#[tokio::test]
async fn retry_after_holds_in_seconds_and_as_a_date() {
    // The relay's own first backoff is at most 1 s.
    let habits = [Habit::Limits(2), Habit::LimitsByDate(2), Habit::HEALTHY];
    let mut world = World::new(&habits).await;
    let _sender = world.start_sender().await;
    world.stage([0, 1]).await;
    world.error_of(0).await;
    world.error_of(1).await;
    // Neither a new event nor another customer's success ends the wait.
    world.customers.heal();
    world.stage([0, 1, 2]).await;
    assert_eq!(world.final_faults().await, Faults::default());
}

#[tokio::test]
async fn retry_after_is_between_the_backoff_and_an_hour() {
    let mut world = World::new(&[Habit::Limits(0), Habit::Limits(u64::MAX)]).await;
    let _sender = world.start_sender().await;
    world.stage([0, 1]).await;

    world.error_of(1).await;
    let sql = "SELECT extract(epoch FROM due - clock_timestamp())::float8 / 60
        FROM mainstay.named_outbox_queues WHERE key = 'webhooks/1'";
    let minutes: f64 = world.value(sql).await;
    assert!((55.0..=60.0).contains(&minutes), "{minutes}");

    let is_retried = async || world.customers.requests_of(0).len() >= 2;
    until("the event is retried", is_retried).await;
    let requests = world.customers.requests_of(0);
    let pause = requests[1].at - requests[0].at;
    assert!(pause >= Duration::from_millis(500), "{pause:?}");
}

#[tokio::test]
async fn endless_body_is_delivered_and_endless_header_fails() {
    let mut world = World::new(&[Habit::EndlessBody, Habit::EndlessHeader]).await;
    let _sender = world.start_sender().await;
    world.stage([0, 1]).await;
    let error = world.error_of(1).await;
    assert!(error.contains("too large"), "{error}");

    let has_ended = async || world.customers.requests_of(0).iter().any(|it| !it.is_open);
    until("the sender has closed the connection", has_ended).await;
    world.customers.heal();
    assert_eq!(world.final_faults().await, Faults::default());
}
