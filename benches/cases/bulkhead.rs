//! A bulkhead with a thousand permits, of which one is used.

use ::mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};

use super::{Case, Inner};

pub(crate) fn mainstay(inner: impl Inner) -> impl Case {
    super::layer(
        BulkheadLayer::new("bench", BulkheadConfig::default().concurrency(1000)),
        inner,
    )
}

pub(crate) fn mainstay_adaptive(inner: impl Inner) -> impl Case {
    let config = BulkheadConfig::default().adaptive(true);
    super::layer(BulkheadLayer::new("bench", config), inner)
}

pub(crate) fn tower(inner: impl Inner) -> impl Case {
    ::tower::limit::ConcurrencyLimit::new(inner, 1000)
}
