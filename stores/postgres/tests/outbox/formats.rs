//! The present release reads what the first one stored.

use mainstay::context::TraceContext;
use mainstay_postgres::outbox::Outbox;

use super::support::Postgres;
use super::{Received, eventually, quick};

#[tokio::test]
async fn rows_of_the_first_release_are_delivered() {
    let postgres = Postgres::start().await;
    let client = postgres.pool().get().await.unwrap();
    let rows = include_str!("first_release.sql");
    client.batch_execute(rows).await.unwrap();
    let outbox = Outbox::new(&postgres.database().await);
    let received = Received::default();
    let _relay = received.accepting(&outbox, quick());
    let mut payloads = received.wait_for(4).await;
    payloads.sort();
    assert_eq!(
        payloads,
        ["first", "just committed", "second", "without a key"]
    );

    let set_aside = outbox.set_aside(10).await.unwrap();
    assert_eq!(
        (set_aside[0].attempts(), set_aside[0].error()),
        (20, "refused")
    );
    assert_eq!(outbox.retry(&[set_aside[0].id()]).await.unwrap(), 1);
    assert_eq!(received.wait_for(6).await[4..], ["set aside", "behind it"]);
    eventually(async || received.0.lock().unwrap().len() == 6).await;

    let received = received.0.lock().unwrap();
    let first = received
        .iter()
        .find(|delivery| delivery.attempt() == 4)
        .unwrap();
    let trace = TraceContext::extract(first).unwrap();
    assert_eq!(
        trace.to_string(),
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
    );
    let headers: Vec<_> = first.message().headers().collect();
    assert_eq!(headers[1], ("x", &[0, 255][..]));
}
