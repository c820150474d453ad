//! The optional layers of a client, with limits that no case reaches.

use std::time::Duration;

use ::mainstay::hedge::{HedgeConfig, HedgeLayer};
use ::mainstay::quota::{QuotaLayer, Rate};
use ::mainstay::throttle::{ThrottleConfig, ThrottleLayer};

use super::{Case, Inner};

pub(crate) fn mainstay_hedge(inner: impl Inner) -> impl Case {
    let late = HedgeConfig::default().min_delay(Duration::from_secs(10));
    super::layer(HedgeLayer::new("bench", late), inner)
}

pub(crate) fn mainstay_throttle(inner: impl Inner) -> impl Case {
    super::layer(
        ThrottleLayer::new("bench", ThrottleConfig::default()),
        inner,
    )
}

pub(crate) fn mainstay_quota(inner: impl Inner) -> impl Case {
    super::layer(QuotaLayer::new("bench", Rate::per_second(u32::MAX)), inner)
}
