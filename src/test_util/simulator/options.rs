//! The faults of a run: their frequency and duration.

use std::time::Duration;

use crate::Ratio;
use crate::value::Rng;

use super::random::Random;

/// All settings of a run, except for the cluster. The `Debug` output shows all of them.
///
/// Faults occur only in the first part of a run, during [`length`](Self::length), and end within
/// it. A recovery phase without faults follows, for the time that [`calm`](Self::calm) sets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Options {
    pub(super) seed: u64,
    pub(super) length: Duration,
    pub(super) calm: Duration,
    pub(super) delay_min: Duration,
    pub(super) delay_max: Duration,
    pub(super) dropped: Ratio,
    pub(super) doubled: Ratio,
    pub(super) late: Ratio,
    pub(super) late_max: Duration,
    pub(super) cut_every: Duration,
    pub(super) cut_max: Duration,
    pub(super) crash_every: Duration,
    pub(super) down_max: Duration,
    pub(super) crash_all: Ratio,
    pub(super) torn: Ratio,
    pub(super) lost: Ratio,
    pub(super) pause_every: Duration,
    pub(super) pause_max: Duration,
    pub(super) suspended: Ratio,
    pub(super) busy: Ratio,
    pub(super) busy_max: Duration,
    pub(super) write_max: Duration,
    pub(super) drift: Ratio,
}

macro_rules! setters {
    ($($(#[$doc:meta])* $field:ident: $type:ty;)*) => {
        impl Options {
            $($(#[$doc])* pub const fn $field(mut self, $field: $type) -> Self {
                self.$field = $field;
                self
            })*
        }
    };
}

setters! {
    /// Sets the duration of the part with faults, in true time. Default: 10 s.
    length: Duration;
    /// Sets the duration of the part without faults, in which the cluster must recover. Default:
    /// none.
    calm: Duration;
    /// Sets the share of messages that never arrive.
    dropped: Ratio;
    /// Sets the share of messages that arrive twice.
    doubled: Ratio;
    /// Sets the share of messages that arrive late, by up to [`late_max`](Self::late_max).
    late: Ratio;
    /// Sets the longest delay of a late message. Default: 3 s.
    late_max: Duration;
    /// Sets the approximate time between two partitions of the network; `Duration::MAX` means none.
    /// A partition separates two nodes, isolates one node, or splits the cluster, in one or both
    /// directions.
    cut_every: Duration;
    /// Sets the longest duration of a partition. Default: 3 s.
    cut_max: Duration;
    /// Sets the approximate time between two crashes of the same node; `Duration::MAX` means none.
    crash_every: Duration;
    /// Sets the longest time for which a node is down. Default: 500 ms.
    down_max: Duration;
    /// Sets the share of crashes that affect all nodes.
    crash_all: Ratio;
    /// Sets the share of writes in which the node crashes. Half of these writes are durable.
    torn: Ratio;
    /// Sets the share of restarts at which the disk is lost.
    lost: Ratio;
    /// Sets the approximate time between two pauses of the same node; `Duration::MAX` means none.
    /// After a pause, the node handles all waiting inputs at once.
    pause_every: Duration;
    /// Sets the longest duration of a pause. Default: 2 s.
    pause_max: Duration;
    /// Sets the share of pauses in which the node's clock stops, like a clock that does not count
    /// the time for which a machine is suspended.
    suspended: Ratio;
    /// Sets the share of inputs after which the node is busy, and handles the next inputs late.
    busy: Ratio;
    /// Sets the longest time for which a node is busy. Default: 50 ms.
    busy_max: Duration;
    /// Sets the longest duration of a write. Default: none.
    write_max: Duration;
    /// Sets the largest difference between the rate of a node's clock and true time. The rate is
    /// chosen at random at each start of the node, and changes at some of the pauses. Half of the
    /// rates are at the limits.
    drift: Ratio;
}

impl Options {
    /// Creates options without faults. All clocks run at the rate of true time, and messages take
    /// 0.1 ms to 5 ms.
    pub const fn calm_sea(seed: u64) -> Self {
        Self {
            seed,
            length: Duration::from_secs(10),
            calm: Duration::ZERO,
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_millis(5),
            dropped: Ratio::ZERO,
            doubled: Ratio::ZERO,
            late: Ratio::ZERO,
            late_max: Duration::from_secs(3),
            cut_every: Duration::MAX,
            cut_max: Duration::from_secs(3),
            crash_every: Duration::MAX,
            down_max: Duration::from_millis(500),
            crash_all: Ratio::ZERO,
            torn: Ratio::ZERO,
            lost: Ratio::ZERO,
            pause_every: Duration::MAX,
            pause_max: Duration::from_secs(2),
            suspended: Ratio::ZERO,
            busy: Ratio::ZERO,
            busy_max: Duration::from_millis(50),
            write_max: Duration::ZERO,
            drift: Ratio::ZERO,
        }
    }

    /// Creates options with random faults, which depend on the seed. Each kind of fault is
    /// frequent, rare or absent, because some failures appear only when another fault does not
    /// occur. The times suit protocols with timeouts of about 1 s.
    ///
    /// Lost disks, suspended clocks and clock drift are always off: whether they are allowed
    /// depends on the protocol.
    pub fn drawn(seed: u64) -> Self {
        let random = Random(Rng::seeded(seed ^ 0x0071_0e5c_a1a2_d1ce));
        let never = Duration::MAX;
        let every = |seconds: [u64; 3]| {
            let seconds = random.one_of([seconds[0], seconds[1], seconds[2], 0], 0);
            if seconds == 0 {
                never
            } else {
                Duration::from_secs(seconds)
            }
        };
        let share = |percents| Ratio::hundredths(random.one_of(percents, 0));
        Self {
            dropped: share([0, 0, 5, 20]),
            doubled: share([0, 0, 5, 30]),
            late: share([0, 0, 2, 20]),
            cut_every: every([1, 3, 0]),
            crash_every: every([1, 3, 10]),
            crash_all: share([0, 0, 5, 20]),
            torn: share([0, 0, 5, 20]),
            pause_every: every([1, 3, 10]),
            busy: share([0, 0, 2, 10]),
            write_max: random.one_of([Duration::ZERO, Duration::from_millis(20)], Duration::ZERO),
            ..Self::calm_sea(seed)
        }
    }

    /// Sets the shortest and the longest delay of a message that is not late. Default: 0.1 ms to 5
    /// ms.
    pub const fn delay(mut self, min: Duration, max: Duration) -> Self {
        self.delay_min = min;
        self.delay_max = max;
        self
    }

    /// Returns the time at which the last fault has ended, in true time since the start of the run.
    pub const fn faults_end(&self) -> Duration {
        self.length
    }

    /// Returns the seed of all random values.
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the same options with another seed.
    pub const fn with_seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }
}

/// The name of a kind of fault, and a function that disables it.
type FaultKind = (&'static str, fn(&mut Options));

/// Ordered so that a kind comes before the kinds that it depends on.
pub(super) const FAULT_KINDS: &[FaultKind] = &[
    ("lost", |options| options.lost = Ratio::ZERO),
    ("torn", |options| options.torn = Ratio::ZERO),
    ("crash_all", |options| options.crash_all = Ratio::ZERO),
    ("crash_every", |options| options.crash_every = Duration::MAX),
    ("suspended", |options| options.suspended = Ratio::ZERO),
    ("pause_every", |options| options.pause_every = Duration::MAX),
    ("busy", |options| options.busy = Ratio::ZERO),
    ("write_max", |options| options.write_max = Duration::ZERO),
    ("cut_every", |options| options.cut_every = Duration::MAX),
    ("late", |options| options.late = Ratio::ZERO),
    ("doubled", |options| options.doubled = Ratio::ZERO),
    ("dropped", |options| options.dropped = Ratio::ZERO),
    ("drift", |options| options.drift = Ratio::ZERO),
];

impl Options {
    pub(super) fn without(&self, kind: FaultKind) -> Self {
        let mut options = self.clone();
        (kind.1)(&mut options);
        options
    }

    /// Returns the kinds of fault that are enabled.
    pub(super) fn faults(&self) -> Vec<&'static str> {
        let is_on = |kind: &&FaultKind| self.without(**kind) != *self;
        FAULT_KINDS
            .iter()
            .filter(is_on)
            .map(|kind| kind.0)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_is_enabled_for_some_seeds() {
        let all: Vec<_> = (0..100).map(Options::drawn).collect();
        for kind in FAULT_KINDS {
            let with = all
                .iter()
                .filter(|options| options.faults().contains(&kind.0));
            let count = with.count();
            let is_off_by_default = ["lost", "suspended", "drift"].contains(&kind.0);
            assert!(
                (is_off_by_default && count == 0) || (20..=90).contains(&count),
                "{}: {count}",
                kind.0
            );
        }
        assert_eq!(Options::drawn(7), Options::drawn(7));
        assert_eq!(Options::calm_sea(7).faults(), [] as [&str; 0]);
    }
}
