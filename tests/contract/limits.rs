//! The rows of the optional layers, and of the adaptive bulkhead.

use std::time::Duration;

use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::error;
use mainstay::fallback::{self, FallbackLayer};
use mainstay::hedge::{HedgeConfig, HedgeLayer};
use mainstay::quota::QuotaLayer;
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::switch::Switch;
use mainstay::test_util::Token;
use mainstay::throttle::{ThrottleConfig, ThrottleLayer};
use tower::Layer;

use super::VALID;
use super::matrix::Matrix;
use super::subject::Subject;

pub(crate) fn rows(matrix: &mut Matrix) {
    rate_rows(matrix);
    degradation_rows(matrix);
    let quota = Subject::new("quota", |probe| {
        let layer = QuotaLayer::new("contract", Rate::per_second(1_000_000));
        (layer.expect(VALID), error::layer()).layer(probe)
    });
    matrix.row(&quota.metered("quota").readies_in_the_call());
    let throttle = Subject::new("throttle", |probe| {
        let layer = ThrottleLayer::new("contract", ThrottleConfig::default());
        (layer.expect(VALID), error::layer()).layer(probe)
    });
    matrix.row(&throttle.metered("throttle"));
    // Hedges are planned, but are never due. `tests/hedge_throttle_quota` sends them.
    let hedge = Subject::new("hedge", |probe| {
        let config = HedgeConfig::default().min_calls(1);
        let layer = HedgeLayer::new("contract", config.min_delay(Duration::from_secs(60)));
        (layer.expect(VALID), error::layer()).layer(probe)
    });
    matrix.row(&hedge.metered("hedge"));
    let balance = Subject::new("balance", |probe| {
        let endpoints = [Endpoint::new("a", probe.clone()), Endpoint::new("b", probe)];
        let pool = Balance::new("contract", endpoints, BalanceConfig::default());
        // An endpoint allocates at its first call. With this seed, the warm-up reaches both.
        error::layer().layer(pool.expect(VALID).rng(Rng::seeded(1)))
    });
    matrix.row(&balance.metered("balance").readies_in_the_call());
    let adaptive = Subject::new("adaptive", |probe| {
        let layer = BulkheadLayer::new("contract", BulkheadConfig::from(1).adaptive(true));
        (layer.expect(VALID), error::layer()).layer(probe)
    });
    matrix.row(&adaptive.metered("bulkhead").readies_in_the_call());
}

/// A million calls at once, so that no clause reaches the limit.
fn rate_rows(matrix: &mut Matrix) {
    for (name, key) in [("rate", None), ("rate, keys", Some(RateKey::of("tenant")))] {
        let subject = Subject::new(name, |probe| {
            let limits = [Rate::per_second(1_000_000), Rate::per_hour(1_000_000)];
            let layer = RateLayer::new("contract", limits).expect(VALID);
            let keyed = layer.key(move |_: &Token| key);
            keyed.layer(error::layer().layer(probe))
        });
        matrix.row(&subject.metered("rate").readies_in_the_call());
    }
}

/// The clauses expect the results of the probe, so no layer replaces one.
fn degradation_rows(matrix: &mut Matrix) {
    let fallback = Subject::new("fallback", |probe| {
        let layer = FallbackLayer::new("contract", fallback::from_fn(|_| None::<Token>));
        (layer, error::layer()).layer(probe)
    });
    matrix.row(&fallback.metered("fallback").readies_in_the_call());
    let switch = Subject::new("switch", |probe| {
        (Switch::new("contract", true).layer(), error::layer()).layer(probe)
    });
    matrix.row(&switch.metered("switch").readies_in_the_call());
    let chaos = Subject::new("chaos", |probe| {
        let layer = ChaosLayer::new("contract", ChaosConfig::default().enabled(true));
        (layer.expect(VALID), error::layer()).layer(probe)
    });
    matrix.row(&chaos.metered("chaos"));
}
