use std::future::pending;
use std::sync::{Arc, mpsc};
use std::thread;

use mainstay::coordination::LocalNode;
use tokio::time::{sleep, timeout};

use crate::ms;

mod program {
    include!(concat!(env!("OUT_DIR"), "/readme-a-leader-lock.rs"));

    pub(super) fn succeeds() -> bool {
        main().is_ok()
    }
}

#[test]
fn program_leads_with_two_of_three_nodes() {
    // Without a majority, the program would wait forever.
    let (sender, result) = mpsc::channel();
    thread::spawn(move || sender.send(program::succeeds()));
    assert!(result.recv_timeout(ms(120_000)).unwrap());
}

#[tokio::test(start_paused = true)]
async fn lost_majority_drops_the_work_and_returns_an_error() {
    let [first, second, third] = LocalNode::quorum("readme_lost").unwrap();
    third.disconnect();
    let guard = first.election().campaign().await.unwrap();
    guard.run(sleep(ms(60_000))).await.unwrap();

    second.disconnect();
    let resource = Arc::new(());
    let held = Arc::clone(&resource);
    let work = async move {
        pending::<()>().await;
        drop(held);
    };
    let result = timeout(ms(2000), guard.run(work)).await;
    assert!(matches!(result, Ok(Err(_))), "{result:?}");
    assert_eq!(Arc::strong_count(&resource), 1);
}

#[tokio::test(start_paused = true)]
async fn dropped_guard_lets_the_next_lead_with_a_larger_token() {
    let [first, second, third] = LocalNode::quorum("readme_dropped").unwrap();
    third.disconnect();
    let guard = first.election().campaign().await.unwrap();
    let token = guard.token();
    assert!(second.election().try_campaign().await.unwrap().is_none());

    drop(guard);
    // Without a release, the lease would last for 2 s.
    let next = timeout(ms(1000), second.election().campaign()).await;
    assert!(next.unwrap().unwrap().token() > token);
}
