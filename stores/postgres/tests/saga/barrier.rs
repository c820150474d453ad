//! The barrier, in each order of calls and at each isolation level.

use std::time::Duration;

use deadpool_postgres::Pool;
use mainstay_postgres::Error;
use mainstay_postgres::saga::{Barrier, Verdict};
use tokio_postgres::Transaction;

use super::{LEVELS, count, eventually, server, sqlx_pool};

/// Returns the result of a call as text.
async fn call(barrier: &Barrier, transaction: &Transaction<'_>, call: &str, key: &str) -> String {
    let result: Result<_, Error> = match call {
        "run" => (barrier.run(transaction, key).await).map(|verdict| format!("{verdict:?}")),
        "undo" => (barrier.undo(transaction, key).await).map(|acts| acts.to_string()),
        _ => (barrier.decline(transaction, key).await).map(|()| "ok".to_owned()),
    };
    result.unwrap_or_else(|_| "error".to_owned())
}

/// Runs calls that are joined by `+` in one transaction. Returns the last result.
async fn commit(pool: &Pool, barrier: &Barrier, level: &str, calls: &str, key: &str) -> String {
    let mut client = pool.get().await.unwrap();
    let (transaction, mut result) = (begin(&mut client, level).await, String::new());
    for name in calls.split('+') {
        result = call(barrier, &transaction, name, key).await;
    }
    transaction.commit().await.unwrap();
    result
}

async fn begin<'a>(client: &'a mut tokio_postgres::Client, level: &str) -> Transaction<'a> {
    let transaction = client.transaction().await.unwrap();
    let set = format!("SET TRANSACTION ISOLATION LEVEL {level}");
    transaction.batch_execute(&set).await.unwrap();
    transaction
}

async fn orders(pool: &Pool, barrier: &Barrier, level: &str) {
    let cases = [
        ("run run undo undo run", "Act Done true false Closed"),
        ("undo run undo", "false Closed false"),
        ("run+decline run undo decline", "ok Closed false ok"),
        ("decline run undo", "ok Closed false"),
        ("run decline run+decline undo", "Act error error true"),
    ];
    for (calls, expected) in cases {
        let (key, mut results) = (format!("{level} {calls}"), Vec::new());
        for calls in calls.split(' ') {
            results.push(commit(pool, barrier, level, calls, &key).await);
        }
        assert_eq!(results.join(" "), expected, "{key}");
    }
}

/// The second call arrives while the transaction of the first is open.
async fn races(pool: &Pool, barrier: &Barrier, level: &str) {
    let (mut client, admin) = (pool.get().await.unwrap(), pool.get().await.unwrap());
    let cases = [
        ("run", "run", "Done"),
        ("run", "undo", "true"),
        ("undo", "run", "Closed"),
        ("decline", "run", "Closed"),
    ];
    for (first, second, expected) in cases {
        let key = format!("{level} {first} beside {second}");
        let transaction = begin(&mut client, level).await;
        call(barrier, &transaction, first, &key).await;
        let end = async {
            eventually(async || count(&admin, "pg_locks WHERE NOT granted").await > 0).await;
            transaction.commit().await.unwrap();
        };
        let (mut result, ()) = tokio::join!(commit(pool, barrier, level, second, &key), end);
        if level != LEVELS[0] {
            assert_eq!(result, "error");
            result = commit(pool, barrier, level, second, &key).await;
        }
        assert_eq!(result, expected, "{key}");
    }
}

async fn other_keys_do_not_conflict(pool: &Pool, barrier: &Barrier) {
    let (mut one, mut other) = (pool.get().await.unwrap(), pool.get().await.unwrap());
    for name in ["run", "undo"] {
        let one = begin(&mut one, LEVELS[2]).await;
        let other = begin(&mut other, LEVELS[2]).await;
        assert_ne!(call(barrier, &one, name, "one").await, "error");
        assert_ne!(call(barrier, &other, name, "other").await, "error");
        one.commit().await.unwrap();
        other.commit().await.unwrap();
    }
}

#[tokio::test]
async fn step_has_one_effect_and_none_after_its_undo() {
    let (postgres, database) = server(&[]).await;
    let (pool, bank) = (postgres.pool(), Barrier::new(&database, "bank").unwrap());
    for level in LEVELS {
        orders(&pool, &bank, level).await;
        races(&pool, &bank, level).await;
    }
    other_keys_do_not_conflict(&pool, &bank).await;
    let run = async |barrier, key: &str| commit(&pool, barrier, LEVELS[0], "run", key).await;
    assert_eq!(run(&bank, &"x".repeat(255)).await, "Act");

    // An invalid key aborts the outermost transaction.
    let mut client = pool.get().await.unwrap();
    for key in ["", "a\0", &"x".repeat(256)] {
        let mut transaction = begin(&mut client, LEVELS[0]).await;
        let insert = "INSERT INTO effects VALUES (1, 'charge', 1)";
        transaction.batch_execute(insert).await.unwrap();
        let nested = transaction.transaction().await.unwrap();
        assert_eq!(call(&bank, &nested, "run", key).await, "error");
        nested.rollback().await.ok();
        transaction.commit().await.ok();
    }
    assert_eq!(count(&client, "effects").await, 0);

    // Another participant shares the table.
    assert!(Barrier::new(&database, "").is_err());
    let stock = Barrier::new(&database, "stock").unwrap();
    assert_eq!(run(&stock, "one").await, "Act");
    assert_eq!(stock.remove_older_than(Duration::MAX).await.unwrap(), 0);
    assert_eq!(stock.remove_older_than(Duration::ZERO).await.unwrap(), 1);
    assert_eq!(run(&bank, "one").await, "Closed");

    let sqlx = sqlx_pool(postgres.server.address(), 1);
    let transaction = &mut sqlx.begin().await.unwrap();
    assert_eq!(
        bank.run_sqlx_0_9(transaction, "a").await.unwrap(),
        Verdict::Act
    );
    assert!(bank.undo_sqlx_0_9(transaction, "a").await.unwrap());
    bank.decline_sqlx_0_9(transaction, "b").await.unwrap();
    let verdict = bank.run_sqlx_0_9(transaction, "b").await.unwrap();
    assert_eq!(verdict, Verdict::Closed);
}
