//! Takeovers, new sagas and waiting callers behind many failing sagas.

use std::time::Duration;

use mainstay_postgres::saga::PostgresLog;
use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Ended, Runner, Saga, SagaConfig, Status, StepError};
use mainstay_store_tests::rounds;
use tokio::time::Instant;

use super::{count, eventually, server, spawn};

/// Order 0 fails.
fn saga() -> Saga<i32> {
    let pay = async |_, order| match order {
        0 => Err(StepError::from("the circuit is open")),
        _ => Ok(order),
    };
    Saga::new("checkout", 1).step("pay", pay, async |_, _| Ok(()))
}

#[tokio::test]
async fn takeover_and_new_sagas_overtake_a_backlog() {
    let (postgres, database) = server(&[]).await;
    let (log, admin) = (
        PostgresLog::new(&database),
        postgres.pool().get().await.unwrap(),
    );
    let lease = Duration::from_secs(3);
    let config = SagaConfig::default().lease(lease);
    let stopped = Runner::new(saga(), log.clone(), config.clone()).unwrap();
    let failing = stopped.prepare("failing", 0).unwrap();
    log.create(&failing, Duration::ZERO).await.unwrap();
    let size = rounds(10_000);
    let copy = format!(
        "INSERT INTO mainstay.sagas SELECT name, id || i, version, fingerprint, revision, status,
            claims, step, reason, data, due FROM mainstay.sagas, generate_series(1, {size}) i"
    );
    admin.batch_execute(&copy).await.unwrap();
    let mut held = stopped.prepare("held", 1).unwrap();
    held.claims = 1;
    log.create(&held, Duration::ZERO).await.unwrap();

    let (sagas, mut began) = (spawn(saga(), &log, config), Instant::now());
    let mut lap = || std::mem::replace(&mut began, Instant::now()).elapsed();
    eventually(async || sagas.inspect("held").await.unwrap().status() == Status::Done).await;
    let takeover = lap();
    let started = sagas.start("started", 2).await.unwrap();
    assert_eq!(started.outcome().await.unwrap(), Ended::Done(2));
    let start = lap();
    let staged = sagas.prepare("staged", 3).unwrap();
    log.create(&staged, Duration::ZERO).await.unwrap();
    assert_eq!(sagas.outcome("staged").await.unwrap(), Ended::Done(3));
    let stage = lap();

    let untried = count(
        &admin,
        "mainstay.sagas WHERE status = 'running' AND reason = ''",
    )
    .await;
    println!("takeover {takeover:?}, start {start:?}, stage {stage:?}; {untried} untried");
    assert!(untried > 5000);
    // The small run shares its machine with other tests.
    let second = Duration::from_secs(1);
    assert!(size < 100_000 || (takeover < second * 2 && start.max(stage) < second));
}
