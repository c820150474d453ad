//! Builds random apps on axum and tonic, sends a keyed request three times, and counts its effects.
//!
//! A limit rejects the first of the three. The test reads only its own counters and the statuses.

mod axum_app;
mod plan;
mod tonic_app;

use std::time::Duration;

use mainstay::Rng;
use tokio::time::sleep;

use plan::{Effects, Plan};

const APPS: u64 = 2000;

/// Checks one app. `pay` sends the request with a key, and returns true after a success.
async fn check(plan: &Plan, effects: &Effects, pay: impl AsyncFn(&'static str) -> bool) {
    pay("uses-up-the-limit").await;
    effects.reset();
    assert!(!pay("k").await, "the limit rejects the request: {plan:?}");
    let mut results = Vec::new();
    for pause in [2, 100] {
        sleep(Duration::from_secs(pause)).await;
        results.push(pay("k").await);
    }
    let counts = effects.counts();
    assert!(
        counts.values().all(|runs| *runs == 1),
        "{counts:?} in {plan:?}"
    );
    if plan.frees_key() {
        assert_eq!(results, [true, true], "the key is not free in {plan:?}");
        assert_eq!(counts.get("handler"), Some(&1), "{plan:?}");
    }
}

#[test]
fn no_effect_runs_twice_and_a_declared_limit_frees_its_key() {
    let chosen = std::env::var("MAINSTAY_SEED").ok();
    let chosen: Option<u64> = chosen.map(|seed| seed.parse().unwrap());
    let mut freeing = 0;
    for seed in chosen.map_or(0..APPS, |seed| seed..seed + 1) {
        let plan = Plan::draw(seed, &Rng::seeded(seed));
        freeing += u64::from(plan.frees_key());
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let effects = Effects::default();
            if seed % 2 == 0 {
                let app = axum_app::App::new(&plan, &effects);
                check(&plan, &effects, async |key| app.pay(key).await).await;
            } else {
                let app = tonic_app::App::new(&plan, &effects);
                check(&plan, &effects, async |key| app.pay(key).await).await;
            }
        });
    }
    if chosen.is_none() {
        let share = APPS / 4..APPS * 3 / 4;
        assert!(share.contains(&freeing), "{freeing} apps free their key");
    }
}
