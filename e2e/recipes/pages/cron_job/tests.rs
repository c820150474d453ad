use std::future::pending;

use mainstay::coordination::LeaderElection;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::time::{Instant, sleep, timeout};

use super::{run_once, run_with_shutdown};
use crate::ms;

/// Runs a job with a hold of 3 s. Returns whether the process succeeded, and its seconds.
async fn process(
    signal: impl Future<Output = ()> + Send + 'static,
    job_millis: u64,
    result: Result<(), &'static str>,
) -> (bool, u64) {
    let start = Instant::now();
    let job = async move {
        sleep(ms(job_millis)).await;
        Ok(result?)
    };
    let election = LeaderElection::in_process("report").unwrap();
    let shutdown = Shutdown::on(signal, ShutdownConfig::default()).unwrap();
    let run = run_with_shutdown(shutdown, run_once(election, ms(3000), job));
    let result = timeout(ms(600_000), run).await.expect("the process exits");
    (result.is_ok(), start.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn process_exits_with_its_result_after_job_and_hold() {
    assert_eq!(process(pending(), 2000, Ok(())).await, (true, 3));
    assert_eq!(process(pending(), 90_000, Ok(())).await, (true, 90));
    assert_eq!(process(pending(), 2000, Err("no disk")).await, (false, 3));
}

#[tokio::test(start_paused = true)]
async fn signal_lets_the_job_finish_within_the_limit() {
    assert_eq!(process(sleep(ms(1000)), 25_000, Ok(())).await, (true, 25));
    assert_eq!(process(sleep(ms(1000)), 90_000, Ok(())).await, (false, 26));
}
