//! Decides how long another holder blocks the Lease.
//!
//! - I1: only this process's clock counts. The times in the Lease are compared for equality.
//! - I2: a holder blocks the Lease for its `leaseDurationSeconds`, from when this process first saw
//!   the present `spec`. Labels and annotations do not count, or a program that changes them would
//!   keep a dead holder alive.
//! - I3: a deletion is not a release. The holder may have renewed the Lease just before, and still
//!   leads. So the deletion counts as one last renewal. A release keeps the token, so a free Lease
//!   with a smaller token was replaced or restored. That counts as a deletion.
//! - I4: a holder counts as alive only if this process has seen it write. A campaign that does not
//!   wait ends only then. If it ended at the first read, short-lived processes would never replace
//!   a dead holder.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use mainstay::coordination::{FencingToken, Moment};

use crate::config::Settings;
use crate::record;

/// Another holder of the Lease, as this process last saw it.
#[derive(Debug, Default)]
pub(crate) struct Rival {
    state: State,
    last_read: Option<Moment>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    None,
    Holding(Box<Sighting>),
    /// The release was the first sign that the holder was alive.
    Released,
    /// The Lease was deleted while another process held it.
    Deleted {
        until: Moment,
    },
}

#[derive(Debug)]
struct Sighting {
    uid: Option<String>,
    spec: Option<LeaseSpec>,
    token: Option<FencingToken>,
    duration: Duration,
    since: Moment,
    is_alive: bool,
}

impl Rival {
    /// Records a Lease that was read before `now`. Returns the time for which it is still blocked,
    /// or `None` if this process may take it.
    pub(crate) fn observe(
        &mut self,
        found: &Lease,
        settings: &Settings,
        now: Moment,
    ) -> Option<Duration> {
        let is_watching = self
            .last_read
            .replace(now)
            .is_some_and(|read| now.since(read) < settings.lease_duration());
        let last = std::mem::take(&mut self.state);
        self.state = match record::holder(found) {
            Some(holder) if holder == settings.identity => State::None,
            Some(_) => last.held(found, settings, now, is_watching),
            None => last.freed(found, now, is_watching),
        };
        let until = match &self.state {
            State::None => return None,
            // Blocks one attempt. A task that the holder has just finished must not run again.
            State::Released => return Some(Duration::ZERO),
            State::Holding(seen) => seen.since.after(seen.duration),
            State::Deleted { until } => *until,
        };
        (now < until).then(|| until.since(now))
    }

    /// Returns true if this process has seen the holder write (I4).
    pub(crate) fn is_alive(&self) -> bool {
        match &self.state {
            State::Holding(seen) => seen.is_alive,
            State::Released => true,
            State::None | State::Deleted { .. } => false,
        }
    }

    /// Records that this process has taken the Lease.
    pub(crate) fn forget(&mut self) {
        self.state = State::None;
    }
}

impl State {
    /// Returns the state after reading a Lease that another process holds (I2).
    fn held(self, found: &Lease, settings: &Settings, now: Moment, is_watching: bool) -> Self {
        match self {
            Self::Holding(seen) if seen.uid == found.metadata.uid && seen.spec == found.spec => {
                Self::Holding(seen)
            }
            _ => Self::Holding(Box::new(Sighting {
                uid: found.metadata.uid.clone(),
                spec: found.spec.clone(),
                token: record::token(found).unwrap_or_default(),
                duration: record::duration(found).unwrap_or_else(|| settings.lease_duration()),
                since: now,
                is_alive: is_watching,
            })),
        }
    }

    /// Returns the state after reading a free Lease (I3, I4).
    fn freed(self, found: &Lease, now: Moment, is_watching: bool) -> Self {
        match self {
            Self::Holding(seen) if seen.is_erased_in(found) => Self::Deleted {
                until: now.after(seen.duration),
            },
            Self::Holding(seen) if is_watching && !seen.is_alive => Self::Released,
            Self::Deleted { until } => Self::Deleted { until },
            Self::None | Self::Holding(_) | Self::Released => Self::None,
        }
    }
}

impl Sighting {
    /// Returns true if `found` shows that this Lease was deleted, replaced or restored (I3).
    fn is_erased_in(&self, found: &Lease) -> bool {
        self.uid != found.metadata.uid || record::token(found).is_ok_and(|token| token < self.token)
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
    use k8s_openapi::jiff::Timestamp;
    use kube::ResourceExt as _;

    use super::*;
    use crate::KubernetesConfig;

    struct Process {
        rival: Rival,
        settings: Settings,
    }

    impl Process {
        fn new() -> Self {
            let config = KubernetesConfig::default();
            Self {
                rival: Rival::default(),
                settings: config.resolve("job", "default").unwrap(),
            }
        }

        /// Returns the seconds to wait.
        fn sees(&mut self, lease: &Lease, second: u64) -> Option<u64> {
            let now = Moment::from_origin(Duration::from_secs(second));
            let blocked = self.rival.observe(lease, &self.settings, now);
            blocked.map(|wait| wait.as_secs())
        }
    }

    fn lease(uid: &str, holder: &str) -> Lease {
        let mut lease = Lease::default();
        lease.metadata.uid = Some(uid.to_owned());
        spec(&mut lease).holder_identity = Some(holder.to_owned());
        spec(&mut lease).lease_duration_seconds = Some(15);
        lease
    }

    fn spec(lease: &mut Lease) -> &mut LeaseSpec {
        lease.spec.get_or_insert_default()
    }

    #[test]
    fn unchanged_lease_is_free_after_its_duration() {
        let mut process = Process::new();
        let held = lease("a", "go");
        assert_eq!(process.sees(&held, 100), Some(15));
        assert_eq!(process.sees(&held, 114), Some(1));
        assert_eq!(process.sees(&held, 115), None);
    }

    #[test]
    fn any_new_renew_time_starts_the_wait_again() {
        let mut process = Process::new();
        let mut held = lease("a", "go");
        for (second, time) in [(0, Timestamp::MAX), (14, Timestamp::UNIX_EPOCH)] {
            spec(&mut held).renew_time = Some(MicroTime(time));
            assert_eq!(process.sees(&held, second), Some(15));
        }
    }

    #[test]
    fn new_annotation_does_not_keep_a_dead_holder_alive() {
        let mut process = Process::new();
        let mut held = lease("a", "go");
        process.sees(&held, 0);
        held.annotations_mut().insert("seen".into(), "1".into());
        held.metadata.resource_version = Some("2".into());
        assert_eq!(process.sees(&held, 15), None);
    }

    #[test]
    fn released_lease_and_own_lease_are_free_at_once() {
        let mut process = Process::new();
        process.sees(&lease("a", ""), 0);
        let own = process.settings.identity.clone();
        for holder in ["", &own] {
            process.sees(&lease("a", "go"), 0);
            assert_eq!(process.sees(&lease("a", holder), 1), None);
        }
    }

    #[test]
    fn holder_is_alive_only_after_an_observed_write() {
        let mut process = Process::new();
        let mut held = lease("a", "go");
        for (second, transitions, is_alive) in [
            (0, 0, false),
            (1, 0, false),
            (2, 1, true),
            (3, 1, true),
            // This write can be an hour old.
            (3600, 2, false),
        ] {
            spec(&mut held).lease_transitions = Some(transitions);
            process.sees(&held, second);
            assert_eq!(process.rival.is_alive(), is_alive, "{second}");
        }
    }

    #[test]
    fn release_as_the_first_sign_of_life_blocks_one_attempt() {
        let mut process = Process::new();
        process.sees(&lease("a", "go"), 0);
        assert_eq!(process.sees(&lease("a", ""), 1), Some(0));
        assert!(process.rival.is_alive());
        assert_eq!(process.sees(&lease("a", ""), 1), None);

        let mut process = Process::new();
        process.sees(&lease("a", "go"), 0);
        assert_eq!(process.sees(&lease("a", ""), 3600), None);
    }

    #[test]
    fn deletion_counts_as_one_last_renewal() {
        for after in [Lease::default(), lease("b", "")] {
            let mut process = Process::new();
            process.sees(&lease("a", "go"), 0);
            assert_eq!(process.sees(&after, 10), Some(15));
            assert_eq!(process.sees(&lease("c", ""), 24), Some(1));
            assert_eq!(process.sees(&after, 25), None);
        }
    }

    #[test]
    fn free_lease_with_a_smaller_token_is_not_a_release() {
        let with_token = |holder, token: &str| {
            let mut lease = lease("a", holder);
            let annotations = lease.annotations_mut();
            annotations.insert(record::TOKEN.into(), token.into());
            lease
        };
        for (after, wait) in [
            (lease("a", ""), Some(15)),
            (with_token("", "6"), Some(15)),
            (with_token("", "7"), None),
            (with_token("", "8"), None),
        ] {
            let mut process = Process::new();
            process.sees(&lease("a", ""), 0);
            process.sees(&with_token("other", "7"), 1);
            assert_eq!(process.sees(&after, 2), wait);
        }
    }

    #[test]
    fn release_of_a_recreated_lease_ends_the_wait() {
        let mut process = Process::new();
        process.sees(&lease("a", "go"), 0);
        process.sees(&Lease::default(), 1);
        process.sees(&lease("b", "go"), 2);
        assert_eq!(process.sees(&lease("b", ""), 3), None);
    }

    #[test]
    fn missing_lease_duration_defaults_to_our_own() {
        for (seconds, wait) in [
            (None, 14),
            (Some(-1), 14),
            (Some(1), 1),
            (Some(i32::MAX), 2_147_483_647),
        ] {
            let mut held = lease("a", "go");
            spec(&mut held).lease_duration_seconds = seconds;
            assert_eq!(Process::new().sees(&held, 7), Some(wait));
        }
    }
}
