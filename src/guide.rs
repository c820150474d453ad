// The pages of `docs`. Only rustdoc reads them, so a changed page does not rebuild the crate.
// `.ci/links.py` writes the attributes that define links.
#![cfg_attr(doc, doc = include_str!("../docs/README.md"))]
#![cfg_attr(not(doc), allow(missing_docs, reason = "only rustdoc reads the pages"))]

#[cfg_attr(doc, doc = include_str!("../docs/any-service.md"))]
pub mod any_service {}

#[cfg_attr(doc, doc = include_str!("../docs/balancing.md"))]
pub mod balancing {}

// `tests/recipes` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/batching.md"))]
pub mod batching {}

#[cfg_attr(doc, doc = include_str!("../docs/benchmarks.md"))]
pub mod benchmarks {}

#[cfg_attr(doc, doc = include_str!("../docs/breaker.md"))]
pub mod breaker {}

#[cfg_attr(doc, doc = include_str!("../docs/bulkhead.md"))]
pub mod bulkhead {}

#[cfg_attr(doc, doc = include_str!("../docs/caching.md"))]
pub mod caching {}

#[cfg_attr(doc, doc = include_str!("../docs/clients.md"))]
pub mod clients {}

#[cfg_attr(doc, doc = include_str!("../docs/coordination.md"))]
pub mod coordination {}

#[cfg_attr(doc, doc = include_str!("../docs/degradation.md"))]
pub mod degradation {}

#[cfg_attr(doc, doc = include_str!("../docs/errors.md"))]
pub mod errors {}

#[cfg_attr(doc, doc = include_str!("../docs/features.md"))]
pub mod features {}

#[cfg_attr(doc, doc = include_str!("../docs/grpc.md"))]
pub mod grpc {}

#[cfg_attr(doc, doc = include_str!("../docs/idempotency.md"))]
pub mod idempotency {}

#[cfg_attr(doc, doc = include_str!("../docs/layers.md"))]
pub mod layers {}

#[cfg_attr(doc, doc = include_str!("../docs/limits.md"))]
pub mod limits {}

#[cfg_attr(doc, doc = include_str!("../docs/migrating.md"))]
pub mod migrating {}

#[cfg_attr(doc, doc = include_str!("../docs/operations.md"))]
pub mod operations {}

// `tests/recipes` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/recipes.md"))]
pub mod recipes {}

#[cfg_attr(doc, doc = include_str!("../docs/retry.md"))]
pub mod retry {}

// `tests/recipes` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/scatter.md"))]
pub mod scatter {}

// The package `sdks` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/sdks.md"))]
pub mod sdks {}

#[cfg_attr(doc, doc = include_str!("../docs/servers.md"))]
pub mod servers {}

#[cfg_attr(doc, doc = include_str!("../docs/stability.md"))]
pub mod stability {}

#[cfg_attr(doc, doc = include_str!("../docs/status.md"))]
pub mod status {}

#[cfg_attr(doc, doc = include_str!("../docs/testing.md"))]
pub mod testing {}

#[cfg_attr(doc, doc = include_str!("../docs/timeout.md"))]
pub mod timeout {}

// mainstay-opentelemetry runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/tracing.md"))]
pub mod tracing {}

#[cfg_attr(doc, doc = include_str!("../docs/troubleshooting.md"))]
pub mod troubleshooting {}

#[doc = "# Every setting of a stack\n```toml"]
#[cfg_attr(doc, doc = include_str!("../docs/stacks.toml"))]
#[doc = "```"]
pub mod stack_settings {}

#[doc = "# Every setting of single layers\n```toml"]
#[cfg_attr(doc, doc = include_str!("../docs/settings.toml"))]
#[doc = "```"]
pub mod layer_settings {}

#[cfg_attr(doc, doc = include_str!("guide/elsewhere.md"))]
pub mod elsewhere {}
