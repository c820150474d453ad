//! The ports of `docs/migrating.md`, beside the libraries that they replace.

mod backend;
mod payment;
mod situations;

mod choices {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/three-behaviours.rs"));
}

mod own_loop {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/migrating-a-hand-written-retry-loop.rs"
    ));
}

mod middleware {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/migrating-reqwest-retry.rs"));
}

#[expect(dead_code, reason = "the page's `main` runs as a doctest")]
#[expect(clippy::unused_async, reason = "the page's call is a stand-in")]
mod function {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/migrating-backon.rs"));
}

#[expect(dead_code, reason = "the page's `main` runs as a doctest")]
mod tower_layers {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/migrating-tower's-layers.rs"));
}

#[expect(dead_code, reason = "the page's `main` serves forever")]
mod axum_layers {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/migrating-tower's-layers-in-axum.rs"
    ));
}

#[expect(dead_code, reason = "the page's `main` serves forever")]
mod http_timeout {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/migrating-tower-http's-timeout.rs"
    ));
}

#[expect(dead_code, reason = "the page's `main` serves forever")]
mod governor {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/migrating-tower_governor.rs"));
}

mod breakers {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/migrating-circuit-breakers.rs"));
}

use reqwest_middleware::{ClientBuilder, ClientWithMiddleware, Middleware};
use reqwest_retry::{RetryTransientMiddleware, policies::ExponentialBackoff};

fn client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

fn client_with(middleware: impl Middleware) -> ClientWithMiddleware {
    ClientBuilder::new(client()).with(middleware).build()
}

/// reqwest-retry sleeps on tokio's clock, so it runs in virtual time too.
fn old_client() -> ClientWithMiddleware {
    let policy = ExponentialBackoff::builder().build_with_max_retries(3);
    client_with(RetryTransientMiddleware::new_with_policy(policy))
}
