// A reqwest client that gets a new token after a 401.
// Before you copy it, read "A new token after a 401" in README.md of this folder.

use futures::future::{BoxFuture, FutureExt, Shared};
use mainstay::stack::{ClientStack, SendWith};
use reqwest::redirect;
use reqwest::{Client, ClientBuilder, Request, RequestBuilder, Response, StatusCode};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tower::BoxError;

/// The minimum time between logins, even if the secret is wrong or the provider is down.
const LOGIN_INTERVAL: Duration = Duration::from_secs(5);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

type FetchToken = Box<dyn Fn() -> BoxFuture<'static, Result<String, BoxError>> + Send + Sync>;

/// One login, running or finished. All callers await the same result.
struct Login {
    began: Instant,
    result: Shared<BoxFuture<'static, Result<String, Arc<BoxError>>>>,
    /// This token may still work, so it is used until the login succeeds.
    older_token: Option<String>,
}

impl Login {
    /// The login has its own task, so it continues when its first caller gives up.
    fn start(fetch_token: &FetchToken, older_token: Option<String>) -> Self {
        let task = tokio::spawn(timeout(LOGIN_TIMEOUT, fetch_token()));
        let result = async { task.await?? }.map(|result| result.map_err(Arc::new));
        Self {
            began: Instant::now(),
            result: result.boxed().shared(),
            older_token,
        }
    }

    fn newest_token(&self) -> Option<String> {
        match self.result.clone().now_or_never() {
            Some(Ok(token)) => Some(token),
            _ => self.older_token.clone(),
        }
    }

    fn may_be_replaced(&self) -> bool {
        let has_ended = self.result.clone().now_or_never().is_some();
        has_ended && self.began.elapsed() >= LOGIN_INTERVAL
    }
}

struct Api {
    client: Client,
    stack: ClientStack,
    fetch_token: FetchToken,
    login: Mutex<Login>,
}

impl Api {
    fn new(
        client: ClientBuilder,
        stack: ClientStack,
        fetch_token: FetchToken,
    ) -> reqwest::Result<Self> {
        // A 401 after a redirect would not prove that the request has not run.
        let client = client.redirect(redirect::Policy::none()).build()?;
        let login = Mutex::new(Login::start(&fetch_token, None));
        Ok(Self {
            client,
            stack,
            fetch_token,
            login,
        })
    }

    /// Use it as `api.send(api.client.post(url).build()?)`. Check the status with
    /// `is_success`, because `error_for_status` accepts a redirect.
    async fn send(&self, request: Request) -> Result<Response, BoxError> {
        let request = RequestBuilder::from_parts(self.client.clone(), request);
        let copy = request
            .try_clone()
            .ok_or("the body of the request is a stream")?;
        let Some(token) = self.login().newest_token() else {
            let token = self.token_after(None).await?;
            return Ok(request.bearer_auth(token).send_with(&self.stack).await?);
        };
        let response = copy.bearer_auth(&token).send_with(&self.stack).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let newer = self.token_after(Some(token.clone())).await?;
        if newer == token {
            return Ok(response);
        }
        Ok(request.bearer_auth(newer).send_with(&self.stack).await?)
    }

    /// Awaits the newest login. Starts another if the newest token is `rejected`.
    async fn token_after(&self, rejected: Option<String>) -> Result<String, String> {
        let result = {
            let mut login = self.login();
            if login.may_be_replaced() && login.newest_token() == rejected {
                *login = Login::start(&self.fetch_token, rejected);
            }
            login.result.clone()
        };
        result.await.map_err(|error| format!("no token: {error}"))
    }

    fn login(&self) -> MutexGuard<'_, Login> {
        self.login.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
