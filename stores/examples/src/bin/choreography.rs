//! A checkout without a saga runner: each service reacts to the events of the others.
//!
//! `choreography postgres://user@host/database` runs the three services in one process. Each
//! commits its effect, its next event and the id of the received event in one transaction. The
//! broker delivers each event twice, and loses a tenth of its acknowledgements.
//!
//! An order has one event in flight at a time, so no undo overtakes its step. The price: no service
//! has the whole state of an order, and nothing times a step out if a service stays down.

#[path = "choreography/books.rs"]
mod books;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay_postgres::Database;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tower::{BoxError, service_fn};

use books::Action;

/// The reaction of one service to one event.
struct Reaction {
    event: &'static str,
    service: &'static str,
    action: Action,
    /// The next event, if the action succeeds.
    succeeded: &'static str,
    /// The next event, if the action is declined.
    declined: &'static str,
}

/// The whole checkout. No service reacts to `shipped` or `cancelled`, so these end an order.
static REACTIONS: [Reaction; 5] = [
    Reaction {
        event: "ordered",
        service: "warehouse",
        action: Action::Reserve,
        succeeded: "reserved",
        declined: "cancelled",
    },
    Reaction {
        event: "reserved",
        service: "bank",
        action: Action::Charge,
        succeeded: "paid",
        declined: "unpaid",
    },
    Reaction {
        event: "paid",
        service: "warehouse",
        action: Action::Ship,
        succeeded: "shipped",
        declined: "undeliverable",
    },
    // The last two undo the earlier steps, in reverse order.
    Reaction {
        event: "undeliverable",
        service: "bank",
        action: Action::Refund,
        succeeded: "unpaid",
        declined: "unpaid",
    },
    Reaction {
        event: "unpaid",
        service: "warehouse",
        action: Action::Release,
        succeeded: "cancelled",
        declined: "cancelled",
    },
];

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = std::env::args()
        .nth(1)
        .ok_or("usage: choreography postgres://user@host/database")?;
    let schema = books::new_schema();
    let (pool, database) = books::connect(&url, &schema)?;
    database.migrate().await?;
    books::create(&pool).await?;

    let shop = Service::new("shop", &pool, &database)?;
    let warehouse = Service::new("warehouse", &pool, &database)?;
    let bank = Service::new("bank", &pool, &database)?;
    let (ends, ended) = unbounded_channel();
    let broker = Broker {
        consumers: HashMap::from([
            (warehouse.name, warehouse.clone()),
            (bank.name, bank.clone()),
        ]),
        ends,
    };

    // Each service has a relay, which sends the committed events of its outbox to the broker.
    let mut shutdown = Shutdown::on(all_orders_ended(ended), ShutdownConfig::default())?;
    for service in [&shop, &warehouse, &bank] {
        let broker = broker.clone();
        let publish = service_fn(move |event| broker.clone().deliver(event));
        let config = RelayConfig::default().base_delay(Duration::from_millis(50));
        let relay = Relay::new(service.name, service.outbox.clone(), publish, config)?;
        shutdown = shutdown.worker(service.name, |stop| relay.run(stop));
    }

    for order in 1..=books::ORDERS {
        shop.place(order).await?;
    }
    shutdown.run().await?;
    books::audit(&pool, &schema).await
}

/// The shop, the warehouse or the bank.
#[derive(Clone)]
struct Service {
    name: &'static str,
    pool: Pool,
    outbox: Outbox,
}

impl Service {
    fn new(name: &'static str, pool: &Pool, database: &Database) -> Result<Self, BoxError> {
        Ok(Self {
            name,
            pool: pool.clone(),
            outbox: Outbox::named(database, name)?,
        })
    }

    /// Commits an order together with its first event.
    async fn place(&self, order: i32) -> Result<(), BoxError> {
        let mut client = self.pool.get().await?;
        let transaction = client.transaction().await?;
        books::apply(&transaction, Action::Order, order).await?;
        let event = Message::new("ordered", order.to_string());
        self.outbox.stage(&transaction, event).await?;
        transaction.commit().await?;
        Ok(())
    }

    /// Commits the effect, the next event and the id of this event in one transaction.
    async fn react(&self, event: &Delivery) -> Result<(), BoxError> {
        let reaction = reaction_to(event).ok_or("an unknown event")?;
        let order = order_of(event)?;
        let mut client = self.pool.get().await?;
        let transaction = client.transaction().await?;
        // If the id were stored after the commit, a crash in between would repeat the effect.
        if !books::receive(&transaction, self.name, event.id()).await? {
            return Ok(());
        }

        let has_succeeded = books::apply(&transaction, reaction.action, order).await?;
        let topic = if has_succeeded {
            reaction.succeeded
        } else {
            reaction.declined
        };
        let next = Message::new(topic, order.to_string());
        self.outbox.stage(&transaction, next).await?;
        transaction.commit().await?;
        Ok(())
    }
}

/// Stands in for a message broker, and has its faults: duplicates and lost acknowledgements.
#[derive(Clone)]
struct Broker {
    /// By the name of the service.
    consumers: HashMap<&'static str, Service>,
    /// Gets the number of each order that has ended.
    ends: UnboundedSender<i32>,
}

impl Broker {
    async fn deliver(self, event: Delivery) -> Result<(), BoxError> {
        let Some(reaction) = reaction_to(&event) else {
            self.ends.send(order_of(&event)?)?;
            return Ok(());
        };
        let consumer = &self.consumers[reaction.service];
        consumer.react(&event).await?;
        consumer.react(&event).await?;
        // After an error, the relay sends the event again.
        if mainstay::Rng::thread().bits().is_multiple_of(10) {
            return Err("the acknowledgement was lost".into());
        }
        Ok(())
    }
}

async fn all_orders_ended(mut ended: UnboundedReceiver<i32>) {
    // A set, because the last event of an order may arrive twice too.
    let mut open: HashSet<i32> = (1..=books::ORDERS).collect();
    while let Some(order) = ended.recv().await {
        open.remove(&order);
        if open.is_empty() {
            return;
        }
    }
}

fn reaction_to(event: &Delivery) -> Option<&'static Reaction> {
    let topic = event.message().topic();
    REACTIONS.iter().find(|reaction| reaction.event == topic)
}

/// The payload of each event is the number of its order.
fn order_of(event: &Delivery) -> Result<i32, BoxError> {
    let text = std::str::from_utf8(event.message().payload())?;
    Ok(text.parse()?)
}
