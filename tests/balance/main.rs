//! Tests the balancer through the public API.

mod blame;
mod bodies;
mod checks;
mod choice;
mod clients;
mod cost;
mod dns;
mod doubts;
mod ejection;
mod failover;
mod history;
mod keys;
mod kit;
mod lab;
mod lists;
mod operation;
mod situation;
#[path = "../support/mod.rs"]
pub mod support;
mod tiers;
