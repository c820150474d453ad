use std::io::ErrorKind;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use tokio::time::sleep;

use super::{ledger_stack, write_with_retries};
use crate::ms;

#[tokio::test(start_paused = true)]
async fn only_a_refused_write_is_sent_again() {
    for (millis, reply, succeeds, expected) in [
        (29_000, Ok(()), true, 1),
        (31_000, Ok(()), false, 1),
        (50, Err(ErrorKind::ConnectionReset), false, 1),
        (50, Err(ErrorKind::TimedOut), false, 1),
        (50, Err(ErrorKind::ConnectionRefused), false, 3),
    ] {
        let attempts = AtomicU32::new(0);
        let write = || async {
            attempts.fetch_add(1, Relaxed);
            sleep(ms(millis)).await;
            Ok(reply?)
        };
        let result = write_with_retries(&ledger_stack().unwrap(), write).await;
        assert_eq!(result.is_ok(), succeeds, "{reply:?} after {millis} ms");
        assert_eq!(
            attempts.into_inner(),
            expected,
            "{reply:?} after {millis} ms"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn reset_connections_open_the_circuit() {
    let ledger = ledger_stack().unwrap();
    let attempts = AtomicU32::new(0);
    let write = || async {
        attempts.fetch_add(1, Relaxed);
        sleep(ms(50)).await;
        Err::<(), _>(std::io::Error::from(ErrorKind::ConnectionReset))
    };
    ledger.once(write).await.unwrap_err();
    assert_eq!(attempts.load(Relaxed), 1);

    for _ in 0..500 {
        ledger.once(write).await.unwrap_err();
    }
    let sent = attempts.load(Relaxed);
    assert!(sent < 100, "{sent} writes were sent");
}
