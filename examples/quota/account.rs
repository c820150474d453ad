//! The clients of one account, and the API that they call.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use mainstay::quota::{QuotaConfig, QuotaLayer, Tokens};
use mainstay::stack::Stack;
use mainstay::{Rejection, Rng, StackError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tower::{BoxError, ServiceExt, service_fn};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The limits of the account for one minute.
const REQUESTS: f64 = 500.0;
const TOKENS: f64 = 200_000.0;
/// The number of tasks of all clients together.
const WORKERS: u32 = 64;

#[derive(Clone, Copy)]
struct Prompt {
    tokens: u32,
    max_output: u32,
}

/// The results of eight minutes, after the first two.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Steady {
    /// The number of responses with the status 429.
    pub(crate) rejected: u32,
    /// The share of the token limit that was used.
    pub(crate) used: f64,
}

/// Runs clients that share only the account, as separate processes would.
pub(crate) async fn run(clients: u32, config: QuotaConfig, seed: u64) -> Result<Steady, BoxError> {
    let api = Api::new(Rng::seeded(seed));
    let mut workers = JoinSet::new();
    for _ in 0..clients {
        let quota = QuotaLayer::http("model", config.clone())?
            // Before a call, the layer reserves the most tokens that the call can use.
            .estimate(|request: &Request<Prompt>| {
                Tokens::new(request.body().tokens, request.body().max_output)
            })
            // After the call, it returns the unused ones.
            .usage(|response: &Response<Option<Tokens>>| *response.body());
        let remote = api.clone();
        let transport = service_fn(move |request| remote.clone().complete(request));
        let client = Stack::client("model")
            .quota(quota)
            .without_body_timeout()
            .own_error()
            .build()?
            .boxed(transport);
        for _ in 0..WORKERS / clients {
            let client = client.clone();
            let rng = api.rng.clone();
            workers.spawn(async move {
                loop {
                    let prompt = Prompt {
                        tokens: below(2000, &rng),
                        max_output: 1000,
                    };
                    let error = client.clone().oneshot(Request::new(prompt)).await.err();
                    // A call that the layer rejects has the time at which there is quota again.
                    let pause = error
                        .as_ref()
                        .and_then(StackError::rejection)
                        .and_then(Rejection::retry_after);
                    sleep(pause.unwrap_or(SECOND)).await;
                }
            });
        }
    }
    sleep(2 * MINUTE).await;
    api.account(|account| account.steady = Steady::default());
    sleep(8 * MINUTE).await;
    Ok(api.account(|account| account.steady))
}

#[derive(Clone)]
struct Api {
    account: Arc<Mutex<Account>>,
    rng: Rng,
}

/// The units that remain. They return continuously.
struct Account {
    requests: f64,
    tokens: f64,
    updated: Instant,
    steady: Steady,
}

impl Api {
    fn new(rng: Rng) -> Self {
        let account = Arc::new(Mutex::new(Account {
            requests: REQUESTS,
            tokens: TOKENS,
            updated: Instant::now(),
            steady: Steady::default(),
        }));
        Self { account, rng }
    }

    /// Reserves the longest output, and refunds the rest at the end. The headers show the account
    /// at the start of the request, so they are some seconds old when the client gets them.
    async fn complete(
        self,
        request: Request<Prompt>,
    ) -> Result<Response<Option<Tokens>>, BoxError> {
        let Prompt { tokens, max_output } = request.into_body();
        sleep(self.rng.duration(SECOND / 100..=SECOND / 10)).await;
        let head = self.account(|account| account.admit((tokens + max_output).into()))?;
        if head.status() != StatusCode::OK {
            return Ok(head.map(|()| None));
        }
        let output = below(max_output, &self.rng);
        sleep(output * SECOND / 200).await;
        self.account(|account| {
            account.tokens += f64::from(max_output - output);
            account.steady.used += f64::from(tokens + output) / (8.0 * TOKENS);
        });
        Ok(head.map(|()| Some(Tokens::new(tokens, output))))
    }

    fn account<T>(&self, change: impl FnOnce(&mut Account) -> T) -> T {
        change(&mut self.account.lock().expect("no task panics"))
    }
}

impl Account {
    fn admit(&mut self, tokens: f64) -> http::Result<Response<()>> {
        let minutes = self.updated.elapsed().div_duration_f64(MINUTE);
        self.updated = Instant::now();
        self.requests = REQUESTS.min(self.requests + minutes * REQUESTS);
        self.tokens = TOKENS.min(self.tokens + minutes * TOKENS);
        let mut head = Response::builder();
        if self.requests >= 1.0 && self.tokens >= tokens {
            self.requests -= 1.0;
            self.tokens -= tokens;
        } else {
            self.steady.rejected += 1;
            head = head.status(429).header("retry-after", 1);
        }
        for (name, limit, left) in [
            ("requests", REQUESTS, self.requests),
            ("tokens", TOKENS, self.tokens),
        ] {
            let reset = 60.0 * (1.0 - left / limit);
            let left = left.floor();
            head = head
                .header(format!("x-ratelimit-limit-{name}"), limit.to_string())
                .header(format!("x-ratelimit-remaining-{name}"), left.to_string())
                .header(format!("x-ratelimit-reset-{name}"), format!("{reset:.3}s"));
        }
        head.body(())
    }
}

fn below(end: u32, rng: &Rng) -> u32 {
    (rng.bits() >> 32) as u32 % end
}
