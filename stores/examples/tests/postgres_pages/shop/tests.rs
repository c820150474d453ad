use std::env;
use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay_postgres::Database;
use mainstay_store_tests::{Command, Engine, Server, free_port, postgres};
use tokio::time::{sleep, timeout};

use super::bank::{Bank, Reply};
use super::stand_ins::{
    ADDRESS, AT_MOST_ONCE, BANK, DATABASE, HANGS_AFTER_PAYING, HANGS_AFTER_SAVING, TABLES, VARIANT,
    client,
};
use crate::{PATIENCE, pool};

const AS_PRINTED: &str = "";
const TEA: u64 = 500;
const PAID_TEA: &str = "SELECT FROM orders WHERE item = 'tea' AND is_paid";
const PAUSE: Duration = Duration::from_millis(100);

#[test]
#[ignore = "the other tests start it as a process"]
fn process() {
    if env::var_os(ADDRESS).is_some() {
        super::main().unwrap();
    }
}

/// Everything that outlives a crash of the shop.
struct World {
    engine: Engine,
    pool: Pool,
    bank: Bank,
}

impl World {
    async fn new(reply: Reply) -> Self {
        let engine = postgres(&[]).await;
        let pool = pool(&engine).await;
        Database::new(pool.clone()).migrate().await.unwrap();
        let client = pool.get().await.unwrap();
        client.batch_execute(TABLES).await.unwrap();
        let bank = Bank::start(reply).await;
        Self { engine, pool, bank }
    }

    async fn start_shop(&self, variant: &str) -> Server {
        let port = free_port();
        let database = self.engine.server.address();
        let command = Command::new("env")
            .args([
                format!("{ADDRESS}=127.0.0.1:{port}"),
                format!("{BANK}={}", self.bank.url()),
                format!("{DATABASE}=postgres://postgres@{database}/postgres"),
                format!("{VARIANT}={variant}"),
            ])
            .args([env::current_exe().unwrap()])
            .args(["--ignored", "--exact", "shop::tests::process"]);
        let log = self.engine.folder.path().join("shop.log");
        Server::start(command, port, log).await
    }

    /// Starts a shop, sends it "tea", and ends it with SIGKILL once `moment` has come.
    async fn crash(&self, variant: &str, path: &str, moment: impl Future<Output = ()>) {
        let mut shop = self.start_shop(variant).await;
        // The request's connection stays open until the shop has died.
        let url = url(&shop, path);
        let mut request = std::pin::pin!(post(&url, "tea"));
        tokio::select! {
            response = &mut request => panic!("the shop responded with {response:?}"),
            () = moment => shop.kill(),
        }
    }

    async fn rows(&self, query: &str) -> u64 {
        let client = self.pool.get().await.unwrap();
        client.execute(query, &[]).await.unwrap()
    }

    async fn wait_for_row(&self, query: &str) {
        while self.rows(query).await == 0 {
            sleep(PAUSE).await;
        }
    }

    /// Starts the printed shop, and asserts that a retry completes the order with one charge.
    async fn assert_retry_completes(&self) {
        let shop = self.start_shop(AS_PRINTED).await;
        let url = url(&shop, "/orders");
        // The bank would accept the milk, because it has the same price.
        for (item, status) in [("milk", 422), ("tea", 201), ("tea", 201), ("milk", 422)] {
            assert_eq!(post(&url, item).await.0, status, "{item}");
        }
        assert_eq!(self.bank.charges(), [TEA]);
        assert_eq!(self.rows("SELECT FROM orders").await, 1);
        assert_eq!(self.rows(PAID_TEA).await, 1);
    }
}

fn url(shop: &Server, path: &str) -> String {
    format!("http://{}{path}", shop.address())
}

/// Always sends the same key, and sends it again while it is in flight or the store is slow.
/// Returns the status and the body.
async fn post(url: &str, text: &'static str) -> (u16, String) {
    let client = client();
    let settled = async {
        loop {
            let request = client.post(url).bearer_auth("acme-token");
            let request = request.header("idempotency-key", "order-7").body(text);
            let response = request.send().await.unwrap();
            let status = response.status().as_u16();
            let body = response.text().await.unwrap();
            if !body.contains("in_flight") && !body.contains("store_unavailable") {
                return (status, body);
            }
            sleep(PAUSE).await;
        }
    };
    timeout(PATIENCE, settled).await.unwrap()
}

fn outcome_unknown() -> (u16, String) {
    (409, r#"{"error":"outcome_unknown"}"#.into())
}

#[tokio::test]
async fn retry_completes_after_a_crash_before_the_charge() {
    let world = World::new(Reply::Sent).await;
    let saved = world.wait_for_row("SELECT FROM orders");
    world.crash(HANGS_AFTER_SAVING, "/orders", saved).await;
    assert_eq!(world.bank.charges(), [] as [u64; 0]);
    world.assert_retry_completes().await;
}

#[tokio::test]
async fn retry_completes_after_a_crash_during_the_charge() {
    let world = World::new(Reply::Held).await;
    let charged = world.bank.wait_for_charges(1);
    world.crash(AS_PRINTED, "/orders", charged).await;
    assert_eq!(world.rows(PAID_TEA).await, 0);
    world.bank.set(Reply::Sent);
    world.assert_retry_completes().await;
}

#[tokio::test]
async fn retry_of_a_paid_order_needs_no_bank_after_a_crash() {
    let world = World::new(Reply::Sent).await;
    let paid = world.wait_for_row(PAID_TEA);
    world.crash(HANGS_AFTER_PAYING, "/orders", paid).await;
    world.bank.set(Reply::Rejected(500));
    world.assert_retry_completes().await;
}

#[tokio::test]
async fn other_route_does_not_run_again_after_a_crash() {
    const REVIEWS: &str = "SELECT FROM reviews";
    let world = World::new(Reply::Sent).await;
    let saved = world.wait_for_row(REVIEWS);
    world.crash(HANGS_AFTER_SAVING, "/reviews", saved).await;

    let shop = world.start_shop(AS_PRINTED).await;
    let retry = post(&url(&shop, "/reviews"), "tea").await;
    assert_eq!(retry, outcome_unknown());
    assert_eq!(world.rows(REVIEWS).await, 1);
}

#[tokio::test]
async fn at_least_once_completes_an_order_that_was_stuck() {
    let world = World::new(Reply::Held).await;
    let charged = world.bank.wait_for_charges(1);
    world.crash(AT_MOST_ONCE, "/orders", charged).await;
    world.bank.set(Reply::Sent);

    let old_shop = world.start_shop(AT_MOST_ONCE).await;
    let retry = post(&url(&old_shop, "/orders"), "tea").await;
    assert_eq!(retry, outcome_unknown());
    world.assert_retry_completes().await;
}
