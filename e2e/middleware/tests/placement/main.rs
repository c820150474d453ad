//! Puts real middleware on both sides of the idempotency layer.
//!
//! Each row of the table "Your other middleware" in `docs/middleware.md` has tests for its right
//! place, and for the harm on the other side. If a harm disappears, change the row too.

// The test kit.
mod app;
mod client;
mod session_store;

// The rows of the table.
mod access;
mod data_checks;
mod error_responses;
mod fees;
mod headers;
mod locks;
mod login;
mod rate_limits;
mod sessions;
mod table;
mod task_locals;
mod timeouts;
mod transactions;

// Other statements of the guide.
mod body_limit;
mod cookies;
mod nest;
mod page;
