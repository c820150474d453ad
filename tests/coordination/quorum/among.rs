//! Runs the quorum of `docs/coordination.md` over loopback.

use test_support::{SECOND, passes_in_own_process};
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::folder::Folder;

include_page::include_page!("docs/coordination.md", "## A quorum of your own nodes");

// `among` reads the real clock, so this test asserts only the order of the terms.
#[tokio::test]
async fn two_of_three_nodes_lead_in_turn_over_http() {
    if passes_in_own_process("quorum::among::two_of_three_nodes_lead_in_turn_over_http") {
        return;
    }
    // The page's `main` has fixed addresses.
    _ = main;
    let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listeners = [bind().await, bind().await, bind().await];
    let addresses = listeners
        .each_ref()
        .map(|listener| listener.local_addr().unwrap().to_string());
    let nodes = addresses.each_ref().map(String::as_str);
    let start = |listener: TcpListener, me, folder: &Folder| {
        let (election, votes) = join(nodes, me, folder.0.to_str().unwrap()).unwrap();
        tokio::spawn(axum::serve(listener, votes).into_future());
        election
    };
    let folders = [Folder::new(), Folder::new()];
    let [first, second, _never_responds] = listeners;
    let first = start(first, nodes[0], &folders[0]);
    let second = start(second, nodes[1], &folders[1]);

    let mut tokens = Vec::new();
    for election in [first, second] {
        let token = election.lead(async |term| term.token());
        tokens.push(timeout(60 * SECOND, token).await.unwrap().unwrap());
    }
    assert!(tokens[0] < tokens[1], "{tokens:?}");
}
