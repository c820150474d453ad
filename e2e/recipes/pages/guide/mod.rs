//! The programs of `docs/guide`, and those that continue them on other pages. `shop` is the shop of
//! 0.5.0, and `e2e/payment` tests the present one.

/// Records the lines that a program prints on its main thread.
macro_rules! println {
    ($($line:tt)*) => {{
        let line = format!($($line)*);
        crate::guide::PRINTED.with_borrow_mut(|lines| lines.push(line));
    }};
}

macro_rules! eprintln {
    ($($line:tt)*) => {
        println!($($line)*)
    };
}

#[expect(clippy::unused_async, reason = "the page's work is a stand-in")]
mod function {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/errors-match-a-rejection.rs"));
}

mod stack {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/stack.rs"));
}

mod http_client {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/http-client.rs"));
}

#[expect(
    unreachable_pub,
    reason = "the page's module stands in for another crate"
)]
mod sdk_client {
    mod supplier;
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/sdk-client.rs"));
}

mod axum_service {
    mod event_stream;
    mod order_of_layers;
    mod orders;
    mod own_errors;
    mod route_timeouts;

    include!(concat!(env!("OUT_DIR"), "/axum-service.rs"));
}

mod require_key {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/require-key.rs"));
}

mod tonic_pair {
    mod tests;

    mod server {
        include!(concat!(env!("OUT_DIR"), "/tonic-server.rs"));
    }

    mod client {
        include!(concat!(env!("OUT_DIR"), "/tonic-client.rs"));
    }
}

mod trace {
    mod tests;

    mod with_tonic {
        mod tests;

        include!(concat!(env!("OUT_DIR"), "/tracing-with-tonic.rs"));
    }
}

mod shop {
    mod order_tests;
    mod payment_tests;
    mod tests;

    use super::local_reqwest as reqwest;

    /// Turns the handler's effect into an event, which the tests can count.
    macro_rules! println {
        ($line:literal) => {
            tracing::info!(target: "shop", $line)
        };
    }

    include!("../../released/shop.rs");
}

mod smallest_server {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/idempotency-the-smallest-code.rs"
    ));
}

#[cfg(unix)]
mod shop_process {
    mod stand_ins;
    mod tests;

    use super::local_reqwest as reqwest;
    use stand_ins::{axum, tokio};

    /// Prints to the pipe that the test reads.
    macro_rules! println {
        ($line:literal) => {
            std::println!($line)
        };
    }

    include!("../../released/shop.rs");
}

#[expect(clippy::unused_async, reason = "the page's work is a stand-in")]
mod messages {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/idempotency-a-function-with-a-key.rs"
    ));
}

mod lost_lock {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/testing-a-leader-lock.rs"));
}

mod six_layers {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/servers-all-six-layers.rs"));
}

mod write {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/retry-retry-a-write.rs"));
}

mod roles {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/middleware-a-check-of-roles.rs"));
}

mod key_modes;
mod local_reqwest;
mod log;

use std::cell::RefCell;

use mainstay::shutdown::{Shutdown, ShutdownConfig};

thread_local! {
    static PRINTED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

async fn shut_down() {
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default()).unwrap();
    shutdown.server("http", |stop| stop).run().await.unwrap();
}
