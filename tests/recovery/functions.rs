//! A function's failed attempt leaves nothing behind that hurts the next attempt or the next batch.

use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{fmt, io};

use futures::future::join_all;
use mainstay::Attempt;
use mainstay::retry::{Jitter, RetryConfig};
use mainstay::stack::{FunctionStack, Stack};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::{seconds, wait};

/// An error that holds a pooled connection.
#[derive(Debug)]
struct Failed {
    _connection: OwnedSemaphorePermit,
}

impl StdError for Failed {}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the query failed")
    }
}

#[tokio::test(start_paused = true)]
async fn retry_gets_the_connection_that_the_last_error_held() {
    let (pool, fails) = (Arc::new(Semaphore::new(1)), AtomicBool::new(true));
    let query = async || {
        let connection = Arc::clone(&pool).acquire_owned().await.unwrap();
        if fails.swap(false, Relaxed) {
            return Err(Failed {
                _connection: connection,
            });
        }
        Ok(Attempt::current().unwrap().number())
    };
    let stack: FunctionStack = Stack::plain_client("db").retry(3).build().unwrap().into();
    assert_eq!(stack.run(query).await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn batch_starts_at_full_speed_a_minute_after_an_outage() {
    let config = RetryConfig::from(3).max_waiting(100).jitter(Jitter::None);
    let stack = Stack::plain_client("db").retry(config).without_breaker();
    let stack: FunctionStack = stack.build().unwrap().into();
    let run = async |items: u32| {
        let began = Instant::now();
        let fails = || std::future::ready(Err::<(), _>(io::Error::other("down")));
        join_all((0..items).map(|_| stack.run(fails))).await;
        began.elapsed()
    };
    let of_new = run(5).await;
    assert!(run(20).await > of_new + seconds(1.0));
    wait(60.0).await;
    assert_eq!(run(5).await, of_new);
}
