//! A key as a source of the settings of a registry.
//!
//! Values come only from linearizable reads, one after another. The watch only starts a read early.
//! So a lagging member cannot bring an old value back, and no revision is kept that a compaction or
//! a restore could make wrong.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, KeyValue};
use mainstay::stack::{FileWatch, Registry};
use mainstay::{ConfigError, Name};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::Error;
use crate::error::is;
use crate::requests::Requests;

/// The time between two reads. It bounds the delay of a change that the watch has missed.
const PERIOD: Duration = Duration::from_secs(1);
/// A request is sent again after this time, so that two attempts fit into one second.
const HEDGE_DELAY: Duration = Duration::from_millis(400);
/// The longest time between two attempts in an outage. The first success comes within one period.
const BACKOFF_MAX: Duration = Duration::from_millis(800);
/// The longest pause between two attempts to create the client.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The ttl from which [`Requests`] derives the delay [`HEDGE_DELAY`]. A read may then take 2 s.
const TTL: Duration = HEDGE_DELAY.saturating_mul(20);
/// The limit of a TCP connect. The kernel would send a lost SYN again only after 1 s, then 2 s.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(750);
/// The idle time before a keep-alive ping, and its timeout. Then the connection is replaced.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The timeout of the first authentication. Later ones have the same.
const AUTH_TIMEOUT: Duration = Duration::from_secs(5);
/// The start waits this long for etcd.
const START_WAIT: Duration = Duration::from_secs(2);
/// A shorter outage is not reported. An election of etcd takes up to 2 s, and may run twice.
const GRACE: Duration = Duration::from_secs(5);
/// The pause after etcd has rejected the user. Each check of a password costs etcd about 0.1 s.
const PAUSE_AFTER_REJECTION: Duration = Duration::from_secs(10);

/// Applies a key in etcd to a registry whenever it changes; needs the feature `settings`.
///
#[doc = include_str!("../docs/settings.md")]
#[derive(Debug)]
#[must_use = "dropping it stops the watch"]
pub struct SettingsWatch {
    _task: FileWatch,
}

impl SettingsWatch {
    /// Applies the value of `key`, and watches it until the result is dropped.
    ///
    /// It waits up to 2 s for the first value, or up to 7 s with a password. If etcd is unreachable
    /// or the value is invalid, it logs a warning and still returns the watch.
    ///
    /// The watch has a client of its own. It takes TLS and the user from `options`, and replaces
    /// their connect timeout, keep-alive and `require_leader`.
    ///
    /// # Errors
    /// If `key` is empty, or if `endpoints` is empty or has an invalid address.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub async fn start(
        registry: &Registry,
        key: impl Into<Name>,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
        options: Option<ConnectOptions>,
    ) -> Result<Self, ConfigError> {
        let key = key.into();
        if key.is_empty() {
            return Err(ConfigError::new("key", "empty", "at least one character"));
        }
        let endpoints = endpoints.into_iter().map(Into::into).collect();
        let options = options
            .unwrap_or_default()
            .with_connect_timeout(CONNECT_TIMEOUT)
            .with_keep_alive(KEEP_ALIVE, KEEP_ALIVE)
            .with_require_leader(true);
        let (started, start) = oneshot::channel();
        let source = Source {
            registry: registry.clone(),
            name: format!("etcd:{key}"),
            key,
            started: Some(started),
            report_at: Instant::now().checked_add(START_WAIT),
        };
        let name = source.name.clone().into();
        let task = registry.spawn_watch(name, source.run(endpoints, options));
        // The sender is dropped after the first report to the registry.
        start.await.map_or(Ok(Self { _task: task }), Err)
    }
}

/// The state of the task that reads the key.
struct Source {
    registry: Registry,
    /// The name in logs and metrics.
    name: String,
    key: Name,
    /// Ends the wait of `start`.
    started: Option<oneshot::Sender<ConfigError>>,
    /// A failure after this time is reported. `None` if the present outage was reported.
    report_at: Option<Instant>,
}

impl Source {
    async fn run(mut self, endpoints: Vec<String>, options: ConnectOptions) {
        let Some(client) = self.connect(&endpoints, &options).await else {
            return;
        };
        let requests = Requests::new(self.key.clone(), client, TTL).backoff_max(BACKOFF_MAX);
        let signals = Arc::new(Signals::default());
        let mut task = JoinSet::new();
        task.spawn(watch(requests.clone(), Arc::clone(&signals)));
        loop {
            let get = |mut client: Client| {
                let key = self.key.to_string();
                async move { client.get(key, None).await }
            };
            match requests.hedged("read", get).await {
                Ok(found) => {
                    let value = found.kvs().first().map(KeyValue::value);
                    self.report(value.ok_or("the key does not exist"));
                    self.report_at = Instant::now().checked_add(GRACE);
                    signals.read.notify_one();
                    timeout(PERIOD, signals.changed.notified()).await.ok();
                }
                // The read has already waited between its attempts.
                Err(error) => self.fail(&error, Duration::ZERO).await,
            }
        }
    }

    /// Returns `None` if the endpoints are invalid. Only a client with a password needs etcd here.
    async fn connect(&mut self, endpoints: &[String], options: &ConnectOptions) -> Option<Client> {
        use etcd_client::Error::{InvalidArgs, InvalidUri};
        let mut pause = HEDGE_DELAY;
        loop {
            let connect = Box::pin(Client::connect(endpoints, Some(options.clone())));
            let error = match timeout(AUTH_TIMEOUT, connect).await {
                Ok(Ok(client)) => return Some(client),
                Ok(Err(error @ (InvalidArgs(_) | InvalidUri(_)))) => {
                    let (value, allowed) = (format!("wrong ({error})"), "addresses of etcd");
                    let error = ConfigError::new("endpoints", value, allowed);
                    self.started.take()?.send(error).ok();
                    return None;
                }
                Ok(Err(error)) => Error::Etcd(error),
                Err(_) => Error::TimedOut(AUTH_TIMEOUT),
            };
            self.fail(&error, pause).await;
            pause = pause.saturating_mul(2).min(PAUSE_MAX);
        }
    }

    /// Reports an outage once, and waits until the next attempt is due.
    async fn fail(&mut self, error: &Error, pause: Duration) {
        let is_rejected = matches!(error, Error::Etcd(error)
            if is(error, "authentication failed") || is(error, "permission denied"));
        let is_due = |at: &mut Instant| is_rejected || *at <= Instant::now();
        if self.report_at.take_if(is_due).is_some() {
            self.report(Err(&error.detail()));
        }
        sleep(if is_rejected {
            PAUSE_AFTER_REJECTION
        } else {
            pause
        })
        .await;
    }

    fn report(&mut self, value: Result<&[u8], &str>) {
        self.registry.load_text(&self.name, value);
        self.started = None;
    }
}

/// The signals between the task that reads and the task that watches.
#[derive(Default)]
struct Signals {
    /// The key may have changed.
    changed: Notify,
    /// A read has succeeded.
    read: Notify,
}

/// Notifies after each change of the key. The first message of a watch confirms its creation, so
/// the read after that message finds the changes between two watches.
async fn watch(requests: Requests, signals: Arc<Signals>) {
    let open = |mut client: Client| {
        let key = requests.name().to_string();
        async move { client.watch(key, None).await }
    };
    loop {
        // In an outage, etcd gets only the reads.
        signals.read.notified().await;
        if let Ok(mut events) = requests.once("watch", open).await {
            while matches!(events.message().await, Ok(Some(message)) if !message.canceled()) {
                signals.changed.notify_one();
            }
        }
        sleep(HEDGE_DELAY).await;
    }
}
