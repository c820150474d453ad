use std::io::ErrorKind;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use super::{import_item, import_stack, may_requeue};
use crate::ms;

#[tokio::test(start_paused = true)]
async fn slow_or_interrupted_write_runs_once() {
    for (millis, reply, succeeds) in [
        (40_000, Ok(()), true),
        (61_000, Ok(()), false),
        (50, Err(ErrorKind::ConnectionReset), false),
    ] {
        let writes = AtomicU32::new(0);
        let write = || async {
            writes.fetch_add(1, Relaxed);
            sleep(ms(millis)).await;
            Ok(reply?)
        };
        let result = import_item(&import_stack().unwrap(), write).await;
        assert_eq!(writes.load(Relaxed), 1, "{millis} ms");
        assert_eq!(result.is_ok(), succeeds, "{millis} ms");
        let is_requeued = result.is_err_and(|error| may_requeue(&error));
        assert!(!is_requeued, "{millis} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn write_that_never_connects_may_be_requeued() {
    let write = || async { Err(ErrorKind::ConnectionRefused.into()) };
    let result = import_item(&import_stack().unwrap(), write).await;
    assert!(may_requeue(&result.unwrap_err()));
}

/// Imports 1,000 rows of 50 ms each, with ten workers. Returns the number of imported rows.
async fn import(reply: impl Fn(u32) -> Result<(), ErrorKind> + Sync) -> usize {
    let stack = import_stack().unwrap();
    let reply = &reply;
    let calls = stream::iter(0..1000).map(|row| {
        import_item(&stack, move || async move {
            sleep(ms(50)).await;
            Ok(reply(row)?)
        })
    });
    let results: Vec<_> = calls.buffer_unordered(10).collect().await;
    results.iter().flatten().count()
}

#[tokio::test(start_paused = true)]
async fn existing_rows_do_not_slow_a_second_run() {
    let start = Instant::now();
    let reply = |row| match row {
        0..300 => Err(ErrorKind::AlreadyExists),
        _ => Ok(()),
    };
    assert_eq!(import(reply).await, 700);
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn restart_of_25_seconds_loses_no_row() {
    let start = Instant::now();
    let reply = |_| match start.elapsed().as_secs() {
        1..26 => Err(ErrorKind::ConnectionRefused),
        _ => Ok(()),
    };
    assert_eq!(import(reply).await, 1000);
}
