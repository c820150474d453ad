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

#[tokio::test(start_paused = true)]
async fn mail_that_times_out_is_sent_once() {
    static SENT: AtomicU32 = AtomicU32::new(0);
    let mailer = mailer(|_| {
        SENT.fetch_add(1, SeqCst);
        std::future::pending()
    });
    let result = mailer.unwrap().oneshot("hello".to_owned()).await;
    assert!(result.is_err());
    assert_eq!(SENT.load(SeqCst), 1);
}

/// Ten mails a second for 8 s. In the first 5 s, the provider asks each to wait until then.
#[tokio::test(start_paused = true)]
async fn many_waits_open_no_circuit_and_lose_no_mail() {
    let start = Instant::now();
    let mailer = mailer(move |_| async move {
        tokio::time::sleep(crate::ms(100)).await;
        match Duration::from_secs(5).checked_sub(start.elapsed()) {
            Some(wait) => Err(SendError::SlowDown { wait }),
            None => Ok(()),
        }
    });
    let mailer = mailer.unwrap();
    let send = async |number: u64| {
        tokio::time::sleep(crate::ms(100 * number)).await;
        mailer.clone().oneshot("hello".to_owned()).await
    };
    let results = futures::future::join_all((0..80).map(send)).await;
    assert_eq!(results.iter().filter(|sent| sent.is_err()).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn budget_fails_most_of_a_thousand_waiting_mails() {
    let start = Instant::now();
    let mailer = mailer(move |_| async move {
        tokio::time::sleep(crate::ms(100)).await;
        match start.elapsed().as_secs() {
            0 => Err(slow_down(1)),
            _ => Ok(()),
        }
    });
    let mailer = mailer.unwrap();
    let mails = (0..1000).map(|_| mailer.clone().oneshot("hello".to_owned()));
    let results = futures::future::join_all(mails).await;
    let sent = results.iter().flatten().count();
    assert!((250..=300).contains(&sent), "{sent}");
}
