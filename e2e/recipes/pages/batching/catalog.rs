//! A bulk service of 50 ms, for the loader.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, future};

use mainstay::Deadline;
use mainstay::context::TraceContext;
use tokio::time::sleep;

use crate::ms;

/// The service has no name for this id.
pub(crate) const MISSING: u64 = 1_000_000;
/// The client panics on this id.
pub(crate) const PANICS: u64 = 1_000_001;
/// The service fails on this id with a transient error.
pub(crate) const CRASHES: u64 = 1_000_002;
/// The service rejects a whole request with this id or a larger one.
pub(crate) const BAD: u64 = 2_000_000;

/// Tests count the clones of the `Arc` to find leaks.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Token(pub(crate) Arc<str>);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

#[derive(Debug)]
pub(crate) enum ApiError {
    BadItem,
    Denied,
    Down,
}

impl ApiError {
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(self, Self::Down)
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for ApiError {}

#[derive(Clone, Default)]
pub(crate) struct Api(pub(crate) Arc<Mutex<Catalog>>);

#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) requests: Vec<Request>,
    /// The number of next requests that fail.
    pub(crate) failures: usize,
    pub(crate) hangs: bool,
    /// Each request takes this much longer.
    pub(crate) delay: Duration,
    /// Each running request has a clone.
    pub(crate) running: Arc<()>,
    pub(crate) most_running: usize,
}

pub(crate) struct Request {
    pub(crate) user: String,
    pub(crate) ids: Vec<u64>,
    pub(crate) deadline: Option<Deadline>,
    pub(crate) trace: Option<TraceContext>,
}

impl Api {
    pub(crate) fn catalog(&self) -> MutexGuard<'_, Catalog> {
        self.0.lock().unwrap()
    }

    /// Each name contains the user, so that a test can see a mix-up.
    pub(crate) async fn names(
        &self,
        token: &Token,
        ids: &[u64],
    ) -> Result<HashMap<u64, String>, ApiError> {
        let user = &*token.0;
        let (fails, hangs, _running) = {
            let mut catalog = self.catalog();
            catalog.requests.push(Request {
                user: user.to_owned(),
                ids: ids.to_vec(),
                deadline: Deadline::current(),
                trace: TraceContext::current(),
            });
            let fails = catalog.failures > 0;
            catalog.failures -= usize::from(fails);
            catalog.most_running = Arc::strong_count(&catalog.running).max(catalog.most_running);
            (fails, catalog.hangs, Arc::clone(&catalog.running))
        };
        if hangs {
            future::pending::<()>().await;
        }
        let delay = self.catalog().delay;
        sleep(ms(50) + delay).await;
        assert!(!ids.contains(&PANICS), "a planned panic");
        if fails || ids.contains(&CRASHES) {
            return Err(ApiError::Down);
        } else if user == "expired" {
            return Err(ApiError::Denied);
        } else if ids.iter().any(|id| *id >= BAD) {
            return Err(ApiError::BadItem);
        }
        let found = ids.iter().filter(|id| **id != MISSING);
        Ok(found.map(|id| (*id, format!("{user}:{id}"))).collect())
    }
}
