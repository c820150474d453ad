// The pages of `docs`. Only rustdoc reads them, so a changed page does not rebuild the crate.
// `.ci/links.py` writes the files in `guide/links`, and the lines that include them.
// A layer's page is the head of its module's docs. Only its doc tests are here, under
// `cfg(doctest)`, because they would lose their line numbers next to a doc comment.
#![cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-readme.in"))]
#![cfg_attr(doc, doc = include_str!("../docs/README.md"))]
#![cfg_attr(not(doc), allow(missing_docs, reason = "only rustdoc reads the pages"))]

#[cfg(doctest)]
#[doc = include_str!("../docs/balancing.md")]
mod balancing {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-benchmarks.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/benchmarks.md"))]
pub mod benchmarks {}

#[cfg(doctest)]
#[doc = include_str!("../docs/breaker.md")]
mod breaker {}

#[cfg(doctest)]
#[doc = include_str!("../docs/bulkhead.md")]
mod bulkhead {}

#[cfg(doctest)]
#[doc = include_str!("../docs/caching.md")]
mod caching {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/changelog.in"))]
#[cfg_attr(doc, doc = include_str!("../CHANGELOG.md"))]
pub mod changelog {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-1-stack.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/1-stack.md"))]
pub mod chapter_1_stack {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-2-http-client.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/2-http-client.md"))]
pub mod chapter_2_http_client {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-3-sdk.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/3-sdk.md"))]
pub mod chapter_3_sdk {}

// The blocks of this chapter compile only together. The package `e2e/recipes` runs them.
#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-4-axum.in"))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/guide/4-axum.md"))]
pub mod chapter_4_axum {}

// The blocks of this chapter compile only together. The package `e2e/payment` runs them.
#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-5-payment.in"))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/guide/5-payment.md"))]
pub mod chapter_5_payment {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-6-outages.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/6-outages.md"))]
pub mod chapter_6_outages {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-7-job.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/7-job.md"))]
pub mod chapter_7_job {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-8-tonic.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/8-tonic.md"))]
pub mod chapter_8_tonic {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-guide-9-deploy.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/guide/9-deploy.md"))]
pub mod chapter_9_deploy {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-clients.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/clients.md"))]
pub mod clients {}

// `e2e/consumers` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-consumers.in"))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/consumers.md"))]
pub mod consumers {}

#[cfg(doctest)]
#[doc = include_str!("../docs/coordination.md")]
mod coordination {}

// The package `stores/examples` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-databases.in"))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/databases.md"))]
pub mod databases {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-degradation.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/degradation.md"))]
pub mod degradation {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-errors.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/errors.md"))]
pub mod errors {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-features.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/features.md"))]
pub mod features {}

// The package `e2e/frameworks` runs the code of this page.
#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-frameworks.in"))]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/frameworks.md"))]
pub mod frameworks {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-functions.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/functions.md"))]
pub mod functions {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-grpc.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/grpc.md"))]
pub mod grpc {}

#[cfg(doctest)]
#[doc = include_str!("../docs/idempotency.md")]
mod idempotency {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-layers.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/layers.md"))]
pub mod layers {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-limits.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/limits.md"))]
pub mod limits {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-outages.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/outages.md"))]
pub mod outages {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-middleware.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/middleware.md"))]
pub mod middleware {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-migrating.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/migrating.md"))]
pub mod migrating {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-monitoring.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/monitoring.md"))]
pub mod monitoring {}

#[cfg(doctest)]
#[doc = include_str!("../docs/retry.md")]
mod retry {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-scheduled-jobs.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/scheduled-jobs.md"))]
pub mod scheduled_jobs {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/security.in"))]
#[cfg_attr(doc, doc = include_str!("../SECURITY.md"))]
pub mod security {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-scope.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/scope.md"))]
pub mod scope {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-servers.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/servers.md"))]
pub mod servers {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-settings.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/settings.md"))]
pub mod settings {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-stability.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/stability.md"))]
pub mod stability {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-status.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/status.md"))]
pub mod status {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-testing.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/testing.md"))]
pub mod testing {}

#[cfg(doctest)]
#[doc = include_str!("../docs/timeout.md")]
mod timeout {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-troubleshooting.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/troubleshooting.md"))]
pub mod troubleshooting {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-upgrading-0-3.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/upgrading/0.3.md"))]
pub mod upgrading_to_0_3 {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-upgrading-0-4.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/upgrading/0.4.md"))]
pub mod upgrading_to_0_4 {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/docs-upgrading-from-0-1.in"))]
#[cfg_attr(doc, doc = include_str!("../docs/upgrading/from-0.1.md"))]
pub mod upgrading_from_0_1 {}

#[doc = "# Every setting of a stack\n```toml"]
#[cfg_attr(doc, doc = include_str!("../docs/stacks.toml"))]
#[doc = "```\n<style>.docblock pre code { white-space: pre-wrap }</style>"]
pub mod stack_settings {}

#[doc = "# Every setting of single layers\n```toml"]
#[cfg_attr(doc, doc = include_str!("../docs/settings.toml"))]
#[doc = "```\n<style>.docblock pre code { white-space: pre-wrap }</style>"]
pub mod layer_settings {}

#[cfg_attr(all(doc, not(doctest)), doc = include!("guide/links/src-guide-elsewhere.in"))]
#[cfg_attr(doc, doc = include_str!("guide/elsewhere.md"))]
pub mod elsewhere {}
