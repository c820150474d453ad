use std::io::ErrorKind;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use tokio::time::sleep;

use super::{ledger_stack, write_once};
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
        let result = write_once(&ledger_stack().unwrap(), write).await;
        assert_eq!(result.is_ok(), succeeds, "{reply:?} after {millis} ms");
        assert_eq!(
            attempts.into_inner(),
            expected,
            "{reply:?} after {millis} ms"
        );
    }
}
