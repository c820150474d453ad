//! Elections with the default settings: the handover at a shutdown, the load and the metrics.

use std::future::pending;
use std::process::Stdio;

use http::Method;
use mainstay::coordination::{LeaseStore as _, ManualClock};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay_store_tests::comeback::until;
use mainstay_store_tests::rounds;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::link::{Link, Trouble};
use crate::server::{Shared, client_of_child};
use crate::{SECOND, acquire, patch, store, store_with_ttl};

/// Starts a replica. Its number is sent to `leaders` when it begins a term.
fn start_replica(cluster: &Shared, number: usize, leaders: mpsc::UnboundedSender<usize>) -> Child {
    let mut child = Command::new("setpriv")
        .args(["--pdeathsig", "KILL"])
        .arg(std::env::current_exe().unwrap())
        .args(["election::replica", "--exact", "--ignored", "--nocapture"])
        .env("ADDRESS", cluster.address.to_string())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    tokio::spawn(async move {
        while let Ok(Some(line)) = lines.next_line().await {
            if line.contains("leading in term") {
                leaders.send(number).unwrap();
            }
        }
    });
    child
}

#[tokio::test]
async fn next_process_leads_within_two_seconds_of_a_shutdown() {
    let cluster = Shared::get();
    let (sender, mut leaders) = mpsc::unbounded_channel();
    let start = |number| start_replica(cluster, number, sender.clone());
    let mut next_leader = async || timeout(60 * SECOND, leaders.recv()).await.unwrap().unwrap();
    let mut replicas = [0, 1, 2].map(start);
    let mut leader = next_leader().await;
    let mut handovers = Vec::new();
    for _ in 0..rounds(3) {
        sleep(2 * SECOND).await;
        let began = Instant::now();
        let terminate = format!("kill -TERM {}", replicas[leader].id().unwrap());
        let sent = Command::new("sh").args(["-c", &terminate]).status().await;
        assert!(sent.unwrap().success());
        let next = next_leader().await;
        handovers.push(began.elapsed());
        assert!(replicas[leader].wait().await.unwrap().success());
        replicas[leader] = start(leader);
        leader = next;
    }
    handovers.sort();
    let median = handovers[handovers.len() / 2];
    let longest = handovers[handovers.len() - 1];
    let count = handovers.len();
    println!("{count} handovers: median {median:.2?}, longest {longest:.2?}");
    assert!(longest < 2 * SECOND);
}

#[tokio::test]
#[ignore = "a process of the test above"]
async fn replica() {
    let election = mainstay_kubernetes::election("handover", client_of_child()).unwrap();
    Shutdown::new(ShutdownConfig::default())
        .unwrap()
        .leader(&election, |term| async move {
            println!("leading in term {}", term.token());
            pending::<()>().await;
        })
        .run()
        .await
        .unwrap();
}

#[tokio::test]
async fn campaign_that_does_not_wait_replaces_a_dead_holder() {
    let cluster = Shared::get();
    acquire(&mut store_with_ttl("cron", cluster.client(), 4 * SECOND)).await;
    let election = mainstay_kubernetes::election("cron", cluster.client()).unwrap();
    let guard = election.try_campaign().await.unwrap().unwrap();
    assert_eq!(guard.token().number(), 2);
}

#[tokio::test]
async fn campaign_that_does_not_wait_ends_at_a_release() {
    let cluster = Shared::get();
    let mut holder = store("short-job", cluster.client(), &ManualClock::default());
    acquire(&mut holder).await;
    let link = Link::new(cluster.client());
    let election = mainstay_kubernetes::election("short-job", link.client()).unwrap();
    let finish_job = async {
        // The second read shows that the first one has ended.
        for _ in 0..2 {
            until(async || !link.take_methods().is_empty()).await;
        }
        holder.release().await;
    };
    let (guard, ()) = tokio::join!(election.try_campaign(), finish_job);
    assert!(guard.unwrap().is_none());
    assert!(election.try_campaign().await.unwrap().is_some());
}

#[tokio::test]
async fn leader_only_writes_and_follower_only_reads() {
    let cluster = Shared::get();
    let leading = Link::new(cluster.client());
    let following = Link::new(cluster.client());
    let leader = mainstay_kubernetes::election("load", leading.client()).unwrap();
    let follower = mainstay_kubernetes::election("load", following.client()).unwrap();
    let guard = leader.campaign().await.unwrap();
    assert_eq!(leading.take_methods(), [Method::GET, Method::POST]);
    assert!(follower.try_campaign().await.unwrap().is_none());
    leading.take_methods();
    following.take_methods();

    let began = Instant::now();
    timeout(16 * SECOND, follower.campaign()).await.unwrap_err();
    assert!(guard.is_valid());
    let writes = leading.take_methods();
    let reads = following.take_methods();
    let seconds = usize::try_from(began.elapsed().as_secs()).unwrap();
    assert!(writes.iter().all(|method| method == Method::PUT));
    assert!(reads.iter().all(|method| method == Method::GET));
    assert!(writes.len() <= seconds / 3 + 1, "{writes:?}");
    assert!(reads.len() <= seconds * 5 / 4 + 2, "{reads:?}");
}

#[tokio::test]
async fn requests_are_counted_by_verb_and_outcome() {
    let cluster = Shared::get();
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let link = Link::new(cluster.client());
    let mut lease = store("metered", link.client(), &ManualClock::default());
    acquire(&mut lease).await;
    let label = serde_json::json!({"metadata": {"labels": {"team": "billing"}}});
    patch(&cluster.leases(), "metered", label).await;
    lease.renew().await.unwrap();
    link.set(Trouble::Overload);
    lease.release().await;

    let mut counts = Vec::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        assert_eq!(key.key().name(), "mainstay_kubernetes_requests_total");
        let DebugValue::Counter(count) = value else {
            panic!("{value:?}");
        };
        let labels = key.key().labels();
        let labels: Vec<_> = labels
            .map(|it| format!("{}={}", it.key(), it.value()))
            .collect();
        counts.push(format!("{} {count}", labels.join(" ")));
    }
    counts.sort();
    let expected = [
        "name=metered request=create outcome=ok 1",
        "name=metered request=get outcome=ok 2",
        "name=metered request=update outcome=conflict 1",
        "name=metered request=update outcome=error 1",
        "name=metered request=update outcome=ok 1",
    ];
    assert_eq!(counts, expected);
}
