//! The switch and its layer.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use tower::Layer;

use crate::error::Kind;
use crate::layer::{FileOverrides, LayerControl, LayerStats, Validate, handle};
use crate::sync::{Lock, Settings, ShardedArc};
use crate::telemetry::{Calls, Gauge, Labels, Metered};
use crate::time::Instant;
use crate::value::hash::{hash, mix};
use crate::value::{Name, Ratio, Rng};

use super::{SwitchConfig, Switched};

/// State that a switch shares with its clones and its layers.
#[derive(Debug)]
pub(super) struct Shared {
    settings: Settings<SwitchConfig>,
    /// The hash of the name. It makes two switches select their users independently.
    salt: u64,
    calls: Calls,
    /// Locked while the settings change.
    off_share: Lock<Gauge>,
    file_overrides: FileOverrides<SwitchConfig>,
    /// The header names that were passed to `by_header`.
    pub(super) user_headers: Lock<BTreeSet<String>>,
}

impl Metered for Shared {
    fn calls(&self) -> &Calls {
        &self.calls
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let off_share = 1.0 - self.settings.get().effective_share().as_f64();
        self.off_share.lock().decrement(off_share);
    }
}

impl Shared {
    /// Returns true if the feature is on for the user with this hash. Without a user, decides at
    /// random.
    pub(super) fn admits(&self, user: impl FnOnce() -> Option<u64>) -> bool {
        let effective_share = self.settings.get().effective_share();
        if effective_share == Ratio::ONE || effective_share == Ratio::ZERO {
            return effective_share == Ratio::ONE;
        }
        let bits = user().map_or_else(|| Rng::thread().bits(), |user| mix(self.salt, user));
        bits % 1_000_000 < u64::from(effective_share.millionths())
    }
}

handle! {
    /// Turns a feature on or off, for all users or for a share of them. Clones share one state.
    pub struct Switch(ShardedArc<Shared>);

    /// Replaces the settings: `false`, `true`, a [`Ratio`] or a [`SwitchConfig`]. Calls in flight
    /// continue.
    pub fn reconfigure(SwitchConfig);
}

impl Switch {
    /// Creates a switch with these settings: `true`, `false`, a [`Ratio`] or a [`SwitchConfig`].
    ///
    /// `name` decides which users are in a share. A different name selects different users.
    pub fn new(name: impl Into<Name>, config: impl Into<SwitchConfig>) -> Self {
        let name = name.into();
        let (salt, labels) = (hash(name.as_bytes()), Labels::new("switch", name));
        let text = "The share of the users for whom a feature is off.";
        let shared = ShardedArc::new(Shared {
            settings: Settings::new(SwitchConfig::default()),
            salt,
            file_overrides: FileOverrides::new(SwitchConfig::effective_share),
            user_headers: Lock::default(),
            off_share: Lock::new(labels.gauge("mainstay_switch_off_share", text)),
            calls: Calls::new(labels, &[Kind::SwitchedOff, Kind::DeadlineExceeded]),
        });
        let switch = Self { shared };
        switch.apply(config.into());
        switch
    }

    /// Returns true if the feature is on. With a share, each call of this method decides at random.
    pub fn is_on(&self) -> bool {
        self.shared.admits(|| None)
    }

    /// Returns true if the feature is on for this user. All processes and releases agree on it.
    pub fn is_on_for(&self, user: impl AsRef<[u8]>) -> bool {
        self.shared.admits(|| Some(hash(user.as_ref())))
    }

    /// Returns a layer that rejects the calls for which the feature is off.
    pub fn layer(&self) -> SwitchLayer {
        SwitchLayer {
            shared: self.shared.clone(),
            user: NoUser,
        }
    }
}

impl LayerControl for Switch {
    type Config = SwitchConfig;

    const VALIDATE: Validate<SwitchConfig> = |_| Ok(());

    fn labels(&self) -> &Labels {
        self.shared.calls.labels()
    }

    fn calls(&self) -> Option<&Calls> {
        Some(&self.shared.calls)
    }

    fn current(&self) -> SwitchConfig {
        SwitchConfig::clone(&self.shared.settings.get())
    }

    fn apply(&self, config: SwitchConfig) {
        let off_share = self.shared.off_share.lock();
        // Subtract the old share before adding the new one. The other order can leave a rounding
        // error, so that the gauge never returns to zero.
        off_share.decrement(1.0 - self.current().effective_share().as_f64());
        off_share.increment(1.0 - config.effective_share().as_f64());
        self.shared.settings.set(config);
    }

    fn file_overrides(&self) -> Option<&FileOverrides<SwitchConfig>> {
        Some(&self.shared.file_overrides)
    }

    /// A switch that is off must not be evicted, because a new stack for the same key could have
    /// the feature on again.
    fn is_evictable(&self, _: Duration, _: Instant) -> bool {
        self.current().on
    }

    fn is_degraded(&self) -> bool {
        self.current().effective_share() < Ratio::ONE
    }

    fn stats(&self, _: Instant) -> Option<LayerStats> {
        let effective_share = self.current().effective_share();
        let percent = f64::from(effective_share.millionths()) / 10_000.0;
        let text = match effective_share {
            Ratio::ZERO => "off".to_owned(),
            Ratio::ONE => "on".to_owned(),
            _ => format!("on for {percent} %"),
        };
        Some(LayerStats::new("switch", text).value("on_share", effective_share.as_f64()))
    }
}

/// Creates [`Switched`] services; made by [`Switch::layer`]. `U` finds the user of a request.
#[derive(Clone)]
pub struct SwitchLayer<U = NoUser> {
    pub(super) shared: ShardedArc<Shared>,
    pub(super) user: U,
}

impl<U> SwitchLayer<U> {
    /// Sets a function `Fn(&Request) -> Option<impl AsRef<[u8]>>` that returns the user. A request
    /// without a user gets the feature by chance.
    #[must_use]
    pub fn by_user<N>(self, user: N) -> SwitchLayer<N> {
        SwitchLayer {
            shared: self.shared,
            user,
        }
    }

    /// Returns the switch of this layer.
    pub fn handle(&self) -> Switch {
        Switch {
            shared: self.shared.clone(),
        }
    }
}

impl<S, U: Clone> Layer<S> for SwitchLayer<U> {
    type Service = Switched<S, U>;

    fn layer(&self, inner: S) -> Self::Service {
        Switched {
            inner,
            layer: self.clone(),
        }
    }
}

impl<U> fmt::Debug for SwitchLayer<U> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SwitchLayer").field(&self.handle()).finish()
    }
}

/// The default: finds no user, so a share applies to random calls.
#[derive(Clone, Copy, Debug)]
pub struct NoUser;

/// Finds the user of a request.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot find the user of `{Req}`",
    note = "name the argument's type in the closure, and return an owned value: `|request: &Request| Some(request.user.clone())`"
)]
pub trait UserOf<Req> {
    /// Returns the hash of the user.
    fn user(&self, request: &Req) -> Option<u64>;
}

impl<Req> UserOf<Req> for NoUser {
    fn user(&self, _: &Req) -> Option<u64> {
        None
    }
}

impl<Req, F: Fn(&Req) -> Option<K>, K: AsRef<[u8]>> UserOf<Req> for F {
    fn user(&self, request: &Req) -> Option<u64> {
        self(request).map(|user| hash(user.as_ref()))
    }
}
