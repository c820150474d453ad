//! Gets a new token when etcd rejects the old one.
//!
//! The client does this only for an invalid token, and only with `with_auto_token_refresh`. But any
//! change of a user or a role also outdates all JSON web tokens.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Error};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::error::is;

/// The limit of a login. etcd needs about a tenth of a second to check a password.
const LIMIT: Duration = Duration::from_secs(5);
/// After a failed login, requests fail for this long without another one.
const PAUSE: Duration = Duration::from_millis(500);

/// The logins of one lock. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Login {
    /// Requests that were sent before this time need no further login.
    covers: Arc<Mutex<Option<Instant>>>,
}

impl Login {
    /// Returns the response to `request`. If etcd rejects the token, logs in and sends `again`.
    /// This is safe for any request, because a rejected request has no effect.
    pub(crate) async fn around<T, F>(self, client: Client, request: F, again: F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let sent_at = Instant::now();
        match request.await {
            Err(error) if is_outdated(&error) => {
                // In a task, so that the login ends even if it takes longer than a request may.
                let login = tokio::spawn(self.log_in(client, sent_at));
                login.await.unwrap_or(Err(error))?;
                again.await
            }
            response => response,
        }
    }

    async fn log_in(self, client: Client, sent_at: Instant) -> Result<(), Error> {
        // The lock makes concurrent requests wait for one login. `LIMIT` bounds their wait.
        let mut covers = self.covers.lock().await;
        if covers.is_some_and(|covers| sent_at <= covers) {
            return Ok(());
        }
        let login = timeout(LIMIT, client.refresh_token()).await;
        let pause = if matches!(login, Ok(Ok(()))) {
            Duration::ZERO
        } else {
            PAUSE
        };
        *covers = Instant::now().checked_add(pause);
        login.unwrap_or(Ok(()))
    }
}

fn is_outdated(error: &Error) -> bool {
    is(error, "revision of auth store is old") || is(error, "invalid auth token")
}
