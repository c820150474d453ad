//! One Lease, shared with a real program of client-go: kube-scheduler.

use std::process::Stdio;
use std::time::Duration;

use kube::ResourceExt as _;
use mainstay::coordination::{AcquireError, Grant, LeaseStore as _};
use mainstay_kubernetes::KubernetesLease;
use mainstay_store_tests::comeback::until;
use mainstay_store_tests::program;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use crate::server::Shared;
use crate::{SECOND, acquire, assert_taken, holder, spec, store_with_ttl};

const NAME: &str = "shared-with-go";
/// Longer than the `leaseDurationSeconds` of both sides, which is 7.
const WATCHED: Duration = Duration::from_secs(9);

/// Starts a scheduler that listens on no port.
fn start_scheduler(cluster: &Shared) -> Child {
    let child = Command::new(program("setpriv", &[]))
        .args(["--pdeathsig", "KILL"])
        .arg(program("kube-scheduler", &[]))
        .env_clear()
        .arg("--kubeconfig")
        .arg(cluster.kubeconfig())
        .arg("--secure-port=0")
        .arg("--leader-elect-resource-namespace=default")
        .arg(format!("--leader-elect-resource-name={NAME}"))
        .arg("--leader-elect-lease-duration=7s")
        .arg("--leader-elect-renew-deadline=5s")
        .arg("--leader-elect-retry-period=100ms")
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn();
    child.unwrap()
}

async fn wait_for_term(lease: &mut KubernetesLease) -> Grant {
    loop {
        match lease.acquire(None).await {
            Ok(grant) => return grant,
            Err(AcquireError::Taken { retry, .. }) => sleep(retry).await,
            Err(error) => panic!("{error:?}"),
        }
    }
}

#[tokio::test]
async fn go_program_and_store_respect_each_other() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let mut lease = store_with_ttl(NAME, cluster.client(), 4 * SECOND);
    let identity = lease.identity().to_owned();
    let go_leads = async || ![&*identity, ""].contains(&&*holder(&leases, NAME).await);
    acquire(&mut lease).await;
    lease.release().await;

    // Go takes the released Lease, and keeps it while it lives.
    let mut first = start_scheduler(cluster);
    until(go_leads).await;
    let began = Instant::now();
    while began.elapsed() < WATCHED {
        assert_taken(&mut lease).await;
        sleep(SECOND / 10).await;
    }

    // The store waits for the duration that Go has written. Go has kept the token.
    first.kill().await.unwrap();
    let last = leases.get(NAME).await.unwrap();
    assert_eq!(last.annotations()["mainstay/token"], "1");
    let mut grant = wait_for_term(&mut lease).await;
    assert_eq!(grant.token.number(), 2);
    let taken = spec(&leases, NAME).await.acquire_time.unwrap().0;
    assert!(taken >= last.spec.unwrap().renew_time.unwrap().0 + 7 * SECOND);

    // Go waits while the store renews, and then until the last grant has ended.
    let _second = start_scheduler(cluster);
    let began = Instant::now();
    while began.elapsed() < 2 * WATCHED {
        grant = lease.renew().await.unwrap();
        sleep(SECOND / 10).await;
    }
    until(go_leads).await;
    assert!(lease.clock().now() > grant.ends);
    assert_taken(&mut lease).await;
}
