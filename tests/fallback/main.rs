//! Tests fallbacks, switches and injected faults through the public API.

mod cached;
mod chaos;
mod clients;
mod fallback;
mod fixtures;
mod operation;
mod second_service;
mod switch;
mod tables;
