//! Three nodes elect a leader by majority, and then lose contact one after another. It needs the
//! feature `coordination`, and its paused clock needs tokio's feature `test-util`.
//! `cargo run -p mainstay-tour --bin quorum` prints:
//!
//! ```text
//! node 1 wins, with the fencing token 1
//! 2 of 3 nodes are connected: node 1 finishes its work
//! no majority is connected: node 1 stops its work
//! nodes 2 and 3 are connected: node 2 wins, with the fencing token 2
//! ```
//!
//! `leader_peers` runs the nodes in separate processes.

use std::time::Duration;

use mainstay::coordination::LocalNode;
use tokio::time::sleep;
use tower::BoxError;

/// Several times the ttl of a lease, which is 2 seconds.
const WORK: Duration = Duration::from_secs(10);

// The paused clock skips the waits. In your own program, write `#[tokio::main]`.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), BoxError> {
    let [first, second, third] = LocalNode::quorum("report")?;
    let guard = first.election().campaign().await?;
    println!("node 1 wins, with the fencing token {}", guard.token());
    // `run` drops the leader's work before its lease can expire.
    let work = async || match guard.run(sleep(WORK)).await {
        Ok(()) => "node 1 finishes its work",
        Err(_lost) => "node 1 stops its work",
    };

    third.disconnect();
    println!("2 of 3 nodes are connected: {}", work().await);

    first.disconnect();
    println!("no majority is connected: {}", work().await);

    third.reconnect();
    let token = second.election().campaign().await?.token();
    println!("nodes 2 and 3 are connected: node 2 wins, with the fencing token {token}");
    assert!(token > guard.token());
    Ok(())
}
