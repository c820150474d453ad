//! Runs each example on each server that it supports.

use std::process::Command;
use std::time::Duration;

use mainstay_store_examples::Engine;
use mainstay_store_tests::{etcd, postgres, redis};
use tokio::time::sleep;

const LEADER_WORKER: &str = env!("CARGO_BIN_EXE_leader_worker");
const READ_REPLICAS: &str = env!("CARGO_BIN_EXE_read_replicas");

/// The example checks its own result, and fails if an order is half done, or if a late write was
/// accepted.
async fn run(program: &'static str, url: String) {
    while Engine::connect(&url).await.is_err() {
        sleep(Duration::from_millis(50)).await;
    }
    let run = move || Command::new(program).arg(url).output();
    let output = tokio::task::spawn_blocking(run).await.unwrap().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (printed, errors) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{printed}\n{errors}");
}

#[tokio::test]
async fn leader_worker_on_postgres() {
    let engine = postgres(&[]).await;
    let address = engine.server.address();
    run(
        LEADER_WORKER,
        format!("postgres://postgres@{address}/postgres"),
    )
    .await;
}

#[tokio::test]
async fn leader_worker_on_redis() {
    let engine = redis(&[]).await;
    run(
        LEADER_WORKER,
        format!("redis://{}/", engine.server.address()),
    )
    .await;
}

#[tokio::test]
async fn leader_worker_on_etcd() {
    let cluster = etcd(1).await;
    let address = cluster[0].server.address();
    run(LEADER_WORKER, format!("etcd://{address}")).await;
}

#[tokio::test]
async fn read_replicas_on_postgres() {
    let primary = postgres(&[]).await;
    // Without the table, the delayed replica would pass its reads to the primary.
    let url = format!("postgres://postgres@{}/postgres", primary.server.address());
    let (client, connection) = loop {
        match tokio_postgres::connect(&url, tokio_postgres::NoTls).await {
            Ok(connected) => break connected,
            Err(_) => sleep(Duration::from_millis(50)).await,
        }
    };
    tokio::spawn(connection);
    let table = "CREATE TABLE profiles (id int PRIMARY KEY, name text NOT NULL)";
    client.batch_execute(table).await.unwrap();
    let quick = primary.replica(&[]).await;
    let delayed = primary.replica(&["recovery_min_apply_delay=1h"]).await;
    let addresses = [&primary, &quick, &delayed].map(|engine| engine.server.address());
    let urls = addresses.map(|address| format!("postgres://postgres@{address}/postgres"));
    let output = Command::new(READ_REPLICAS).args(urls).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{printed}");
    assert!(printed.contains("with cookies: 0 of"), "{printed}");
    assert!(!printed.contains("without cookies: 0 of"), "{printed}");
    assert!(!printed.contains("served 0"), "{printed}");
}

#[tokio::test]
async fn choreography_on_postgres() {
    let engine = postgres(&[]).await;
    let url = format!("postgres://postgres@{}/postgres", engine.server.address());
    run(env!("CARGO_BIN_EXE_choreography"), url).await;
}
