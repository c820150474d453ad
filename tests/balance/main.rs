//! Tests the balancer through the public API.

mod bodies;
mod caller_failures;
mod checks;
mod choice;
mod clients;
mod cost;
mod dns;
mod ejection;
mod failover;
mod fixtures;
mod history;
mod keys;
mod lab;
mod lists;
mod operation;
mod rollouts;
mod scenario;
mod tiers;
mod uncertain_health;
