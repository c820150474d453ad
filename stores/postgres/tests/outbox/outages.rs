//! A relay after an outage of its service, and during one of its database.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use mainstay::{Executed, Failure, Kind, Outcome, Pushback, Rejection};
use mainstay_postgres::outbox::{Delivery, Message, Poisoned, Relay};
use tokio::time::{Instant, sleep};
use tower::{BoxError, service_fn};

use super::{Fixture, Received, a_while, eventually, quick};

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test]
async fn first_delivery_after_an_outage_ends_the_backoff() {
    let fixture = Fixture::new().await;
    let payloads = ["waits"; 50]
        .into_iter()
        .chain(["poison", "poison", "limited"]);
    fixture
        .commit(payloads.map(|payload| Message::new("t", payload)))
        .await;
    // The outage has lasted for hours.
    let aged = format!("UPDATE {}.outbox_messages SET attempts = 5", fixture.schema);
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&aged).await.unwrap();

    let is_back = Arc::new(AtomicBool::new(false));
    let works = Arc::clone(&is_back);
    let broker = service_fn(move |delivery: Delivery| {
        std::future::ready(match &delivery.message().payload()[..] {
            b"limited" => Err(BoxError::from("limited")),
            b"poison" => Err("invalid".into()),
            _ if works.load(Relaxed) => Ok(()),
            _ => Err("refused".into()),
        })
    });
    let classify = |result: Result<&(), &BoxError>| match result {
        Ok(()) => Outcome::Success,
        Err(error) if error.to_string() == "limited" => {
            Outcome::Failure(Failure::transient().with_pushback(Pushback::After(HOUR)))
        }
        Err(_) => Outcome::Failure(Failure::transient()),
    };
    let config = quick().lease(HOUR).base_delay(HOUR).max_delay(HOUR);
    let relay = Relay::new("test", fixture.outbox.clone(), broker, config).unwrap();
    let _relay = tokio::spawn(relay.classifier(classify).run(std::future::pending()));
    eventually(async || fixture.count("messages", "attempts = 6").await == 53).await;

    is_back.store(true, Relaxed);
    for delivered in 51..55 {
        fixture.commit([Message::new("t", "new")]).await;
        eventually(async || fixture.count("messages", "state = 1").await == delivered).await;
    }
    // A message that fails for its own reason gets one early attempt.
    let poisoned = async || {
        fixture
            .count("messages", "payload = 'poison' AND attempts = 7")
            .await
    };
    eventually(async || poisoned().await == 2).await;
    a_while().await;
    assert_eq!(poisoned().await, 2);
    let limited = "payload = 'limited' AND attempts = 6";
    assert_eq!(fixture.count("messages", limited).await, 1);
}

#[tokio::test]
async fn partial_outage_delays_messages_and_keeps_their_order() {
    for relays in [1, 3] {
        let fixture = Fixture::new().await;
        let message = |key, number| Message::new("broken", format!("{key} {number}")).with_key(key);
        let keys = ["a", "b", "c", "d"];
        let messages = (0..3).flat_map(|number| keys.map(|key| message(key, number)));
        fixture.commit(messages).await;
        let (accepted, is_back) = (Received::default(), Arc::new(AtomicBool::new(false)));
        let (log, works) = (accepted.clone(), Arc::clone(&is_back));
        let respond = move |delivery: Delivery| {
            std::future::ready(match delivery.message().topic() {
                "broken" if !works.load(Relaxed) => Err("no leader for this partition".into()),
                "broken" => {
                    log.0.lock().unwrap().push(delivery);
                    Ok(())
                }
                _ => Ok(()),
            })
        };
        for _ in 0..relays {
            Received::default().relay(&fixture.outbox, quick().lease(HOUR), respond.clone());
        }
        eventually(async || {
            fixture.commit([Message::new("healthy", "")]).await;
            fixture
                .count("messages", "state = 0 AND attempts > 30")
                .await
                == 4
        })
        .await;

        is_back.store(true, Relaxed);
        let mut payloads = accepted.wait_for(12).await;
        payloads.sort_by_key(|payload| payload.chars().next());
        let expected = keys.map(|key| [0, 1, 2].map(|number| format!("{key} {number}")));
        assert_eq!(payloads, expected.as_flattened());
    }
}

#[tokio::test]
async fn limit_of_attempts_counts_the_failures_of_an_outage() {
    let three = quick().attempts(NonZeroU32::new(3).unwrap());
    for (config, attempts) in [(three, 3), (quick().poisoned(Poisoned::SkipMessage), 20)] {
        let fixture = Fixture::new().await;
        fixture
            .commit(["a", "b"].map(|payload| Message::new("t", payload)))
            .await;
        let is_down = |_| async { Err("refused".into()) };
        let _relay = Received::default().relay(&fixture.outbox, config.lease(HOUR), is_down);
        let set_aside = format!("state = 2 AND attempts = {attempts}");
        eventually(async || fixture.count("messages", &set_aside).await == 2).await;
    }
}

#[tokio::test]
async fn new_messages_do_not_shorten_a_failing_relays_backoff() {
    let fixture = Fixture::new().await;
    let schema = &fixture.schema;
    // A sequence counts also in a transaction that fails.
    let fail = format!(
        "CREATE SEQUENCE {schema}.claims;
        CREATE FUNCTION {schema}.fail() RETURNS trigger LANGUAGE plpgsql AS
            $$ BEGIN PERFORM nextval('{schema}.claims'); RAISE 'broken'; END $$;
        CREATE TRIGGER fail BEFORE DELETE ON {schema}.outbox_arrivals
            EXECUTE FUNCTION {schema}.fail()"
    );
    let client = fixture.pool.get().await.unwrap();
    client.batch_execute(&fail).await.unwrap();
    let received = Received::default();
    let began = Instant::now();
    let _relay = received.accepting(&fixture.outbox, quick().lease(HOUR));
    for _ in 0..100 {
        fixture.commit([Message::new("t", "a")]).await;
        sleep(Duration::from_millis(10)).await;
    }
    let count = format!("SELECT last_value FROM {schema}.claims");
    let claims: i64 = client.query_one(&count, &[]).await.unwrap().get(0);
    // The pause doubles from 20 ms to 2 s.
    let most = 8 + began.elapsed().as_secs() / 2;
    assert!(claims.unsigned_abs() <= most, "{claims}");

    let mend = format!("DROP TRIGGER fail ON {schema}.outbox_arrivals");
    client.batch_execute(&mend).await.unwrap();
    received.wait_for(100).await;
}

#[tokio::test]
async fn few_rejected_keys_do_not_delay_the_others() {
    let fixture = Fixture::new().await;
    let received = Received::default();
    // A pause would last for an hour.
    let config = quick().poll_interval(HOUR).base_delay(HOUR).max_delay(HOUR);
    fixture
        .commit((0..10).map(|_| Message::new("dead", "")))
        .await;
    let _relay = received.relay(&fixture.outbox, config, |delivery| async move {
        let open = Rejection::new(Kind::CircuitOpen, Executed::No, "tenant".into());
        let is_dead = delivery.message().topic() == "dead";
        if is_dead { Err(open.into()) } else { Ok(()) }
    });
    let waits = "lost = 0 AND due > now() + interval '1 minute'";
    eventually(async || fixture.count("queues", waits).await == 10).await;
    fixture.commit([Message::new("healthy", "")]).await;
    eventually(async || fixture.count("messages", "state = 1").await == 1).await;
}
