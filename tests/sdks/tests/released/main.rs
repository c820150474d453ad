//! The recipes of release 0.1.19 keep working. Do not copy them: they replace the SDKs' retries,
//! and lose more calls under a rate limit.
//!
//! Each runs against a server on a local port whose first response is a failure.

mod alloy_recipe;
mod kube_recipe;
mod octocrab_recipe;
mod openai_recipe;

use std::sync::{Arc, Mutex};

use async_openai::config::OpenAIConfig;
use async_openai::types::moderations::CreateModerationRequestArgs;
use axum::Router;
use http::StatusCode;
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Stack;
use octocrab::service::middleware::base_uri::BaseUriLayer;
use octocrab::{AuthState, OctoBody, OctocrabBuilder};
use serde_json::{Value, json};
use tower::{Layer, ServiceExt};

struct Mock {
    url: String,
    bodies: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Responds to the first request with `status`, and to all others with `answer`.
    async fn start(status: u16, answer: Value) -> Self {
        let bodies = Arc::<Mutex<Vec<_>>>::default();
        let seen = Arc::clone(&bodies);
        let app = Router::new().fallback(async move |body: String| {
            let mut seen = seen.lock().unwrap();
            seen.push(body);
            match seen.len() {
                1 => (StatusCode::from_u16(status).unwrap(), "{}".to_owned()),
                _ => (StatusCode::OK, answer.to_string()),
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, app).into_future());
        Self { url, bodies }
    }

    fn bodies(&self) -> Vec<String> {
        self.bodies.lock().unwrap().clone()
    }

    #[track_caller]
    fn assert_same_body_twice(&self, part: &str) {
        let bodies = self.bodies();
        assert!(bodies[0].contains(part), "{bodies:?}");
        assert_eq!(bodies, [bodies[0].as_str(); 2]);
    }
}

fn hyper() -> Client<HttpConnector, OctoBody> {
    Client::builder(TokioExecutor::new()).build_http()
}

fn reqwest() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

#[tokio::test]
async fn octocrab_sends_the_same_body_again() {
    let mock = Mock::start(421, json!(7)).await;
    let github = octocrab_recipe::github(hyper(), mock.url.parse().unwrap()).unwrap();
    let issue = json!({"title": "slow"});
    assert_eq!(
        github
            .post::<_, u32>("/issues", Some(&issue))
            .await
            .unwrap(),
        7
    );
    mock.assert_same_body_twice("slow");

    let mock = Mock::start(502, json!(7)).await;
    let github = octocrab_recipe::github(hyper(), mock.url.parse().unwrap()).unwrap();
    assert_eq!(github.get::<u32, _, ()>("/issues", None).await.unwrap(), 7);
    mock.assert_same_body_twice("");
}

#[tokio::test]
async fn octocrab_without_the_recipe_retries_only_without_a_body() {
    let github = |mock: &Mock| {
        OctocrabBuilder::new_empty()
            .with_service(hyper())
            .with_layer(&Stack::client("github").build().unwrap())
            .with_layer(&BaseUriLayer::new(mock.url.parse().unwrap()))
            .with_auth(AuthState::None)
            .build()
            .unwrap()
    };
    let mock = Mock::start(421, json!(7)).await;
    assert!(
        github(&mock)
            .post::<_, u32>("/", Some(&json!(1)))
            .await
            .is_err()
    );
    assert_eq!(mock.bodies(), ["1"]);

    let mock = Mock::start(502, json!(7)).await;
    assert_eq!(github(&mock).get::<u32, _, ()>("/", None).await.unwrap(), 7);

    // The same for the rule of a plain retry layer.
    let mock = Mock::start(502, json!(7)).await;
    let retry = RetryLayer::new("github", RetryConfig::default()).unwrap();
    let client = (
        retry.classify(mainstay::http::ByStatus),
        mainstay::error::layer(),
    );
    let request = http::Request::put(&mock.url)
        .body(OctoBody::from("1"))
        .unwrap();
    assert_eq!(
        client
            .layer(hyper())
            .oneshot(request)
            .await
            .unwrap()
            .status(),
        502
    );
    assert_eq!(mock.bodies(), ["1"]);
}

#[tokio::test]
async fn openai_retries_a_status() {
    let mock = Mock::start(429, json!({"id": "7", "model": "any", "results": []})).await;
    let config = OpenAIConfig::new()
        .with_api_base(&mock.url)
        .with_api_key("none");
    let openai = openai_recipe::openai(config, reqwest()).unwrap();
    let request = CreateModerationRequestArgs::default()
        .input("hello")
        .build()
        .unwrap();
    assert_eq!(openai.moderations().create(request).await.unwrap().id, "7");
    mock.assert_same_body_twice("hello");
}

#[tokio::test]
async fn kube_sends_the_same_body_again() {
    let mock = Mock::start(421, json!(7)).await;
    let mut config = kube::Config::new(mock.url.parse().unwrap());
    config.proxy_url = None;
    let cluster = kube_recipe::cluster(config).unwrap();
    let request = http::Request::post("/pods").body(b"pod".to_vec()).unwrap();
    assert_eq!(cluster.request_text(request).await.unwrap(), "7");
    mock.assert_same_body_twice("pod");
}

#[tokio::test]
async fn alloy_retries_a_failed_transport() {
    let mock = Mock::start(502, json!({"jsonrpc": "2.0", "id": 0, "result": 7})).await;
    let transport =
        alloy::transports::http::Http::with_client(reqwest(), mock.url.parse().unwrap());
    let node = alloy_recipe::node(transport).unwrap();
    assert_eq!(
        node.request_noparams::<u32>("eth_chainId").await.unwrap(),
        7
    );
    mock.assert_same_body_twice("eth_chainId");
}
