//! Compares the clients in generated scenarios.

use std::fmt::Write as _;

use test_support::short_or;

use crate::generated::clients::{
    ADAPTIVE, BARE, Client, HEDGE, NO_RETRY_OF_TIMEOUTS, QUOTA, RECOMMENDED, THROTTLE,
};
use crate::generated::{Compared, FIRST_SEED, LOSS, compare, generate, run};

/// A loss above this many percentage points needs a server that finishes abandoned work.
const LARGE_LOSS: f64 = 10.0;

/// The other scenarios with a large loss. `docs/measurements/figures.md` names their causes.
const KNOWN_LOSSES: [u64; 3] = [2_000_627, 2_001_400, 2_001_643];

/// The first seed of the short form. The scenario before it takes as long as the next seven.
const QUICK_SEED: u64 = FIRST_SEED + 1;

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name} is not a number")),
    )
}

/// Returns the seeds of this run, or only the first `1 / parts` of them.
pub(crate) fn seeds(parts: u64) -> Vec<u64> {
    if let Some(seed) = variable("MAINSTAY_SEED") {
        return vec![seed];
    }
    let (first, count) = match variable("MAINSTAY_SITUATIONS") {
        Some(count) => (FIRST_SEED, count),
        None => short_or((QUICK_SEED, 4), (FIRST_SEED, 2000)),
    };
    (first..first + count.div_ceil(parts)).collect()
}

/// Fails if the client loses in more than `percent` of the scenarios, rounded up.
fn assert_rarely_loses(compared: &[Compared], percent: usize) -> String {
    let failed: Vec<_> = compared.iter().filter(|it| it.losses[0] > LOSS).collect();
    let mut report = format!(
        "losses in {} of {} situations\n",
        failed.len(),
        compared.len()
    );
    for each in &failed {
        let (seed, loss, traffic) = (each.seed, each.losses[0], each.traffic);
        let kind = traffic.kind();
        let load = each.loads[0];
        writeln!(
            report,
            "MAINSTAY_SEED={seed}, {kind}: {loss:.1} points at a load of {load:.2} in {traffic:?}"
        )
        .unwrap();
    }
    println!("{report}");
    assert!(
        failed.len() <= (compared.len() * percent).div_ceil(100),
        "{report}"
    );
    report
}

#[test]
fn recommended_client_rarely_lowers_the_success_rate() {
    let compared = compare(&seeds(1), BARE, &[RECOMMENDED]);
    let report = assert_rarely_loses(&compared, 2);
    for each in compared {
        assert!(
            each.losses[0] <= LARGE_LOSS
                || each.traffic.finishes_abandoned()
                || KNOWN_LOSSES.contains(&each.seed),
            "{}: {report}",
            each.seed
        );
    }
}

#[test]
fn loss_in_a_long_queue_comes_from_retried_timeouts() {
    let compared = compare(&[2_001_643], BARE, &[RECOMMENDED, NO_RETRY_OF_TIMEOUTS]);
    let losses = &compared[0].losses;
    assert!(losses[0] > LARGE_LOSS, "{losses:?}");
    assert!(losses[1] <= LOSS, "{losses:?}");
}

/// Compares the recommended client with and without an optional layer, in a tenth of the scenarios.
fn with_part(part: Client) -> Vec<Compared> {
    compare(&seeds(10), RECOMMENDED, &[part])
}

#[test]
fn hedge_rarely_lowers_the_success_rate() {
    assert_rarely_loses(&with_part(HEDGE), 2);
}

/// The throttle lowers the success rate if the service rejects most calls at any load.
#[test]
fn throttle_rarely_lowers_the_success_rate() {
    assert_rarely_loses(&with_part(THROTTLE), 6);
}

#[test]
fn quota_rarely_lowers_the_success_rate() {
    assert_rarely_loses(&with_part(QUOTA), 2);
}

/// The adaptive limit loses calls as the throttle does, and also while it grows back after an
/// incident.
#[test]
fn adaptive_limit_rarely_lowers_the_success_rate() {
    assert_rarely_loses(&with_part(ADAPTIVE), 12);
}

#[test]
fn same_seed_gives_the_same_result() {
    let traffic = generate(short_or(QUICK_SEED, FIRST_SEED));
    assert_eq!(run(&traffic, 1, RECOMMENDED), run(&traffic, 1, RECOMMENDED));
}
