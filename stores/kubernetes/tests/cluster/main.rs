//! Tests with a real kube-apiserver on etcd, which they start on 127.0.0.1.

mod conformance;
mod election;
mod faults;
mod fields;
mod go;
mod link;
mod pages;
mod recovery;
mod roles;
mod server;
mod slow;
mod terms;

use std::error::Error as StdError;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use mainstay::coordination::{AcquireError, LeaseStore as _, ManualClock, TimingConfig};
use mainstay_kubernetes::{Error, KubernetesConfig, KubernetesLease};

const SECOND: Duration = Duration::from_secs(1);
/// The `leaseDurationSeconds` of the default settings.
const DURATION: Duration = Duration::from_secs(14);

/// Returns a store with the default settings, for which time passes only by `clock`.
fn store(name: &str, client: Client, clock: &ManualClock) -> KubernetesLease {
    let config = KubernetesConfig::default().clock(clock.clone());
    KubernetesLease::new(name, client, config).unwrap()
}

fn store_with_ttl(name: &str, client: Client, ttl: Duration) -> KubernetesLease {
    KubernetesLease::new(name, client, TimingConfig::default().ttl(ttl).into()).unwrap()
}

/// Begins a term, and returns its token.
async fn acquire(store: &mut KubernetesLease) -> u64 {
    store.acquire(None).await.unwrap().token.number()
}

async fn assert_taken(store: &mut KubernetesLease) {
    let result = store.acquire(None).await;
    let is_taken = matches!(result, Err(AcquireError::Taken { .. }));
    assert!(is_taken, "{result:?}");
}

/// Returns this crate's error behind an error of the store.
fn cause<'a>(error: &'a (dyn StdError + 'static)) -> &'a Error {
    let source = error.source().unwrap_or_else(|| panic!("{error:?}"));
    source.downcast_ref().unwrap()
}

async fn spec(leases: &Api<Lease>, name: &str) -> LeaseSpec {
    leases.get(name).await.unwrap().spec.unwrap()
}

async fn holder(leases: &Api<Lease>, name: &str) -> String {
    spec(leases, name).await.holder_identity.unwrap()
}

/// Changes a Lease, as `kubectl patch` does.
async fn patch(leases: &Api<Lease>, name: &str, change: serde_json::Value) {
    let params = PatchParams::default();
    let change = Patch::Merge(change);
    leases.patch(name, &params, &change).await.unwrap();
}
