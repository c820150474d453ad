//! A checkout without a saga runner: each service reacts to the events of the others.
//!
//! `choreography postgres://user@host/database` runs the three services in one process. Each
//! commits its effect, its next event and the id of the received event in one transaction. The
//! broker delivers each event twice, and loses a tenth of its acknowledgements.
//!
//! An order has one event on its way at a time, so no undo overtakes its step. The price: no place
//! has the state of an order, and nothing gives a step up if a service stays away.

#[path = "choreography/books.rs"]
mod books;

use std::time::Duration;

use bytes::Bytes;
use deadpool_postgres::Pool;
use mainstay::idempotency::{
    ByMessageId, DoneOnly, Execution, IdempotencyConfig, IdempotencyLayer, Stored,
};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::{Database, PostgresStore};
use tokio::sync::mpsc::unbounded_channel;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder, ServiceExt as _, service_fn};

/// An event, the service that reacts, its action, and its event after a success and a decline.
const REACTIONS: [[&str; 5]; 5] = [
    ["ordered", "warehouse", "reserve", "reserved", "cancelled"],
    ["reserved", "bank", "charge", "paid", "unpaid"],
    ["paid", "warehouse", "ship", "shipped", "undeliverable"],
    ["undeliverable", "bank", "refund", "unpaid", "unpaid"],
    ["unpaid", "warehouse", "release", "cancelled", "cancelled"],
];

type Consumer = BoxCloneSyncService<Delivery, (), BoxError>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let usage = "usage: choreography postgres://user@host/database";
    let (url, schema) = (std::env::args().nth(1).ok_or(usage)?, books::new_schema());
    let (pool, database) = books::connect(&url, &schema)?;
    database.migrate().await?;
    books::create(&pool).await?;

    let [shop, warehouse, bank] = ["shop", "warehouse", "bank"].map(|name| {
        let outbox = Outbox::named(&database, name);
        (name, outbox.expect("a valid name"))
    });
    let consumers = [
        (warehouse.0, consumer(&warehouse, &pool, &database)?),
        (bank.0, consumer(&bank, &pool, &database)?),
    ];
    let (ends, mut ended) = unbounded_channel();
    let broker = service_fn(move |event: Delivery| {
        let receiver = reaction(&event).map(|[_, service, ..]| service);
        let consumer = consumers.iter().find(|(name, _)| Some(*name) == receiver);
        let (consumer, ends) = (consumer.cloned(), ends.clone());
        async move {
            let Some((_, consumer)) = consumer else {
                return Ok(ends.send(order(&event)?)?);
            };
            consumer.clone().oneshot(event.clone()).await?;
            consumer.oneshot(event).await?;
            if mainstay::Rng::thread().bits() % 10 == 0 {
                return Err(BoxError::from("the acknowledgement was lost"));
            }
            Ok(())
        }
    });
    let all_ended = async move {
        let mut open: Vec<i32> = (1..=books::ORDERS).collect();
        while !open.is_empty() {
            let order = ended.recv().await;
            open.retain(|open| Some(*open) != order);
        }
    };
    let mut shutdown = Shutdown::on(all_ended, ShutdownConfig::default())?;
    for (name, outbox) in [&shop, &warehouse, &bank] {
        let config = RelayConfig::default().base_delay(Duration::from_millis(50));
        let relay = Relay::new(*name, outbox.clone(), broker.clone(), config)?;
        shutdown = shutdown.worker(*name, |stop| relay.run(stop));
    }

    for order in 1..=books::ORDERS {
        let mut client = pool.get().await?;
        let transaction = client.transaction().await?;
        books::apply(&transaction, "order", order).await?;
        let event = Message::new("ordered", order.to_string());
        shop.1.stage(&transaction, event).await?;
        transaction.commit().await?;
    }
    shutdown.run().await?;
    books::audit(&pool, &schema).await
}

/// Returns a service that reacts once to each event, however often it arrives.
fn consumer(
    (name, outbox): &(&'static str, Outbox),
    pool: &Pool,
    database: &Database,
) -> Result<Consumer, BoxError> {
    let keys = PostgresStore::new(database);
    let ids = ByMessageId::new(|event: &Delivery| Some(event.id().to_owned()));
    // A reaction that failed was rolled back, so it may run again.
    let config = IdempotencyConfig::at_least_once();
    let once = IdempotencyLayer::new(*name, config, ids, DoneOnly::new(), keys.clone())?;
    let (pool, outbox) = (pool.clone(), outbox.clone());
    let service = ServiceBuilder::new()
        .layer(once.single_tenant())
        .layer(mainstay::error::layer())
        .service_fn(move |event| react(event, pool.clone(), outbox.clone(), keys.clone()));
    Ok(Consumer::new(service.map_err(mainstay::Error::merge)))
}

async fn react(
    event: Delivery,
    pool: Pool,
    outbox: Outbox,
    keys: PostgresStore,
) -> Result<(), BoxError> {
    let [_, _, action, succeeded, declined] = reaction(&event).ok_or("an unknown event")?;
    let (order, mut client) = (order(&event)?, pool.get().await?);
    let transaction = client.transaction().await?;
    let has_succeeded = books::apply(&transaction, action, order).await?;
    let next = if has_succeeded { succeeded } else { declined };
    let next = Message::new(next, order.to_string());
    outbox.stage(&transaction, next).await?;
    let execution = Execution::current().ok_or("an event without an id")?;
    let done = Stored::Record(Bytes::new());
    keys.finish_in(&transaction, execution.claim(), done)
        .await?;
    Ok(transaction.commit().await?)
}

fn reaction(event: &Delivery) -> Option<[&'static str; 5]> {
    let topic = event.message().topic();
    REACTIONS.into_iter().find(|[name, ..]| *name == topic)
}

fn order(event: &Delivery) -> Result<i32, BoxError> {
    Ok(std::str::from_utf8(event.message().payload())?.parse()?)
}
