//! Scenarios in which some calls differ from the others, and chains of services.

use super::scenarios::is_down;
use super::{Call, Reply, Scenario, ms};

pub(super) fn parts() -> Vec<Scenario> {
    vec![
        Scenario::new("one path in five is slow", 1, 40.0)
            .calls(|number, _| match number % 5 {
                0 => Call::get("/report"),
                _ => Call::get("/orders"),
            })
            .service(|request| match request.path {
                "/report" => Reply::ok().takes(ms(400)),
                _ => Reply::ok(),
            }),
        Scenario::new("one path in five hangs", 1, 40.0)
            .calls(|number, _| match number % 5 {
                0 => Call::get("/report"),
                _ => Call::get("/orders"),
            })
            .service(|request| match request.path {
                "/report" => Reply::hangs(),
                _ => Reply::ok(),
            }),
        Scenario::new("one path in two is missing", 1, 40.0)
            .calls(|number, _| match number % 2 {
                0 => Call::get("/old"),
                _ => Call::get("/orders"),
            })
            .service(|request| match request.path {
                "/old" => Reply::status(404),
                _ => Reply::ok(),
            }),
        Scenario::new("one path in two is not implemented", 1, 40.0)
            .calls(|number, _| match number % 2 {
                0 => Call::get("/new").not_compared(),
                _ => Call::get("/orders"),
            })
            .service(|request| match request.path {
                "/new" => Reply::status(501),
                _ => Reply::ok(),
            })
            .protects("the paths that work"),
        Scenario::new("one tenant in two always fails", 1, 40.0)
            .calls(|number, _| Call::get("/orders").tenant(u32::from(number % 2 == 0)))
            .service(|request| match request.tenant {
                1 => Reply::status(500),
                _ => Reply::ok(),
            }),
        Scenario::new("exports wait 15 s, orders work", 1, 40.0)
            .calls(|number, _| match number % 10 {
                0 => Call::get("/export").patience(ms(30_000)).not_compared(),
                _ => Call::get("/orders"),
            })
            .service(|request| match request.path {
                "/export" => Reply::status(503).retry_after(15),
                _ => Reply::ok(),
            })
            .protects("the orders"),
    ]
}

pub(super) fn callers() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "callers with deadlines shorter than the service takes",
            1,
            40.0,
        )
        .calls(|number, _| match number % 2 {
            0 => Call::get("/orders").patience(ms(20)).not_compared(),
            _ => Call::get("/orders"),
        })
        .service(|_| Reply::ok().takes(ms(60)))
        .protects("the callers that wait"),
        Scenario::new("half of the callers leave at once", 1, 40.0)
            .calls(|number, _| match number % 2 {
                0 => Call::get("/orders").leaves(ms(10)).not_compared(),
                _ => Call::get("/orders"),
            })
            .service(|_| Reply::ok().takes(ms(60)))
            .protects("the callers that stay"),
        Scenario::new("half of the requests are broken", 1, 40.0)
            .calls(|number, _| match number % 2 {
                0 => Call::get("/orders?broken").tenant(9),
                _ => Call::get("/orders"),
            })
            .service(|request| match request.tenant {
                9 => Reply::status(400),
                _ => Reply::ok(),
            }),
        Scenario::new("payments without a key, 10 % fail", 4, 40.0)
            .calls(|_, _| Call::get("/payments").method("POST"))
            .service(|request| match request.sample {
                ..0.1 => Reply::status(500),
                _ => Reply::ok(),
            }),
        Scenario::new(
            "payments without a key, connections refused for 300 ms",
            4,
            40.0,
        )
        .calls(|_, _| Call::get("/payments").method("POST"))
        .service(|request| match request.at % 10.0 {
            5.0..5.3 => Reply::refused(),
            _ => Reply::ok(),
        }),
    ]
}

pub(super) fn chains() -> Vec<Scenario> {
    vec![
        Scenario::new("a gateway before a healthy service", 4, 40.0).through(1),
        Scenario::new("a gateway before a service that is down for 10 s", 4, 40.0)
            .through(1)
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::status(500);
                }
                Reply::ok()
            }),
        Scenario::new("three services, the last fails 10 %", 4, 40.0)
            .through(2)
            .service(|request| match request.sample {
                ..0.1 => Reply::status(500),
                _ => Reply::ok(),
            }),
        Scenario::new("three services, the last is down for 10 s", 4, 40.0)
            .through(2)
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::status(500);
                }
                Reply::ok()
            }),
        Scenario::new("three services, the last hangs for 10 s", 4, 40.0)
            .through(2)
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::hangs();
                }
                Reply::ok()
            }),
        Scenario::new("three services, the last sheds 5 %", 4, 40.0)
            .through(2)
            .service(|request| match request.sample {
                ..0.05 => Reply::status(503).retry_after(1),
                _ => Reply::ok(),
            }),
    ]
}
