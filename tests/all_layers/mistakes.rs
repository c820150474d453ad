//! A caller's mistake is neither retried nor counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use mainstay::stack::Stack;
use mainstay::{Error, Failure, Outcome};
use tower::{ServiceExt, service_fn};

#[tokio::test(start_paused = true)]
async fn mistakes_run_once_and_leave_the_circuit_closed() {
    for (failure, stays_closed) in [
        (Failure::caller_mistake(), true),
        (Failure::permanent(), false),
    ] {
        let classify = move |result: Result<&(), &Error<&str>>| match result {
            Ok(()) => Outcome::Success,
            Err(_) => Outcome::Failure(failure),
        };
        let runs = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&runs);
        let insert = service_fn(move |is_new: bool| {
            counted.fetch_add(1, Relaxed);
            std::future::ready(is_new.then_some(()).ok_or("duplicate row"))
        });
        let stack = Stack::plain_client("db")
            .classify(classify)
            .build()
            .unwrap();
        let db = stack.boxed(insert);
        for _ in 0..1000 {
            db.clone().oneshot(false).await.unwrap_err();
        }
        assert_eq!(runs.load(Relaxed) == 1000, stays_closed);
        assert_eq!(db.oneshot(true).await.is_ok(), stays_closed);
    }
}
