//! The table of endpoints, and the URLs that a customer can put there.

use crate::audit::Faults;
use crate::customers::Habit;
use crate::until;
use crate::world::World;

const SECRET: &str = "hunter2";

#[tokio::test]
async fn null_url_discards_new_and_waiting_events() {
    let mut world = World::new(&[Habit::HEALTHY, Habit::Responds(500)]).await;
    world.set_url(0, None).await;
    let _sender = world.start_sender().await;
    world.stage([0, 1, 0, 1]).await;
    world.error_of(1).await;
    world.set_url(1, None).await;
    assert_eq!(world.final_faults().await.lost, 4);
    assert!(world.customers.requests_of(0).is_empty());
}

#[tokio::test]
async fn events_wait_for_a_missing_row_or_a_corrected_url() {
    let mut world = World::new(&[Habit::HEALTHY; 4]).await;
    let delete = "DELETE FROM endpoints WHERE customer = '0'";
    world.execute(delete).await;
    let wrong_scheme = world.customers.url(3).replace("http", "ftp");
    for (customer, url) in [(1, ""), (2, "not a URL"), (3, &wrong_scheme)] {
        world.set_url(customer, Some(url)).await;
    }
    let _sender = world.start_sender().await;
    world.stage((0..4).chain(0..4)).await;
    assert_eq!(world.error_of(0).await, "the customer has no endpoint");
    for customer in 0..4 {
        world.error_of(customer).await;
        let url = world.customers.url(customer);
        world.set_url(customer, Some(&url)).await;
    }
    assert_eq!(world.final_faults().await, Faults::default());
}

#[tokio::test]
async fn warning_and_stored_error_have_no_secret_of_a_url() {
    // The relay removes the secrets of a whole URL itself, but not those of one without `://`.
    let starts = ["http://", "ftp://", "//", ""];
    let habits = [Habit::Disconnects; 4];
    let mut world = World::new(&habits).await;
    for (customer, start) in starts.iter().enumerate() {
        let address = world.customers.address(customer);
        let path = format!("customers/{customer}/{SECRET}?token={SECRET}");
        let url = format!("{start}user:{SECRET}@{address}/{path}");
        world.set_url(customer, Some(&url)).await;
    }
    let sender = world.start_sender().await;
    // The relay warns of the 20th failure.
    world.execute("BEGIN").await;
    world.stage(0..habits.len()).await;
    let age = "UPDATE mainstay.named_outbox_messages SET attempts = 19; COMMIT";
    world.execute(age).await;

    for customer in 0..habits.len() {
        let error = world.error_of(customer).await;
        assert!(!error.contains(SECRET), "{error}");
    }
    let warnings = || sender.log().matches("a message keeps failing").count();
    until("each has a warning", async || warnings() == habits.len()).await;
    assert!(!sender.log().contains(SECRET));
}

#[tokio::test]
async fn all_proxy_sends_the_requests_through_a_proxy() {
    let mut world = World::new(&[Habit::HEALTHY]).await;
    // The customer's server is also the proxy. Only a request for a proxy names the whole URL.
    let proxy = format!("http://{}", world.customers.address(0));
    let _sender = world.start_sender_with(&[("ALL_PROXY", &proxy)]).await;
    world.stage([0]).await;
    assert_eq!(world.final_faults().await, Faults::default());
    let head = &world.customers.requests_of(0)[0].head;
    assert!(head.starts_with("POST http://"), "{head}");
}
