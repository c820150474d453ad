use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use axum::{Router, http::HeaderMap};
use futures::future::join_all;
use mainstay::stack::Stack;
use tokio::sync::RwLock;

use super::*;
use crate::short::{serve_locally, skip};

/// The service and its provider of tokens. The n-th login returns the token "n".
#[derive(Default)]
struct Provider {
    logins: AtomicU32,
    oldest_valid_token: AtomicU32,
    is_down: AtomicBool,
    /// A test holds this to let logins hang.
    gate: RwLock<()>,
}

struct Rig {
    provider: Arc<Provider>,
    api: Api,
    client: reqwest::Client,
    url: String,
}

impl Rig {
    /// Returns a rig with a first token that is old enough to be replaced.
    async fn new() -> Self {
        let provider = Arc::new(Provider::default());
        let service = Arc::clone(&provider);
        let app = Router::new().fallback(async move |headers: HeaderMap| {
            let value = headers["authorization"].to_str().unwrap();
            let token: u32 = value.strip_prefix("Bearer ").unwrap().parse().unwrap();
            if token >= service.oldest_valid_token.load(SeqCst) {
                StatusCode::OK
            } else {
                StatusCode::UNAUTHORIZED
            }
        });
        let logins = Arc::clone(&provider);
        let fetch_token: FetchToken = Box::new(move || fetch_token(Arc::clone(&logins)).boxed());
        let rig = Self {
            provider,
            api: Api::new(Stack::client("api").build().unwrap().into(), fetch_token),
            client: reqwest::Client::builder().no_proxy().build().unwrap(),
            url: serve_locally(app).await,
        };
        assert_eq!(rig.call().await, Some(200));
        skip(LOGIN_INTERVAL).await;
        rig
    }

    async fn call(&self) -> Option<u16> {
        let response = self.api.send(self.client.post(&self.url).body("a")).await;
        response.ok().map(|response| response.status().as_u16())
    }

    async fn burst(&self) -> Vec<Option<u16>> {
        join_all((0..30).map(|_| self.call())).await
    }

    fn logins(&self) -> u32 {
        self.provider.logins.load(SeqCst)
    }
}

async fn fetch_token(provider: Arc<Provider>) -> Result<String, BoxError> {
    let token = provider.logins.fetch_add(1, SeqCst) + 1;
    drop(provider.gate.read().await);
    if provider.is_down.load(SeqCst) {
        return Err("the provider is down".into());
    }
    Ok(token.to_string())
}

#[tokio::test]
async fn callers_share_one_login() {
    let rig = Rig::new().await;
    rig.provider.oldest_valid_token.store(2, SeqCst);
    assert_eq!(rig.burst().await, [Some(200); 30]);
    assert_eq!(rig.logins(), 2);
}

#[tokio::test]
async fn rejected_new_token_causes_no_further_login() {
    let rig = Rig::new().await;
    rig.provider.oldest_valid_token.store(u32::MAX, SeqCst);
    for _ in 0..2 {
        assert_eq!(rig.burst().await, [Some(401); 30]);
    }
    assert_eq!(rig.logins(), 2);
}

#[tokio::test]
async fn calls_succeed_again_after_an_outage_of_the_provider() {
    let rig = Rig::new().await;
    rig.provider.oldest_valid_token.store(2, SeqCst);
    rig.provider.is_down.store(true, SeqCst);
    for _ in 0..2 {
        assert_eq!(rig.burst().await, [None; 30]);
    }
    assert_eq!(rig.logins(), 2);

    rig.provider.is_down.store(false, SeqCst);
    skip(LOGIN_INTERVAL).await;
    assert_eq!(rig.burst().await, [Some(200); 30]);
    assert_eq!(rig.logins(), 3);
}

#[tokio::test]
async fn login_survives_its_first_caller() {
    let rig = Rig::new().await;
    rig.provider.oldest_valid_token.store(2, SeqCst);
    let gate = rig.provider.gate.write().await;
    let login_has_begun = async {
        while rig.logins() < 2 {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        _ = rig.call() => panic!("the call ended without a token"),
        () = login_has_begun => {}
    }
    drop(gate);
    assert_eq!(rig.call().await, Some(200));
    assert_eq!(rig.logins(), 2);
}
