mod resent_step;

use std::cell::Cell;
use std::io;
use std::time::Duration;

use mainstay_saga::StepContext;
use tokio::time::{Instant, sleep, timeout};

use crate::ms;

const SIGNAL: Duration = Duration::from_secs(60);

thread_local! {
    /// The number of calls that still fail.
    static FAILURES: Cell<u32> = const { Cell::new(0) };
    static TAKES: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static STARTED: Cell<u32> = const { Cell::new(0) };
    static FINISHED: Cell<u32> = const { Cell::new(0) };
}

pub(super) async fn call_bank(_: &StepContext) -> io::Result<()> {
    STARTED.set(STARTED.get() + 1);
    sleep(TAKES.get()).await;
    FINISHED.set(FINISHED.get() + 1);
    match FAILURES.replace(FAILURES.get().saturating_sub(1)) {
        0 => Ok(()),
        _ => Err(io::Error::other("the bank is down")),
    }
}

pub(super) async fn signal() {
    sleep(SIGNAL).await;
}

/// Runs the program, which must end within a shutdown's limit after the signal.
async fn run() -> Result<(), String> {
    let result = timeout(SIGNAL + ms(25_000), super::main()).await;
    let result = result.expect("the program ignores the signal");
    result.map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn failed_step_is_retried_and_the_runner_goes_on() {
    FAILURES.set(2);
    let start = Instant::now();
    run().await.unwrap();
    assert_eq!(FINISHED.get(), 2 + 3);
    assert!(start.elapsed() >= SIGNAL);
}

#[tokio::test(start_paused = true)]
async fn signal_ends_the_program_while_a_step_keeps_failing() {
    FAILURES.set(u32::MAX);
    run().await.unwrap();
    assert!(FINISHED.get() > 3);
}

#[tokio::test(start_paused = true)]
async fn shutdown_lets_the_running_step_finish() {
    TAKES.set(ms(23_000));
    run().await.unwrap();
    assert_eq!((STARTED.get(), FINISHED.get()), (3, 3));
}
