use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use tokio::time::Instant;
use tower::ServiceExt as _;

use super::*;

/// Fails the first attempt with `error`. Returns the number of attempts, and their time in seconds.
async fn after(error: fn() -> SendError) -> (u32, u64) {
    let attempts = Arc::new(AtomicU32::new(0));
    let seen = Arc::clone(&attempts);
    let send = move |_| {
        let is_first = seen.fetch_add(1, SeqCst) == 0;
        std::future::ready(if is_first { Err(error()) } else { Ok(()) })
    };
    let began = Instant::now();
    let result = mailer(send).unwrap().oneshot("hello".to_owned()).await;
    let attempts = attempts.load(SeqCst);
    assert_eq!(result.is_ok(), attempts == 2);
    (attempts, began.elapsed().as_secs())
}

fn slow_down(seconds: u64) -> SendError {
    let wait = Duration::from_secs(seconds);
    SendError::SlowDown { wait }
}

#[tokio::test(start_paused = true)]
async fn retry_waits_as_long_as_the_error_asks() {
    let (attempts, seconds) = after(|| slow_down(12)).await;
    assert_eq!(attempts, 2);
    assert!((12..20).contains(&seconds), "{seconds}");
}

#[tokio::test(start_paused = true)]
async fn long_wait_and_mistake_end_the_call_at_once() {
    assert_eq!(after(|| slow_down(21)).await, (1, 0));
    assert_eq!(after(|| SendError::UnknownRecipient).await, (1, 0));
}
