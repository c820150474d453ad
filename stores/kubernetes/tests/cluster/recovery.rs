//! The [recovery tests](mainstay_store_tests::comeback), for Leases.

use std::fs;
use std::sync::atomic::AtomicU64;

use mainstay_store_tests::comeback::{self, Fault, Part, Report, SetUp, Situation};
use mainstay_store_tests::{Command, Engine, Route, program};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::time::sleep;

use crate::SECOND;
use crate::server::{ADMIN, Cluster, client, ready};

const FAULTS: [Fault; 6] = [
    Fault::Hang,
    Fault::BlackHole,
    Fault::Failover,
    Fault::Restore,
    Fault::SlowReplies,
    Fault::Crash,
];
/// One Lease causes too few requests to compare their rates over a few seconds.
const LEASES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

#[test]
fn leases_recover_after_a_fault() {
    comeback::check(FAULTS.len(), 2, async |seed| {
        let fault = FAULTS[usize::try_from(seed).unwrap() % FAULTS.len()];
        let situation = Situation::draw(fault, &mut StdRng::seed_from_u64(seed));
        let report = Box::pin(run(&situation)).await;
        (situation.to_string(), report)
    });
}

async fn run(situation: &Situation) -> Report {
    let etcdctl = Command::new(program("etcdctl", &[]));
    let mut cluster = Cluster::start().await;
    let standby = match situation.fault {
        Fault::Failover => Some(cluster.second_api().await),
        _ => None,
    };
    let route = Route::new(cluster.api.address(), situation.distance).await;
    let mut parts = Vec::new();
    for name in LEASES {
        let elect = || {
            let client = client(route.address(), ADMIN);
            mainstay_kubernetes::election(name, client).unwrap()
        };
        parts.push(Part::leases([elect(), elect()]).named(name));
        // Spreads the renewals over their period of 3.3 s.
        sleep(SECOND * 2 / 5).await;
        // So the backup has half of the Leases, and the others are lost.
        if situation.fault == Fault::Restore && parts.len() == LEASES.len() / 2 {
            save(&etcdctl, &cluster.etcd);
        }
    }

    let set_up = SetUp {
        parts,
        route: &route,
        key_operations: &AtomicU64::new(0),
        places: None,
    };
    let fault = async {
        comeback::begin(situation, &mut cluster.api, &route);
        sleep(situation.length).await;
        if situation.fault == Fault::Restore {
            restore(&etcdctl, &mut cluster.etcd).await;
            cluster.api.restart().await;
        }
        let serving = standby.as_ref().unwrap_or(&cluster.api).address();
        route.redirect(serving);
        comeback::end(situation, &mut cluster.api, &route).await;
        ready(serving).await;
    };
    set_up.endure(situation, fault).await
}

fn save(etcdctl: &Command, etcd: &Engine) {
    etcdctl
        .clone()
        .args([format!("--endpoints={}", etcd.server.address())])
        .args(["snapshot", "save"])
        .args([etcd.folder.path().join("backup")])
        .run();
}

async fn restore(etcdctl: &Command, etcd: &mut Engine) {
    etcd.server.kill();
    let data = etcd.folder.path().join("data");
    fs::remove_dir_all(&data).unwrap();
    etcdctl
        .clone()
        .args(["snapshot", "restore", "--data-dir"])
        .args([data, etcd.folder.path().join("backup")])
        .run();
    etcd.server.restart().await;
}
