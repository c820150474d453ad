//! Tests fallbacks, switches and injected faults through the public API.

mod cached;
mod chaos;
mod clients;
mod fallback;
mod fixtures;
mod operation;
mod second_service;
#[path = "../support/mod.rs"]
pub mod support;
mod switch;
mod tables;
#[path = "../tonic_fixtures/mod.rs"]
#[expect(dead_code, reason = "these tests make only unary calls")]
mod tonic_fixtures;
