//! The page's advice for a provider that has only idempotency keys: the undo resends the step.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::io;

use mainstay_saga::{Ended, MemoryLog, Runner, Saga, SagaConfig, StepContext, StepError};

#[derive(Clone, Copy)]
enum Reply {
    Charged,
    Declined,
}

thread_local! {
    static UNDONE: RefCell<Vec<&'static str>> = const { RefCell::new(Vec::new()) };
    static IS_FIRST_REQUEST: Cell<bool> = const { Cell::new(true) };
}

/// Loses the first reply, and replays it for each later request.
fn provider(stored: Reply) -> io::Result<Reply> {
    if IS_FIRST_REQUEST.replace(false) {
        return Err(io::ErrorKind::TimedOut.into());
    }
    Ok(stored)
}

/// Runs a saga whose last step is declined, and returns the effects that its undos have cancelled.
async fn undone_effects(stored: Reply) -> Vec<&'static str> {
    let charge = move |_: StepContext, ()| async move {
        match provider(stored)? {
            Reply::Charged => Ok(()),
            Reply::Declined => Err(StepError::declined("over the limit")),
        }
    };
    let refund = move |_: StepContext, ()| async move {
        match provider(stored)? {
            Reply::Charged => UNDONE.with_borrow_mut(|undone| undone.push("charge")),
            Reply::Declined => return Ok(()),
        }
        Ok(())
    };
    let release = async |_, ()| {
        UNDONE.with_borrow_mut(|undone| undone.push("reservation"));
        Ok(())
    };
    let checkout = Saga::new("checkout", 1)
        .step("reserve", async |_, ()| Ok(()), release)
        .step("charge", charge, refund)
        .then("ship", async |_, ()| Err(StepError::declined("no address")));
    let sagas = Runner::new(checkout, MemoryLog::new(), SagaConfig::default()).unwrap();
    tokio::spawn(sagas.clone().run(pending()));
    let saga = sagas.start("order-7", ()).await.unwrap();
    let ended = saga.outcome().await.unwrap();
    assert!(matches!(ended, Ended::Undone(_)), "{ended:?}");
    UNDONE.take()
}

#[tokio::test(start_paused = true)]
async fn decline_after_a_lost_reply_undoes_the_earlier_step() {
    assert_eq!(undone_effects(Reply::Declined).await, ["reservation"]);
}

#[tokio::test(start_paused = true)]
async fn charge_after_a_lost_reply_is_refunded_once() {
    let undone = undone_effects(Reply::Charged).await;
    assert_eq!(undone, ["charge", "reservation"]);
}
