//! The Role of the crate's page is enough, and it has no needless verb.

use std::fs;
use std::sync::Mutex;

use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use kube::Api;
use kube::api::PostParams;
use mainstay::coordination::{ElectionConfig, LeaderElection, LeaseStore as _};
use mainstay_kubernetes::{Error, KubernetesConfig, KubernetesLease};
use mainstay_store_tests::comeback::until;
use serde_json::json;

use crate::server::{Shared, client};
use crate::{acquire, cause};

/// Applies the page's Role in `namespace`, with `watch` in place of the verb `without`.
async fn grant(cluster: &Shared, namespace: &str, without: Option<&str>) {
    let (_, rest) = include_str!("../../README.md")
        .split_once("```yaml\n")
        .unwrap();
    let (role, _) = rest.split_once("```").unwrap();
    let mut role = role.replace("namespace: billing", &format!("namespace: {namespace}"));
    if let Some(verb) = without {
        role = role.replace(&format!("\"{verb}\""), "\"watch\"");
    }
    cluster.kubectl(&format!("create namespace {namespace}"), "");
    cluster.kubectl("create -f -", &role);

    // The server applies a new Role a moment later.
    let verb = if without.is_some() { "watch" } else { "get" };
    let review = json!({"spec": {"resourceAttributes": {
        "namespace": namespace,
        "group": "coordination.k8s.io",
        "resource": "leases",
        "name": "invoices",
        "verb": verb,
    }}});
    let review: SelfSubjectAccessReview = serde_json::from_value(review).unwrap();
    let reviews = Api::all(client(cluster.address, namespace));
    until(async || {
        let reviewed = reviews.create(&PostParams::default(), &review).await;
        reviewed.unwrap().status.unwrap().allowed
    })
    .await;
}

fn open(cluster: &Shared, namespace: &str) -> KubernetesLease {
    let config = KubernetesConfig::default().namespace(namespace);
    KubernetesLease::new("invoices", client(cluster.address, namespace), config).unwrap()
}

#[track_caller]
fn assert_forbidden(error: &Error, missing: &str) {
    let is_named = matches!(error, Error::Forbidden { verb, .. } if *verb == missing);
    assert!(is_named, "{missing}: {error:?}");
}

#[tokio::test]
async fn role_in_the_readme_is_enough() {
    let cluster = Shared::get();
    grant(cluster, "billing", None).await;
    let mut lease = open(cluster, "billing");
    let stored = || cluster.kubectl("get leases -n billing -o jsonpath={.items}", "");
    for token in [1, 2] {
        let before = stored();
        lease.check_permissions().await.unwrap();
        assert_eq!(stored(), before);
        assert_eq!(acquire(&mut lease).await, token);
        lease.renew().await.unwrap();
        lease.release().await;
    }
}

#[tokio::test]
async fn missing_verb_is_named_in_errors_and_in_the_log() {
    let cluster = Shared::get();
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(Mutex::new(log.reopen().unwrap()));
    // A subscriber of this thread alone can miss an event that another test reaches first.
    subscriber.init();
    for verb in ["get", "create", "update"] {
        let namespace = format!("no-{verb}");
        grant(cluster, &namespace, Some(verb)).await;
        let mut lease = open(cluster, &namespace);
        assert_forbidden(&lease.check_permissions().await.unwrap_err(), verb);
        if verb == "update" {
            acquire(&mut lease).await;
            assert_forbidden(cause(&lease.renew().await.unwrap_err()), verb);
            assert_forbidden(&lease.check_permissions().await.unwrap_err(), verb);
            lease.release().await;
            let parts = ["WARN", "lease not released", "`update` is forbidden"];
            let is_warning = |line: &str| parts.iter().all(|part| line.contains(part));
            assert!(fs::read_to_string(&log).unwrap().lines().any(is_warning));
        }
        assert_forbidden(cause(&lease.acquire(None).await.unwrap_err()), verb);

        let election = LeaderElection::new(namespace, lease, ElectionConfig::default()).unwrap();
        let text = format!("the verb `{verb}` is forbidden");
        let is_warning = |line: &str| {
            line.contains("WARN") && line.contains("lease unavailable") && line.contains(&text)
        };
        tokio::select! {
            result = election.campaign() => panic!("{result:?}"),
            () = until(async || fs::read_to_string(&log).unwrap().lines().any(is_warning)) => {}
        }
    }
}
