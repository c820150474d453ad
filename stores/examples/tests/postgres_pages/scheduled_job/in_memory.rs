//! The program whose record is in memory, on a paused clock.

#![expect(unused_imports, reason = "the page's `main` is left out")]

use mainstay::coordination::LocalNode;

use super::trial::{Fault, NODE, Node, Process, SECOND, Trial};

include!(concat!(env!("OUT_DIR"), "/job-memory-start.rs"));

fn current_hour() -> u64 {
    NODE.with(Node::current_hour).into()
}

async fn send_report(hour: u64) -> Result<(), BoxError> {
    NODE.get().send_report(hour.try_into()?).await
}

fn boot(nodes: [Node; 3], last: &Arc<AtomicU64>) -> Vec<Process> {
    let start = |(node, member): (Node, LocalNode)| {
        let (last, election) = (Arc::clone(last), member.election().clone());
        let link = move |is_up| {
            if is_up {
                member.reconnect();
            } else {
                member.disconnect();
            }
        };
        Process::start(node, &election, move || hourly(Arc::clone(&last)), link)
    };
    let members = LocalNode::quorum::<3>("report").unwrap();
    nodes.into_iter().zip(members).map(start).collect()
}

#[tokio::test(start_paused = true)]
async fn each_hour_gets_one_report_despite_a_fault() {
    for fault in Fault::HARMLESS {
        for phase in 0..3 {
            let (last, lead_in) = (Arc::default(), 30 * SECOND + phase * 3300 * SECOND / 1000);
            let mut trial = Trial::start(fault, lead_in, async |nodes| boot(nodes, &last)).await;
            trial.cause_fault().await;
            let reports = trial.finish(1, 3700 * SECOND).await;
            assert_eq!(reports.completed, [1, 2], "{fault:?}, {phase}");
            assert!(!reports.have_overlapped, "{fault:?}, {phase}");
        }
    }
}
