//! Gets a new auth token when etcd rejects the old one, or does not respond.
//!
//! The client does this only for an invalid token, and only with `with_auto_token_refresh`. But any
//! change of a user or a role also outdates all JSON web tokens. And a simple token contains an
//! index of the log. After a restore, etcd waits for that index, and does not reject the token.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Error};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::error::{is, is_timeout};

/// The timeout of an authentication. etcd needs about a tenth of a second to check a password.
const LIMIT: Duration = Duration::from_secs(5);
/// After a failed authentication, requests fail for this long without a new one.
const PAUSE: Duration = Duration::from_millis(500);
/// The first and the longest pause between two authentications that timeouts have triggered. It
/// doubles while etcd does not respond, because they add to the load of a server that is only slow.
const BACKOFF_MIN: Duration = Duration::from_secs(3);
const BACKOFF_MAX: Duration = Duration::from_secs(48);

/// Renews the auth token of one lock's client. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Authenticator {
    /// Requests that were sent before this time trigger no further authentication.
    skip_until: Arc<Mutex<Option<Instant>>>,
    backoff: Arc<parking_lot::Mutex<Backoff>>,
}

/// The backoff between authentications that timeouts have triggered.
#[derive(Debug, Default)]
struct Backoff {
    /// The end of the last authentication, or its deadline while it runs.
    last_auth: Option<Instant>,
    /// `None` after a response or an error. A restore causes an error, because it restarts etcd.
    pause: Option<Duration>,
}

impl Backoff {
    /// Returns true if an authentication is due, and records its start.
    fn start_if_due(&mut self, now: Instant) -> bool {
        let pause = self.pause.unwrap_or(BACKOFF_MIN);
        let is_over = |last| now.saturating_duration_since(last) >= pause;
        let is_due = self.last_auth.is_none_or(is_over);
        if is_due {
            self.last_auth = now.checked_add(LIMIT);
            let longer = self.pause.map(|pause| pause.saturating_mul(2));
            self.pause = Some(longer.unwrap_or(BACKOFF_MIN).min(BACKOFF_MAX));
        }
        is_due
    }
}

impl Authenticator {
    /// Returns the response to `request`. If etcd rejects the token, authenticates and sends
    /// `again`. This is safe for any request, because a rejected request has no effect.
    pub(crate) async fn send_authenticated<T, F>(
        self,
        client: Client,
        request: F,
        again: F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let sent_at = Instant::now();
        let response = request.await;
        if !response.as_ref().is_err_and(is_timeout) {
            self.backoff.lock().pause = None;
        }
        match response {
            Err(error) if is_outdated(&error) => {
                // In a task, so that the authentication completes even if the request times out.
                let auth = tokio::spawn(self.authenticate(client, sent_at));
                auth.await.unwrap_or(Err(error))?;
                again.await
            }
            response => response,
        }
    }

    /// Authenticates again after a request got no response. Without a user, this sends nothing.
    pub(crate) fn after_timeout(&self, client: &Client) {
        let now = Instant::now();
        if self.backoff.lock().start_if_due(now) {
            let (auth, client) = (self.clone(), client.clone());
            tokio::spawn(async move {
                // The requests report the errors.
                auth.clone().authenticate(client, now).await.ok();
                auth.backoff.lock().last_auth = Some(Instant::now());
            });
        }
    }

    async fn authenticate(self, client: Client, sent_at: Instant) -> Result<(), Error> {
        // Concurrent requests wait here for one authentication. `LIMIT` bounds their wait.
        let mut skip_until = self.skip_until.lock().await;
        if skip_until.is_some_and(|skip_until| sent_at <= skip_until) {
            return Ok(());
        }
        let auth = timeout(LIMIT, client.refresh_token()).await;
        let pause = if matches!(auth, Ok(Ok(()))) {
            Duration::ZERO
        } else {
            PAUSE
        };
        *skip_until = Instant::now().checked_add(pause);
        auth.unwrap_or(Ok(()))
    }
}

fn is_outdated(error: &Error) -> bool {
    is(error, "revision of auth store is old") || is(error, "invalid auth token")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authentication_backs_off_until_etcd_responds() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        let mut starts = Vec::new();
        for second in 0..160 {
            let now = start + Duration::from_secs(second);
            if second == 150 {
                backoff.pause = None;
            }
            if backoff.start_if_due(now) {
                assert!(!backoff.start_if_due(now + LIMIT), "one at a time");
                backoff.last_auth = Some(now);
                starts.push(second);
            }
        }
        assert_eq!(starts, [0, 3, 9, 21, 45, 93, 141, 150, 153, 159]);
    }
}
