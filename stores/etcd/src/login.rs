//! Gets a new auth token when etcd rejects the old one, or does not respond.
//!
//! The client does this only for an invalid token, and only with `with_auto_token_refresh`. But any
//! change of a user or a role also outdates all JSON web tokens. And a simple token contains an
//! index of the log. After a restore, etcd waits for that index, and does not reject the token.

use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use etcd_client::{Client, Error};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::error::is;

/// The timeout of an authentication. etcd needs about a tenth of a second to check a password.
const LIMIT: Duration = Duration::from_secs(5);
/// After a failed authentication, requests fail for this long without a new one.
const PAUSE: Duration = Duration::from_millis(500);
/// The first and the longest pause between two authentications that timeouts have triggered. It
/// doubles while etcd does not respond, because they add to the load of a server that is only slow.
const SILENT_PAUSE: Duration = Duration::from_secs(3);
const SILENT_PAUSE_MAX: Duration = Duration::from_secs(48);

/// Renews the auth token of one lock's client. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Login {
    /// Requests that were sent before this time trigger no further authentication.
    covers: Arc<Mutex<Option<Instant>>>,
    silence: Arc<std::sync::Mutex<Silence>>,
}

/// The backoff between authentications that timeouts have triggered.
#[derive(Debug, Default)]
struct Silence {
    /// The end of the last authentication, or its deadline while it runs.
    last_login: Option<Instant>,
    /// `None` after a response or an error. A restore causes an error, because it restarts etcd.
    pause: Option<Duration>,
}

impl Silence {
    /// Returns true if an authentication is due, and records its start.
    fn starts_login(&mut self, now: Instant) -> bool {
        let pause = self.pause.unwrap_or(SILENT_PAUSE);
        let is_over = |last| now.saturating_duration_since(last) >= pause;
        let is_due = self.last_login.is_none_or(is_over);
        if is_due {
            self.last_login = now.checked_add(LIMIT);
            let longer = self.pause.map(|pause| pause.saturating_mul(2));
            self.pause = Some(longer.unwrap_or(SILENT_PAUSE).min(SILENT_PAUSE_MAX));
        }
        is_due
    }
}

impl Login {
    /// Returns the response to `request`. If etcd rejects the token, authenticates and sends
    /// `again`. This is safe for any request, because a rejected request has no effect.
    pub(crate) async fn around<T, F>(self, client: Client, request: F, again: F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let sent_at = Instant::now();
        let response = request.await;
        if !response.as_ref().is_err_and(is_timeout) {
            self.silence().pause = None;
        }
        match response {
            Err(error) if is_outdated(&error) => {
                // In a task, so that the authentication completes even if the request times out.
                let login = tokio::spawn(self.log_in(client, sent_at));
                login.await.unwrap_or(Err(error))?;
                again.await
            }
            response => response,
        }
    }

    /// Authenticates again after a request got no response. Without a user, this sends nothing.
    pub(crate) fn after_silence(&self, client: &Client) {
        let now = Instant::now();
        if self.silence().starts_login(now) {
            let (login, client) = (self.clone(), client.clone());
            tokio::spawn(async move {
                // The requests report the errors.
                login.clone().log_in(client, now).await.ok();
                login.silence().last_login = Some(Instant::now());
            });
        }
    }

    fn silence(&self) -> MutexGuard<'_, Silence> {
        self.silence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn log_in(self, client: Client, sent_at: Instant) -> Result<(), Error> {
        // Concurrent requests wait here for one authentication. `LIMIT` bounds their wait.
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

/// Returns true if the client has ended a request, because of `ConnectOptions::with_timeout`.
pub(crate) fn is_timeout(error: &Error) -> bool {
    is(error, "Timeout expired")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_get_rarer_until_etcd_reacts() {
        let (mut silence, start) = (Silence::default(), Instant::now());
        let mut logins = Vec::new();
        for second in 0..160 {
            let now = start + Duration::from_secs(second);
            if second == 150 {
                silence.pause = None;
            }
            if silence.starts_login(now) {
                assert!(!silence.starts_login(now + LIMIT), "one at a time");
                silence.last_login = Some(now);
                logins.push(second);
            }
        }
        assert_eq!(logins, [0, 3, 9, 21, 45, 93, 141, 150, 153, 159]);
    }
}
