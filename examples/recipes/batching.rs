// Combines concurrent lookups into bulk calls.
// Before you copy it, read "Batching" in README.md of this folder.

use batch_aint_one::{Batcher, BatchingPolicy, Limits, Processor};
use futures::future::{BoxFuture, FutureExt, join_all};
use mainstay::stack::{CallError, FunctionStack, Stack};
use mainstay::{Deadline, retry::RetryConfig};
use std::{convert::Infallible, panic::AssertUnwindSafe, sync::Arc, time::Duration};
use tokio::sync::Semaphore;
use tower::BoxError;

const LIMIT: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Names {
    waiters: FunctionStack,
    batcher: Batcher<Bulk>,
}

impl Names {
    fn new(api: Api) -> Result<Self, BoxError> {
        let waiters = Stack::plain_client("lookups")
            .without_retry()
            .without_breaker()
            .bulkhead(10_000)
            .deadline(LIMIT);
        // With a breaker, one user's failing items could open the circuit for all users.
        let stack = Stack::plain_client("names")
            .retry(RetryConfig::default().retry_timeouts(true))
            .without_breaker()
            .bulkhead(1_000)
            .timeout(LIMIT / 4);
        let limits = Limits::builder()
            .max_batch_size(100)
            .max_key_concurrency(10)
            .max_key_queued_items(2_000);
        let batcher = Batcher::builder()
            .name("names")
            .processor(Bulk {
                api,
                stack: stack.build()?.into(),
            })
            .limits(limits.build())
            // The policy `Duration` leaks the tokens of cancelled callers.
            .batching_policy(BatchingPolicy::Immediate)
            .build();
        Ok(Self {
            waiters: waiters.build()?.into(),
            batcher,
        })
    }

    async fn get(&self, token: &Token, id: u64) -> Result<Option<String>, BoxError> {
        let lookup = || async { Ok::<_, BoxError>(self.batcher.add(token.clone(), id).await??) };
        self.waiters.run(lookup).await.map_err(CallError::merge)
    }
}

type Lookup = Result<Option<String>, Arc<CallError<ApiError>>>;

#[derive(Clone)]
struct Bulk {
    api: Api,
    stack: FunctionStack,
}

impl Processor for Bulk {
    type Key = Token;
    type Input = u64;
    type Output = Lookup;
    type Error = Infallible;
    type Resources = ();

    async fn acquire_resources(&self, _: Token) -> Result<(), Infallible> {
        tokio::time::sleep(Duration::from_millis(2)).await; // the batch fills meanwhile
        Ok(())
    }

    async fn process(
        &self,
        token: Token,
        ids: impl Iterator<Item = u64> + Send,
        (): (),
    ) -> Result<Vec<Lookup>, Infallible> {
        // The semaphore keeps a bisection from filling the bulkhead.
        let (ids, slots) = (ids.collect::<Vec<_>>(), Semaphore::new(10));
        // The batch ends before its waiters do, so they get the items that were loaded
        // until then.
        Ok(Deadline::within(LIMIT / 10 * 9)
            .scope(self.load(&token, &ids, &slots))
            .await)
    }
}

impl Bulk {
    fn load<'a>(
        &'a self,
        token: &'a Token,
        ids: &'a [u64],
        slots: &'a Semaphore,
    ) -> BoxFuture<'a, Vec<Lookup>> {
        let call = move || async move {
            let names = AssertUnwindSafe(self.api.names(token, ids))
                .catch_unwind()
                .await;
            names.unwrap_or(Err(ApiError::BadItem))
        };
        Box::pin(async move {
            let slot = slots.acquire().await;
            let result = self.stack.run_if(ApiError::is_transient, call).await;
            drop(slot);
            match result {
                Ok(names) => ids.iter().map(|id| Ok(names.get(id).cloned())).collect(),
                Err(error) if ids.len() > 1 && matches!(error.inner(), Some(ApiError::BadItem)) => {
                    let halves = ids.chunks(ids.len().div_ceil(2));
                    join_all(halves.map(|half| self.load(token, half, slots)))
                        .await
                        .concat()
                }
                Err(error) => vec![Err(Arc::new(error)); ids.len()],
            }
        })
    }
}
