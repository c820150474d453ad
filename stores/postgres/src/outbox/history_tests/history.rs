//! Generates the messages of a history, and the behaviour of its service.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use mainstay::Rng;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const MINUTE: Duration = Duration::from_secs(60);

/// The time that a delivery takes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Manner {
    AtOnce,
    Slow,
    /// Almost as long as the relay allows.
    VerySlow,
    /// Until the relay cuts it off.
    Hangs,
}

impl Manner {
    const OF_SUCCESS: [Self; 3] = [Self::AtOnce, Self::Slow, Self::VerySlow];
    const OF_FAILURE: [Self; 4] = [Self::AtOnce, Self::Slow, Self::VerySlow, Self::Hangs];

    pub(super) fn durations(self) -> RangeInclusive<Duration> {
        match self {
            Self::AtOnce => Duration::ZERO..=Duration::ZERO,
            Self::Slow => SECOND / 5..=2 * SECOND,
            Self::VerySlow => 5 * SECOND..=14 * SECOND,
            Self::Hangs => 60 * MINUTE..=60 * MINUTE,
        }
    }
}

/// The service's treatment of a message outside an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Healthy,
    /// It fails once.
    Flaky,
    /// It always fails.
    Bad,
}

#[derive(Clone, Debug)]
pub(super) struct Outage {
    /// Each affected delivery that begins in this period fails.
    pub(super) period: Range<Duration>,
    /// True if it affects only every third message, as one broken partition does.
    pub(super) is_partial: bool,
    pub(super) manner: Manner,
    /// The first delivery of the outage after this time succeeds, unless its message is bad.
    pub(super) stray_success: Option<Duration>,
}

/// All times count from the start of the history.
#[derive(Clone, Debug)]
pub(super) struct History {
    /// The time at which each message is staged, in ascending order.
    pub(super) messages: Vec<(Duration, Kind)>,
    pub(super) successes: Manner,
    /// The manner of the failures outside an outage.
    pub(super) failures: Manner,
    pub(super) outages: Vec<Outage>,
    pub(super) relays: usize,
    pub(super) end: Duration,
}

impl History {
    pub(super) fn generate(rng: &Rng) -> Self {
        let mut messages = Vec::new();
        let mut outages: Vec<Outage> = Vec::new();
        let mut now = Duration::ZERO;
        for _ in 0..pick(rng, &[1, 1, 2, 3]) {
            now = add_traffic(rng, &mut messages, now);
            // An outage begins in a quiet time, or together with one of the last messages.
            let recent = pick(rng, &messages[messages.len().saturating_sub(5)..]).0;
            let start = pick(rng, &[recent, now]);
            let recovery = outages
                .last()
                .map_or(Duration::ZERO, |last| last.period.end);
            let outage = Outage::generate(rng, start.max(recovery));
            while outage.is_partial && now + 20 * SECOND < outage.period.end {
                now += rng
                    .duration(SECOND..=10 * SECOND)
                    .max(outage.length() / 100);
                messages.push((now, Kind::Healthy));
            }
            // A small backlog keeps the test quick, so the traffic skips most of a long outage.
            if now < outage.period.end {
                now = now.max(outage.period.end.saturating_sub(10 * SECOND));
                now = add_traffic(rng, &mut messages, now).max(outage.period.end);
            }
            outages.push(outage);
        }
        // Some histories have no outage, and others have no new message after the last one.
        match pick(rng, &[0, 1, 2, 2, 2]) {
            0 => outages.clear(),
            1 => messages.retain(|(at, _)| *at < outages.last().unwrap().period.end),
            _ => now = add_traffic(rng, &mut messages, now),
        }
        // Bad messages come in groups, as those of one broken tenant do.
        let mut at = Duration::ZERO;
        for number in 0..pick(rng, &[0, 1, 2, 8, 8]) {
            if number == 0 || rng.bits().is_multiple_of(5) {
                let in_traffic = pick(rng, &messages).0;
                // Their attempts are still frequent when the outage ends.
                let before_end = rng.duration(SECOND..=30 * SECOND);
                let end = outages.last().map_or(in_traffic, |last| last.period.end);
                at = pick(rng, &[in_traffic, end.saturating_sub(before_end)]);
            }
            at += rng.duration(Duration::ZERO..=pick(rng, &[Duration::ZERO, 3 * SECOND]));
            messages.push((at, Kind::Bad));
        }
        messages.sort_by_key(|(at, _)| *at);
        Self {
            messages,
            successes: pick(rng, &Manner::OF_SUCCESS),
            failures: pick(rng, &Manner::OF_FAILURE),
            outages,
            relays: pick(rng, &[1, 1, 2, 3]),
            end: now + 150 * MINUTE,
        }
    }

    /// Returns six hours with `count` messages that hang, beside a healthy one every 30 s.
    pub(super) fn with_hanging_messages(count: u32, relays: usize) -> Self {
        let end = 360 * MINUTE;
        let hanging = (0..count).map(|number| (number * SECOND, Kind::Bad));
        let healthy = (0..700).map(|number| (number * 30 * SECOND, Kind::Healthy));
        let mut messages: Vec<_> = hanging.chain(healthy).collect();
        messages.sort_by_key(|(at, _)| *at);
        Self {
            messages,
            successes: Manner::Slow,
            failures: Manner::Hangs,
            outages: Vec::new(),
            relays,
            end,
        }
    }
}

impl Outage {
    pub(super) fn affects(&self, message: usize, now: Duration) -> bool {
        self.period.contains(&now) && (!self.is_partial || message.is_multiple_of(3))
    }

    fn length(&self) -> Duration {
        self.period.end.saturating_sub(self.period.start)
    }

    fn generate(rng: &Rng, start: Duration) -> Self {
        let longest = pick(
            rng,
            &[
                6 * SECOND,
                6 * SECOND,
                MINUTE,
                15 * MINUTE,
                100 * MINUTE,
                300 * MINUTE,
            ],
        );
        let end = start + rng.duration(longest / 2..=longest);
        let stray_success = rng.duration(start..=end);
        Self {
            period: start..end,
            is_partial: pick(rng, &[false, false, true]),
            manner: pick(rng, &Manner::OF_FAILURE),
            stray_success: pick(rng, &[None, None, Some(stray_success)]),
        }
    }
}

/// Adds busy or sparse traffic from `start` on, and perhaps a quiet time. Returns their end.
fn add_traffic(rng: &Rng, messages: &mut Vec<(Duration, Kind)>, start: Duration) -> Duration {
    let (count, longest_gap) = pick(
        rng,
        &[
            (150, SECOND),
            (120, SECOND / 2),
            (60, SECOND / 10),
            (40, 3 * SECOND),
            (10, MINUTE),
            (3, Duration::ZERO),
            (1, 10 * MINUTE),
        ],
    );
    let mut now = start;
    for _ in 0..count {
        now += rng.duration(Duration::ZERO..=longest_gap);
        let is_flaky = rng.bits().is_multiple_of(10);
        messages.push((now, if is_flaky { Kind::Flaky } else { Kind::Healthy }));
    }
    let longest_quiet = pick(rng, &[SECOND, SECOND, MINUTE, 30 * MINUTE, 150 * MINUTE]);
    now + rng.duration(Duration::ZERO..=longest_quiet)
}

fn pick<T: Copy>(rng: &Rng, choices: &[T]) -> T {
    let count = u64::try_from(choices.len()).unwrap();
    choices[usize::try_from(rng.bits() % count).unwrap()]
}
