//! A cluster in which an admission webhook does not respond, so that each write waits for it.

use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::PostParams;
use mainstay_store_tests::comeback::until;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};

use crate::SECOND;
use crate::server::Shared;

const WRITE_SECONDS: u32 = 4;

/// Delays each write to the Lease `name`, for as long as the result exists.
async fn delay_writes(cluster: &Shared, name: &str) -> TcpListener {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hook = json!({
        "metadata": {"name": name},
        "webhooks": [{
            "name": "silent.mainstay.test",
            "clientConfig": {"url": format!("https://{}/", silent.local_addr().unwrap())},
            "rules": [{
                "apiGroups": ["coordination.k8s.io"],
                "apiVersions": ["v1"],
                "resources": ["leases"],
                "operations": ["CREATE", "UPDATE"],
            }],
            "matchConditions": [{
                "name": "lease",
                "expression": format!("object.metadata.name == '{name}'"),
            }],
            "timeoutSeconds": WRITE_SECONDS,
            "failurePolicy": "Ignore",
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }],
    });
    let hook: ValidatingWebhookConfiguration = serde_json::from_value(hook).unwrap();
    let mut params = PostParams::default();
    let hooks = Api::all(cluster.client());
    hooks.create(&params, &hook).await.unwrap();

    // The server applies a new webhook a moment later.
    params.dry_run = true;
    let lease: Lease = serde_json::from_value(json!({"metadata": {"name": name}})).unwrap();
    until(async || {
        let began = Instant::now();
        _ = cluster.leases().create(&params, &lease).await;
        began.elapsed() >= WRITE_SECONDS * SECOND
    })
    .await;
    silent
}

#[tokio::test]
async fn leader_stays_and_hands_over_through_writes_of_4_s() {
    let cluster = Shared::get();
    let elect = || mainstay_kubernetes::election("slow", cluster.client()).unwrap();
    let (first, second) = (elect(), elect());
    let guard = first.campaign().await.unwrap();
    let _webhook = delay_writes(cluster, "slow").await;

    timeout(20 * SECOND, second.campaign()).await.unwrap_err();
    assert!(guard.is_valid());

    first.shutdown(20 * SECOND).await;
    let guard = timeout(12 * SECOND, second.campaign()).await;
    let guard = guard.unwrap().unwrap();
    assert_eq!(guard.token().number(), 2);
    timeout(15 * SECOND, guard.lost()).await.unwrap_err();
}
