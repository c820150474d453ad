//! A leader lock within one process: only one of two tasks works at a time, and a late write is
//! rejected.
//!
//! ```text
//! cargo run --example leader_lock
//! ```
//!
//! `leader_folder` does the same for processes that share a folder, and `leader_peers` for
//! processes that know each other's addresses.

use std::time::Duration;

use mainstay::coordination::{FencingGate, LeaderElection, Term};
use tower::BoxError;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let election = LeaderElection::in_process("report")?;
    // The gate stands before the resource. It rejects a token once it has seen a higher one.
    let gate = FencingGate::in_memory(None);

    let write = |term: Term| {
        let gate = &gate;
        async move {
            let _permit = gate.enter(term.token()).await?; // held during the write
            tokio::time::sleep(Duration::from_millis(100)).await;
            println!("written in term {}", term.token());
            Ok::<_, BoxError>(term.token())
        }
    };
    // Both tasks request the lock. The second one starts when the first one has finished.
    let (one, other) = tokio::try_join!(election.lead(write), election.lead(write))?;
    let first = one?;
    let last = other?;
    assert!(first < last, "each task has its own term");

    // A leader that was paused may still write when its term is over.
    let late = gate.enter(first).await.unwrap_err();
    println!("a late write of term {first}: {late}");
    assert_eq!(late.high(), Some(last));
    Ok(())
}
