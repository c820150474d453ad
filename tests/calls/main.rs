//! Stacks in code that has no tower service: reqwest's requests, async functions and handlers.

mod bodies;
mod functions;
mod handlers;
mod middleware;
mod mock;
mod send_with;
