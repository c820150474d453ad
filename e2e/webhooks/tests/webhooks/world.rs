//! A database with the page's tables, and the customers that it lists.

use std::net::SocketAddr;

use deadpool_postgres::tokio_postgres::types::{FromSqlOwned, Type};
use deadpool_postgres::tokio_postgres::{self, Client, NoTls};
use mainstay_store_tests::{Engine, postgres};
use tokio::time::Instant;

use crate::audit::{Audit, Event, Faults};
use crate::customers::{Customers, Habit};
use crate::sender::Sender;
use crate::until;

const TABLES: &str = include_str!(concat!(env!("OUT_DIR"), "/tables.sql"));

pub(crate) struct World {
    pub(crate) customers: Customers,
    pub(crate) events: Vec<Event>,
    client: Client,
    postgres: Engine,
}

impl World {
    /// Starts a customer for each habit. A customer's key is their number.
    pub(crate) async fn new(habits: &[Habit]) -> Self {
        let postgres = postgres(&[]).await;
        let client = connect(postgres.server.address()).await;
        client.batch_execute(TABLES).await.unwrap();
        let customers = Customers::start(habits);
        let urls: Vec<_> = (0..habits.len()).map(|it| customers.url(it)).collect();
        let sql = "INSERT INTO endpoints
            SELECT number - 1, url FROM unnest($1::text[]) WITH ORDINALITY AS u (url, number)";
        client.execute(sql, &[&urls]).await.unwrap();
        Self {
            customers,
            events: Vec::new(),
            client,
            postgres,
        }
    }

    pub(crate) fn database(&self) -> SocketAddr {
        self.postgres.server.address()
    }

    pub(crate) async fn start_sender(&self) -> Sender {
        self.start_sender_with(&[]).await
    }

    /// Starts the program with further variables, and waits until it has created the outbox.
    pub(crate) async fn start_sender_with(&self, variables: &[(&str, &str)]) -> Sender {
        let url = database_url(self.database());
        let sender = Sender::start(&[&[("DATABASE_URL", &*url)], variables].concat(), &[]);
        let sql = "SELECT to_regproc('mainstay.stage') IS NOT NULL";
        until("the outbox exists", async || self.value(sql).await).await;
        sender
    }

    /// Stages an event for each of these customers, in one transaction.
    pub(crate) async fn stage(&mut self, customers: impl IntoIterator<Item = usize>) {
        let (keys, bodies): (Vec<_>, Vec<_>) = customers
            .into_iter()
            .map(|customer| (customer.to_string(), self.new_event(customer)))
            .unzip();
        let sql = "SELECT mainstay.stage('webhooks', 'orders', key, convert_to(body, 'UTF8'))
            FROM unnest($1, $2) AS events (key, body)";
        let (keys, bodies) = (
            (&keys as _, Type::TEXT_ARRAY),
            (&bodies as _, Type::TEXT_ARRAY),
        );
        self.client.query_typed(sql, &[keys, bodies]).await.unwrap();
    }

    /// Records an event, and returns its body of about 500 bytes.
    pub(crate) fn new_event(&mut self, customer: usize) -> String {
        let number = self.events.len();
        self.events.push(Event {
            customer,
            staged_at: Instant::now(),
        });
        format!(r#"{{"order":{number},"note":"{}"}}"#, "a".repeat(480))
    }

    pub(crate) async fn set_url(&self, customer: usize, url: Option<&str>) {
        let sql = "INSERT INTO endpoints VALUES ($1, $2)
            ON CONFLICT (customer) DO UPDATE SET url = $2";
        let key = customer.to_string();
        self.client.execute(sql, &[&key, &url]).await.unwrap();
    }

    pub(crate) async fn execute(&self, sql: &str) {
        self.client.batch_execute(sql).await.unwrap();
    }

    pub(crate) async fn value<T: FromSqlOwned>(&self, sql: &str) -> T {
        self.client.query_one(sql, &[]).await.unwrap().get(0)
    }

    /// Waits until the relay has stored a result for the first event of `customer`. Returns its
    /// error, and panics if the event counts as delivered.
    pub(crate) async fn error_of(&self, customer: usize) -> String {
        let sql = format!(
            "SELECT CASE state WHEN 0 THEN error ELSE '' END FROM mainstay.named_outbox_messages
            WHERE key = 'webhooks/{customer}' ORDER BY number LIMIT 1"
        );
        let mut error: Option<String> = None;
        until("an attempt has ended", async || {
            error = self.value(&sql).await;
            error.is_some()
        })
        .await;
        let error = error.filter(|error| !error.is_empty());
        error.unwrap_or_else(|| panic!("the event of customer {customer} no longer waits"))
    }

    /// Returns the number of events that the relay has yet to deliver.
    pub(crate) async fn waiting(&self) -> i64 {
        let sql = "SELECT count(*) FROM mainstay.named_outbox_messages WHERE state = 0";
        self.value(sql).await
    }

    pub(crate) fn audit(&self) -> Audit {
        Audit::new(&self.events, &self.customers)
    }

    /// Waits until no event waits, and returns the faults of all deliveries.
    pub(crate) async fn final_faults(&self) -> Faults {
        until("no event waits", async || self.waiting().await == 0).await;
        self.audit().faults
    }
}

pub(crate) fn database_url(address: SocketAddr) -> String {
    format!("postgres://postgres@{address}")
}

pub(crate) async fn connect(address: SocketAddr) -> Client {
    // A new server rejects connections for a moment after its port is open.
    let mut connected = None;
    until("PostgreSQL accepts connections", async || {
        let url = database_url(address);
        connected = tokio_postgres::connect(&url, NoTls).await.ok();
        connected.is_some()
    })
    .await;
    let (client, connection) = connected.unwrap();
    tokio::spawn(connection);
    client
}
