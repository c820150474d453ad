//! The cache, through its public API.

mod bodies;
mod clients;
mod conditions;
mod fetches;
mod fixtures;
mod freshness;
mod gateway;
mod limits;
mod memory;
mod operation;
mod random_exchanges;
mod random_users;
mod reasons;
mod redirects;
mod reuse;
mod rfc;
mod services;
mod site;
mod users;
mod web;
