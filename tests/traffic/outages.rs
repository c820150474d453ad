//! Long outages and hangs, in which the breaker must spare the service and soon let calls back.
//!
//! One client sends 50 GETs a second, which take 20 ms. A client without a breaker sends at least
//! 3000 requests during the trouble. Each limit is a fifth above the requests that were measured.

use crate::generated::clients::RECOMMENDED;
use crate::generated::run;
use crate::generated::traffic::{Incident, Patience, Traffic, Trouble};

/// The second at which the trouble ends.
const ENDS: f64 = 72.0;

const fn with(trouble: Trouble, from: f64) -> Traffic {
    Traffic {
        posts: 0.0,
        incident: Some(Incident::once(trouble, from, ENDS - from)),
        ..Traffic::steady(50.0, 0.02, ENDS + 3.0)
    }
}

const DOWN: Traffic = with(Trouble::Outage, 12.0);
const HANGS: Traffic = with(Trouble::Hang, 12.0);
const LEAVE: Patience = Patience::Leave {
    share: 1.0,
    after: 0.3,
};

#[track_caller]
fn assert_spares(traffic: Traffic, requests_max: u32) {
    let counts = run(&traffic, 0, RECOMMENDED);
    println!("{counts:?}");
    assert!(counts.requests_in_trouble <= requests_max, "{counts:?}");
    assert!(counts.last_unanswered <= ENDS + 0.6, "{counts:?}");
}

#[test]
fn service_is_down() {
    assert_spares(DOWN, 860);
}

#[test]
fn service_is_down_from_the_start() {
    assert_spares(with(Trouble::Outage, 0.0), 340);
}

#[test]
fn service_is_down_after_some_failures_which_are_slow() {
    let mut traffic = DOWN;
    (traffic.random_failures, traffic.failure.takes) = (0.01, 0.5);
    assert_spares(traffic, 850);
}

#[test]
fn service_hangs() {
    assert_spares(HANGS, 860);
}

#[test]
fn service_hangs_and_the_timeout_is_long() {
    assert_spares(
        Traffic {
            timeout: 30.0,
            ..HANGS
        },
        1920,
    );
}

#[test]
fn service_hangs_and_all_callers_leave() {
    assert_spares(
        Traffic {
            patience: LEAVE,
            ..HANGS
        },
        740,
    );
}

#[test]
fn service_hangs_from_the_start_and_all_callers_leave() {
    assert_spares(
        Traffic {
            patience: LEAVE,
            ..with(Trouble::Hang, 0.0)
        },
        340,
    );
}
