//! The status page and its JSON.

use axum::Router;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::stack::{PerKeyLayer, Registry, Stack};
use mainstay::status::{Check, Health};
use serde_json::Value;
use tower::{Layer, ServiceExt};

use crate::server::Server;

fn breaker(registry: &Registry, name: &str) -> BreakerLayer {
    let breaker = BreakerLayer::new(name, BreakerConfig::default()).unwrap();
    registry.add(name, [breaker.handle().into()]);
    breaker
}

#[tokio::test(start_paused = true)]
async fn page_and_json_show_stacks_with_their_settings() {
    let registry = Registry::new();
    let payments = Stack::client("payments").registry(&registry).build();
    let server = Server::nested(&Health::new(&registry)).await;
    let (code, page) = server.read("/status").await;
    assert_eq!(code, 200);
    for text in [
        "payments",
        "circuit",
        "0 of 10000",
        "timeout.limit = &quot;30s&quot;",
        "retry.max_delay = &quot;20s&quot;",
    ] {
        assert!(page.contains(text), "{text} is not in {page}");
    }
    let state = server.json("/status/state.json").await;
    assert_eq!(state["status"], "ready");
    let parts = state["stacks"][0]["parts"].as_array().unwrap();
    let part = |kind: &str| parts.iter().find(|part| part["kind"] == kind).unwrap();
    assert_eq!(part("breaker")["state"], "closed");
    assert_eq!(part("bulkhead")["limit"], 10_000);
    assert_eq!(part("retry")["retries"], 0);
    assert_eq!(part("timeout")["settings"]["limit"], "30s");
    assert_eq!(part("breaker")["settings"]["min_calls"], 20);
    drop(payments);
}

#[tokio::test(start_paused = true)]
async fn links_work_wherever_the_router_is() {
    let health = Health::new(&Registry::new());
    for (app, page, link) in [
        (Router::new().merge(health.router()), "/", "./state.json"),
        (
            Router::new().nest("/a/b", health.router()),
            "/a/b",
            "./b/state.json",
        ),
        (
            Router::new().nest_service("/a", health.router::<()>()),
            "/a/",
            "./state.json",
        ),
        (
            Router::new().nest("/{tenant}", health.router()),
            "/x'>",
            "./x&#39;%3E/state.json",
        ),
    ] {
        let (code, text) = Server::of(app).await.read(page).await;
        assert_eq!(code, 200, "{page}");
        assert!(
            text.contains(&format!(r#"href="{link}""#)),
            "{page}: {text}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn headers_forbid_caching_and_foreign_content() {
    let server = Server::nested(&Health::new(&Registry::new())).await;
    for path in [
        "",
        "/state.json",
        "/events",
        "/health/live",
        "/health/ready",
    ] {
        let response = server.get(&format!("/status{path}")).await;
        assert_eq!(response.headers()["cache-control"], "no-store", "{path}");
        assert_eq!(response.headers()["x-content-type-options"], "nosniff");
    }
    let policy = |response: &reqwest::Response| {
        let policy = response.headers()["content-security-policy"].to_str();
        policy.unwrap().to_owned()
    };
    let first = server.get("/status").await;
    let policies = [policy(&first), policy(&server.get("/status").await)];
    assert_ne!(policies[0], policies[1], "a nonce was used twice");
    assert!(policies[0].starts_with("default-src 'none'; script-src 'nonce-"));
    let nonce = policies[0].split("'nonce-").nth(1).unwrap();
    let nonce = nonce.split('\'').next().unwrap();
    let page = first.text().await.unwrap();
    assert_eq!(page.matches(&format!(r#" nonce="{nonce}">"#)).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn untrusted_text_is_escaped() {
    let registry = Registry::new();
    let names = [
        "<script>alert(1)</script>",
        "\" onload='x' {content} {nonce}",
        "two\r\n\r\nlines\0",
        "gpj.\u{202e}exe",
        &"long".repeat(1000),
        "https://user:secret@host/?token=secret",
    ];
    let breakers = names.map(|name| breaker(&registry, name));
    let fails = || std::future::ready(Err::<(), _>("<img src=x> at db://app:secret@db/"));
    let health = Health::new(&registry).check(names[0], Check::essential(fails));
    let server = Server::nested(&health).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;

    let page = server.read("/status").await.1;
    for wrong in [
        "<script>alert",
        "\" onload",
        "<img",
        "\0",
        "\r",
        "\u{202e}",
        "secret",
    ] {
        assert!(!page.contains(wrong), "{wrong:?} is in {page}");
    }
    assert!(page.contains("&lt;script&gt;alert(1)&lt;/script&gt;"));
    assert!(page.contains("{content} {nonce}"));
    assert!(page.contains("&lt;img src=x&gt; at db://db/"));

    let state = server.json("/status/state.json").await;
    let shown = |at: usize| state["stacks"][at]["name"].as_str().unwrap();
    assert_eq!(shown(0), names[0]);
    assert_eq!(shown(1), names[1]);
    assert_eq!(shown(3), r"gpj.\u{202e}exe");
    assert_eq!(shown(4).chars().count(), 201);
    assert_eq!(shown(5), "https://host/?…");
    drop(breakers);
}

#[tokio::test(start_paused = true)]
async fn few_keys_are_listed_and_degraded_ones_first() {
    let registry = Registry::new();
    let partners = PerKeyLayer::per_host("partners", |host| Stack::client(host).build()).unwrap();
    let partners = partners.registry(&registry);
    let client = partners.layer(tower::service_fn(async |_: http::Request<()>| {
        Ok::<_, std::convert::Infallible>(http::Response::new(String::new()))
    }));
    for host in 100..150 {
        let request = http::Request::get(format!("http://user:secret@h{host}/"));
        let call = client.clone().oneshot(request.body(()).unwrap());
        call.await.unwrap();
    }
    for (key, stack) in partners.handle().keys() {
        for part in stack.parts().iter().filter(|_| &*key == "h149") {
            if let mainstay::stack::Part::Breaker(breaker) = part {
                breaker.force_open();
            }
        }
    }
    let server = Server::nested(&Health::new(&registry)).await;
    let state = server.json("/status/state.json").await;
    let keys = &state["stacks"][0]["keys"];
    assert_eq!((&keys["total"], &keys["degraded"]), (&50.into(), &1.into()));
    let listed = keys["listed"].as_array().unwrap().iter();
    let listed: Vec<_> = listed.map(|key| key["name"].as_str().unwrap()).collect();
    assert_eq!((listed.len(), listed[0], listed[1]), (20, "h149", "h100"));
    let change = &state["changes"][0];
    assert_eq!(
        (&change["key"], &change["event"]),
        (&"h149".into(), &"circuit opened".into())
    );
    assert_eq!(state["changes"].as_array().map(Vec::len), Some(1));

    let page = server.read("/status").await.1;
    assert!(
        page.contains("1 of 50 keys degraded: <bdi>h149</bdi>"),
        "{page}"
    );
    assert!(!page.contains("secret") && !matches!(state, Value::Null));
}
