//! A relay after an outage of its service, and during one of its database.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use mainstay::{Executed, Failure, Kind, Outcome, Pushback, Rejection};
use mainstay_postgres::outbox::{Delivery, Message, Relay};
use tokio::time::{Instant, sleep};
use tower::{BoxError, service_fn};

use super::{Fixture, Received, a_while, eventually, quick};

const HOUR: Duration = Duration::from_secs(3600);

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
async fn message_has_all_of_its_attempts_after_an_outage() {
    const ATTEMPTS: u32 = 5;
    // The attempts in the outage, and the failures of one message after it.
    for (outage, failures) in [(3, 4), (5, 1), (5, 4), (12, 4), (5, u32::MAX)] {
        let fixture = Fixture::new().await;
        let messages = ["good", "good", "flaky"].map(|payload| Message::new("t", payload));
        fixture.commit(messages).await;
        let is_back = Arc::new(AtomicBool::new(false));
        let calls = Arc::new(AtomicU32::new(0));
        let (works, flaky_calls) = (Arc::clone(&is_back), Arc::clone(&calls));
        let respond = move |delivery: Delivery| {
            let is_flaky = delivery.message().payload() == "flaky";
            std::future::ready(if !works.load(Relaxed) {
                Err("refused".into())
            } else if is_flaky && flaky_calls.fetch_add(1, Relaxed) < failures {
                Err("busy".into())
            } else {
                Ok(())
            })
        };
        let config = quick()
            .lease(HOUR)
            .attempts(NonZeroU32::new(ATTEMPTS).unwrap());
        let relay = Received::default().relay(&fixture.outbox, config, respond);
        let has_failed = format!("state = 0 AND attempts >= {outage}");
        eventually(async || fixture.count("messages", &has_failed).await == 3).await;

        is_back.store(true, Relaxed);
        eventually(async || fixture.count("messages", "state = 0").await == 0).await;
        relay.abort();
        let set_aside = fixture.count("messages", "state = 2").await;
        assert_eq!(
            set_aside,
            i64::from(failures >= ATTEMPTS),
            "{outage}, {failures}"
        );
        assert!(
            calls.load(Relaxed) > failures.min(ATTEMPTS - 1),
            "{calls:?}"
        );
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
