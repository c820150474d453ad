//! The Lease as operators and other programs see and change it.

use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, PostParams};
use mainstay::coordination::{AcquireError, LeaseStore as _, ManualClock, RenewError};
use mainstay_kubernetes::{Error, KubernetesConfig, KubernetesLease};
use serde_json::json;

use crate::server::Shared;
use crate::{DURATION, SECOND, acquire, assert_taken, cause, holder, patch, spec, store};

fn token(text: &str) -> serde_json::Value {
    json!({"metadata": {"annotations": {"mainstay/token": text}}})
}

#[tokio::test]
async fn kubectl_shows_the_holder() {
    let cluster = Shared::get();
    let config = KubernetesConfig::default().holder("billing-7d9f");
    let mut lease = KubernetesLease::new("shown", cluster.client(), config).unwrap();
    acquire(&mut lease).await;
    let table = cluster.kubectl("get lease shown", "");
    let words: Vec<_> = table.split_whitespace().collect();
    let expected = ["NAME", "HOLDER", "AGE", "shown", lease.identity()];
    assert_eq!(words[..5], expected);
    assert!(lease.identity().starts_with("billing-7d9f_"));
}

#[tokio::test]
async fn term_has_the_fields_of_client_go() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let clock = ManualClock::default();
    let mut lease = store("fields", cluster.client(), &clock);
    acquire(&mut lease).await;
    let first = spec(&leases, "fields").await;
    assert_eq!(first.lease_duration_seconds, Some(14));
    assert_eq!(first.lease_transitions, Some(0));
    assert_eq!(first.renew_time, first.acquire_time);

    clock.advance(3 * SECOND);
    lease.renew().await.unwrap();
    let renewed = spec(&leases, "fields").await;
    assert_eq!(renewed.acquire_time, first.acquire_time);
    assert_eq!(renewed.lease_transitions, Some(0));
    let began = first.renew_time.unwrap().0;
    assert_eq!(renewed.renew_time.unwrap().0, began + 3 * SECOND);

    lease.release().await;
    assert_eq!(holder(&leases, "fields").await, "");
    acquire(&mut lease).await;
    let second = leases.get("fields").await.unwrap();
    assert_eq!(second.annotations()["mainstay/token"], "2");
    assert_eq!(second.spec.unwrap().lease_transitions, Some(1));
}

#[tokio::test]
async fn labels_and_annotations_of_others_survive() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let clock = ManualClock::default();
    let mut lease = store("labelled", cluster.client(), &clock);
    let mark = async |key: &str| {
        let marks = json!({"labels": {key: "yes"}, "annotations": {key: "yes"}});
        patch(&leases, "labelled", json!({"metadata": marks})).await;
    };
    acquire(&mut lease).await;
    mark("before-renewal").await;
    lease.renew().await.unwrap();
    mark("before-release").await;
    lease.release().await;
    assert_eq!(holder(&leases, "labelled").await, "");
    mark("before-term").await;
    acquire(&mut lease).await;

    let found = leases.get("labelled").await.unwrap();
    for key in ["before-renewal", "before-release", "before-term"] {
        assert_eq!(found.labels()[key], "yes");
        assert_eq!(found.annotations()[key], "yes");
    }
}

#[tokio::test]
async fn count_of_transitions_wraps_after_its_largest_value() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let mut lease = store("counted", cluster.client(), &ManualClock::default());
    acquire(&mut lease).await;
    let count = json!({"spec": {"leaseTransitions": i32::MAX - 1}});
    patch(&leases, "counted", count).await;
    for (token, count) in [(2, i32::MAX), (3, 0), (4, 1)] {
        assert_eq!(acquire(&mut lease).await, token);
        let found = spec(&leases, "counted").await;
        assert_eq!(found.lease_transitions, Some(count));
    }
}

#[tokio::test]
async fn bad_token_stops_new_terms_until_it_is_repaired() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let mut lease = store("tokens", cluster.client(), &ManualClock::default());
    acquire(&mut lease).await;
    for text in ["", "seven", "-1", "18446744073709551616"] {
        patch(&leases, "tokens", token(text)).await;
        let error = lease.acquire(None).await.unwrap_err();
        assert!(matches!(cause(&error), Error::Unreadable(found) if found == text));
    }
    patch(&leases, "tokens", token("18446744073709551615")).await;
    let result = lease.acquire(None).await;
    assert!(matches!(result, Err(AcquireError::Exhausted)), "{result:?}");
    patch(&leases, "tokens", token("41")).await;
    assert_eq!(acquire(&mut lease).await, 42);
}

#[tokio::test]
async fn names_are_accepted_exactly_if_the_server_accepts_them() {
    let cluster = Shared::get();
    let longest = "a".repeat(253);
    let too_long = "a".repeat(254);
    let names = "|a|0|a-b.c|a--b|A|a_b|a/b|a b|a?b|-a|a-|.a|a.|a..b|a.-b|..|é".split('|');
    let dry_run = PostParams {
        dry_run: true,
        field_manager: None,
    };
    for name in names.chain([&*longest, &*too_long]) {
        let mut lease = Lease::default();
        lease.metadata.name = Some(name.to_owned());
        let created = cluster.leases().create(&dry_run, &lease).await;
        let opened = KubernetesLease::new(name, cluster.client(), KubernetesConfig::default());
        assert_eq!(opened.is_ok(), created.is_ok(), "{name:?}: {created:?}");
        assert!(opened.err().is_none_or(|error| error.field() == "name"));
    }
}

#[tokio::test]
async fn missing_namespace_is_named() {
    let cluster = Shared::get();
    let config = KubernetesConfig::default().namespace("nowhere");
    let mut lease = KubernetesLease::new("job", cluster.client(), config).unwrap();
    let error = lease.acquire(None).await.unwrap_err();
    let Error::Request { verb, source, .. } = cause(&error) else {
        panic!("{error:?}");
    };
    assert_eq!(*verb, "create");
    assert!(source.to_string().contains(r#""nowhere" not found"#));
}

#[tokio::test]
async fn follower_waits_after_a_deletion_and_keeps_tokens_rising() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let clock = ManualClock::default();
    let mut leader = store("deleted", cluster.client(), &clock);
    let mut follower = store("deleted", cluster.client(), &clock);
    acquire(&mut leader).await;
    assert_eq!(acquire(&mut leader).await, 2);
    assert_taken(&mut follower).await;
    clock.advance(9 * SECOND);

    let params = DeleteParams::default();
    leases.delete("deleted", &params).await.unwrap();
    assert_taken(&mut follower).await;
    assert!(matches!(leader.renew().await, Err(RenewError::Lost)));
    leader.release().await;
    assert!(leases.get_opt("deleted").await.unwrap().is_none());
    clock.advance(13 * SECOND);
    assert_taken(&mut follower).await;
    clock.advance(SECOND);
    assert_eq!(acquire(&mut follower).await, 3);
}

#[tokio::test]
async fn follower_waits_after_a_tool_replaces_the_lease() {
    let cluster = Shared::get();
    let clock = ManualClock::default();
    let mut leader = store("replaced", cluster.client(), &clock);
    let mut follower = store("replaced", cluster.client(), &clock);
    acquire(&mut leader).await;
    assert_taken(&mut follower).await;

    let manifest = json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "replaced"},
    });
    cluster.kubectl("replace -f -", &manifest.to_string());
    assert_taken(&mut follower).await;
    clock.advance(13 * SECOND);
    assert_taken(&mut follower).await;
    clock.advance(SECOND);
    assert_eq!(acquire(&mut follower).await, 2);
}

#[tokio::test]
async fn tokens_continue_above_the_one_in_the_readme_manifest() {
    let cluster = Shared::get();
    let page = include_str!("../../README.md");
    let (_, rest) = page.split_once("<<EOF\n").unwrap();
    let (manifest, _) = rest.split_once("EOF").unwrap();
    cluster.kubectl("create -f -", manifest);
    let mut lease = store("invoices", cluster.client(), &ManualClock::default());
    assert_eq!(acquire(&mut lease).await, 1001);
}

/// The limit of the token, as the page states it.
#[tokio::test]
async fn new_process_starts_at_one_after_a_deletion() {
    let cluster = Shared::get();
    let leases = cluster.leases();
    let clock = ManualClock::default();
    let mut old = store("recreated", cluster.client(), &clock);
    acquire(&mut old).await;
    assert_eq!(acquire(&mut old).await, 2);

    let params = DeleteParams::default();
    leases.delete("recreated", &params).await.unwrap();
    let mut new = store("recreated", cluster.client(), &clock);
    assert_eq!(acquire(&mut new).await, 1);
    assert!(matches!(old.renew().await, Err(RenewError::Lost)));
    old.release().await;
    assert_eq!(holder(&leases, "recreated").await, new.identity());

    clock.advance(DURATION);
    assert_eq!(acquire(&mut old).await, 3);
}
