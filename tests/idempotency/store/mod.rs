//! Tests of the requirements on stores: the memory store, the conformance cases, and stores that
//! break a single requirement.

mod conformance;
mod eviction;
mod fault;
mod fixtures;
mod histories;
mod limits;
mod reference_store;
mod store_impl;
mod telemetry;
mod waits;
mod warnings;
