//! An election over a cluster of three members that fail one after another.

pub mod support;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::Client;
use mainstay::coordination::{ElectionConfig, LeaderElection, LeaseStore as _};
use mainstay_etcd::{EtcdConfig, EtcdLease};
use mainstay_store_tests::{Stopwatch, rounds};
use tokio::time::sleep;

use support::{Member, TTL, cluster, connect, eventually, lease, write, written};

/// The times without a leader.
struct Silence {
    last: Stopwatch,
    longest: Duration,
}

impl Silence {
    fn is_led(&self) -> Result<(), &'static str> {
        let is_led = self.last.elapsed() < Duration::from_millis(50) && !self.longest.is_zero();
        is_led.then_some(()).ok_or("no node leads")
    }
}

async fn campaign(client: Client, silence: Arc<Mutex<Silence>>) {
    let lease = EtcdLease::new("cluster", client, EtcdConfig::default()).unwrap();
    let fence = lease.fence();
    let election = LeaderElection::new("cluster", lease, ElectionConfig::default()).unwrap();
    loop {
        let guard = election.campaign().await.unwrap();
        // A write may wait for a member that hangs, so the leader does not wait for its writes.
        let writes = async {
            while write(&fence, guard.token()).await {
                sleep(Duration::from_millis(5)).await;
            }
        };
        let leads = async {
            loop {
                {
                    let mut silence = silence.lock().unwrap();
                    silence.longest = silence.longest.max(silence.last.elapsed());
                    silence.last = Stopwatch::start();
                }
                sleep(Duration::from_millis(5)).await;
            }
        };
        let work = async {
            tokio::select! {
                () = writes => {}
                () = leads => {}
            }
        };
        guard.run(work).await.ok();
    }
}

/// Returns the index of the member that leads the cluster.
async fn leader(members: &[Member]) -> usize {
    loop {
        for (index, member) in members.iter().enumerate() {
            let mut client = connect([member.address()]).await;
            if let Ok(status) = client.status().await {
                let me = status.header().unwrap().member_id();
                if status.leader() == me {
                    return index;
                }
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Kills or stops a member for longer than a lease lasts in etcd.
async fn fail(member: &mut Member, is_killed: bool) {
    let length = Duration::from_secs(7);
    if is_killed {
        member.server.kill();
        sleep(length).await;
        member.server.restart().await;
    } else {
        member.server.pause();
        sleep(length).await;
        member.server.resume();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn election_continues_without_the_leader_of_the_cluster() {
    let mut members = cluster(3).await;
    let client = connect(members.iter().map(Member::address)).await;
    let silence = Arc::new(Mutex::new(Silence {
        last: Stopwatch::start(),
        longest: Duration::ZERO,
    }));
    let nodes = [(); 2].map(|()| tokio::spawn(campaign(client.clone(), Arc::clone(&silence))));
    let mut silences = Vec::new();
    for round in 0..rounds(1) {
        for member in &members {
            member.is_ready().await;
        }
        eventually(async || silence.lock().unwrap().is_led()).await;
        silence.lock().unwrap().longest = Duration::ZERO;
        let leader = leader(&members).await;
        fail(&mut members[leader], round % 2 == 0).await;
        let silence = silence.lock().unwrap();
        silences.push(silence.longest.max(silence.last.elapsed()));
    }
    for node in nodes {
        assert!(!node.is_finished(), "a node panicked");
        node.abort();
    }
    for member in &members {
        member.is_ready().await;
    }
    // The old client may still hold a connection error from the time when a member was down.
    let written = written(connect(members.iter().map(Member::address)).await).await;
    assert!(written.is_sorted(), "a late write landed: {written:?}");
    let terms = written.chunk_by(|a, b| a == b).count();
    silences.sort();
    println!("{terms} terms, times without a leader after each fault: {silences:?}");
    // One and a half ttl, and the election of a new leader of the cluster.
    assert!(
        silences.last() < Some(&Duration::from_secs(6 + 2)),
        "{silences:?}"
    );
}

/// The worst case for a takeover: the new leader of the cluster starts the ttl again.
#[tokio::test(flavor = "multi_thread")]
async fn lease_ends_although_the_leader_of_the_cluster_died_too() {
    let mut members = cluster(3).await;
    let client = connect(members.iter().map(Member::address)).await;
    let mut holder = lease(&client, "both", 1);
    let old = holder.acquire(None).await.unwrap();
    // Without a release, as if its process was killed.
    drop(holder);
    let died = Stopwatch::start();
    let leader = leader(&members).await;
    members[leader].server.kill();
    let mut next = lease(&client, "both", 2);
    let new = eventually(async || next.acquire(None).await).await;
    assert!(new.token > old.token);
    println!("takeover after {:?} with a ttl of {TTL:?}", died.elapsed());
    // 2 s in etcd, up to 2 s for the election, 1 s that is added, and 0.5 s until it is noticed.
    assert!(
        died.elapsed() < Duration::from_secs(6),
        "{:?}",
        died.elapsed()
    );
}
