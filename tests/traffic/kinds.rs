//! One named scenario for each kind of loss that generated traffic has shown.

use crate::generated::clients::{BARE, Client, RECOMMENDED, THROTTLE};
use crate::generated::traffic::{Arrivals, Failure, Incident, Patience, Trouble};
use crate::generated::{Compared, LOSS, Traffic};

#[track_caller]
fn assert_keeps_success_rate_against(base: Client, client: Client, traffic: Traffic) {
    let loss = Compared::new(traffic, 0, base, &[client]).losses[0];
    assert!(loss <= LOSS, "{loss:.1} points in {traffic:?}");
}

#[track_caller]
fn assert_keeps_success_rate(traffic: Traffic) {
    assert_keeps_success_rate_against(BARE, RECOMMENDED, traffic);
}

/// Calls take 30 s, and one in ten fails at once.
const LANGUAGE_MODEL: Traffic = Traffic {
    random_failures: 0.1,
    ..Traffic::steady(25.0, 30.0, 40.0)
};

const OVERLOAD: Failure = Failure {
    status: Some(503),
    retry_after: None,
    takes: 0.02,
};

const fn outage(from: f64, lasts: f64) -> Incident {
    Incident::once(Trouble::Outage, from, lasts)
}

#[test]
fn quick_failures_come_before_slow_successes() {
    assert_keeps_success_rate(LANGUAGE_MODEL);
}

#[test]
fn quick_overloads_come_before_slow_successes() {
    let traffic = Traffic {
        failure: OVERLOAD,
        ..LANGUAGE_MODEL
    };
    assert_keeps_success_rate_against(RECOMMENDED, THROTTLE, traffic);
}

#[test]
fn rare_calls_meet_overloads_by_chance() {
    let traffic = Traffic {
        failure: OVERLOAD,
        random_failures: 0.4,
        ..Traffic::steady(0.2, 0.02, 2500.0)
    };
    assert_keeps_success_rate_against(RECOMMENDED, THROTTLE, traffic);
}

#[test]
fn slow_service_returns_after_an_outage() {
    assert_keeps_success_rate(Traffic {
        arrivals: Arrivals::Steady(10.0),
        seconds: 150.0,
        incident: Some(outage(0.0, 50.0)),
        ..LANGUAGE_MODEL
    });
}

#[test]
fn most_calls_fail_and_the_rest_succeeds() {
    for random_failures in [0.83, 0.95] {
        assert_keeps_success_rate(Traffic {
            random_failures,
            ..Traffic::steady(50.0, 0.02, 30.0)
        });
    }
}

#[test]
fn burst_arrives_long_after_an_outage() {
    assert_keeps_success_rate(Traffic {
        arrivals: Arrivals::Bursts {
            calls: 100,
            every: 15.0,
        },
        incident: Some(outage(10.0, 25.0)),
        ..Traffic::steady(0.0, 0.02, 90.0)
    });
}

/// Quick failures leave few calls in flight, and slow successes come too late to close the circuit.
#[test]
fn burst_of_slow_calls_arrives_long_after_quick_failures() {
    for every in [15.0, 600.0] {
        let mut traffic = Traffic {
            arrivals: Arrivals::Bursts { calls: 200, every },
            incident: Some(outage(0.0, every)),
            ..Traffic::steady(0.0, 3.0, 2.0 * every)
        };
        traffic.failure.takes = 0.0;
        assert_keeps_success_rate(traffic);
    }
}

#[test]
fn retry_after_outlasts_the_outage() {
    assert_keeps_success_rate(Traffic {
        failure: Failure {
            retry_after: Some(30),
            ..OVERLOAD
        },
        incident: Some(outage(5.0, 11.0)),
        ..Traffic::steady(20.0, 0.02, 60.0)
    });
}

#[test]
fn most_callers_leave_a_slow_service_from_the_start() {
    assert_keeps_success_rate(Traffic {
        patience: Patience::Leave {
            share: 0.9,
            after: 1.0,
        },
        ..Traffic::steady(30.0, 20.0, 30.0)
    });
}

#[test]
fn batch_meets_a_restart() {
    assert_keeps_success_rate(Traffic {
        arrivals: Arrivals::Batch {
            workers: 16,
            items: 1000,
        },
        failure: Failure {
            takes: 1.0,
            ..OVERLOAD
        },
        posts: 0.0,
        incident: Some(outage(0.5, 15.0)),
        ..Traffic::steady(0.0, 0.02, 2.0)
    });
}

#[test]
fn burst_of_thousands_meets_a_healthy_service() {
    assert_keeps_success_rate(Traffic {
        arrivals: Arrivals::Bursts {
            calls: 2000,
            every: 10.0,
        },
        ..Traffic::steady(0.0, 0.02, 1.0)
    });
}
