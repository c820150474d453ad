use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use axum::{Router, http::HeaderMap, response::Redirect, routing::any};
use futures::future::join_all;
use mainstay::stack::Stack;
use tokio::sync::RwLock;

use super::*;
use crate::short::{serve_locally, skip};

/// The service and its provider of tokens. The n-th login returns the token "n".
#[derive(Default)]
struct Provider {
    logins: AtomicU32,
    orders: AtomicU32,
    oldest_valid_token: AtomicU32,
    is_down: AtomicBool,
    /// A test holds this to let logins hang.
    gate: RwLock<()>,
}

struct Rig {
    provider: Arc<Provider>,
    api: Api,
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
        let orders = Arc::clone(&provider);
        let order = async move || {
            orders.orders.fetch_add(1, SeqCst);
            Redirect::to("/admin")
        };
        let app = app
            .route("/admin", any(StatusCode::UNAUTHORIZED))
            .route("/orders", any(order));
        let logins = Arc::clone(&provider);
        let fetch_token: FetchToken = Box::new(move || fetch_token(Arc::clone(&logins)).boxed());
        let stack = Stack::client("api").build().unwrap().into();
        let rig = Self {
            provider,
            api: Api::new(Client::builder().no_proxy(), stack, fetch_token).unwrap(),
            url: serve_locally(app).await,
        };
        assert_eq!(rig.call().await, Some(200));
        skip(LOGIN_INTERVAL).await;
        rig
    }

    async fn call(&self) -> Option<u16> {
        self.post("").await
    }

    async fn post(&self, path: &str) -> Option<u16> {
        let request = self.api.client.post(format!("{}{path}", self.url));
        let response = self.api.send(request.body("a").build().unwrap()).await;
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

#[tokio::test]
async fn failed_logins_keep_the_token_that_works() {
    let rig = Rig::new().await;
    rig.provider.is_down.store(true, SeqCst);
    for logins in [2, 3] {
        assert_eq!(rig.post("admin").await, None);
        assert_eq!(rig.burst().await, [Some(200); 30]);
        assert_eq!(rig.logins(), logins);
        skip(LOGIN_INTERVAL).await;
    }
}

#[tokio::test]
async fn hung_login_delays_no_call_with_a_valid_token() {
    let rig = Rig::new().await;
    let _gate = rig.provider.gate.write().await;
    let others = async {
        while rig.logins() < 2 {
            tokio::task::yield_now().await;
        }
        rig.burst().await
    };
    tokio::select! {
        biased;
        _ = rig.post("admin") => panic!("the calls waited for the login"),
        statuses = others => assert_eq!(statuses, [Some(200); 30]),
    }
}

#[tokio::test]
async fn redirected_post_runs_once() {
    let rig = Rig::new().await;
    let status = rig.post("orders").await;
    assert_eq!(rig.provider.orders.load(SeqCst), 1);
    assert_eq!(status, Some(303));
}
