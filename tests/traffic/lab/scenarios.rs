//! Ordinary scenarios for a client.

use mainstay::Priority;

use super::{Arrivals, Call, Callers, ReceivedRequest, Remote, Reply, mixed, ms, stacks};

/// The traffic, and the service that receives it.
#[derive(Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) callers: Callers,
    pub(crate) chain: Chain,
    pub(crate) service: fn(&ReceivedRequest<'_>) -> Reply,
    /// The number of requests that the service handles at once. Others wait in its queue.
    pub(crate) workers: usize,
    /// The second from which the service works again.
    pub(crate) outage_ends: Option<u32>,
    /// Why some calls are not compared.
    pub(crate) protects: Option<&'static str>,
    /// Chooses the random numbers of the clients.
    pub(crate) seed: u32,
}

/// The number of services between the clients and the last service.
#[derive(Clone, Copy)]
pub(crate) struct Chain(pub u32);

impl Chain {
    /// Adds a gateway for each service in between. Each has the stack of a server and that of a
    /// client.
    pub(crate) fn lead_to(self, service: Remote, stack: stacks::Stack) -> Remote {
        (0..self.0).fold(service, |next, hop| {
            let rng = super::random::rng(u64::from(hop), 7);
            stacks::gateway((stack.client)(next, rng), stack)
        })
    }
}

impl Scenario {
    pub(crate) const fn new(name: &'static str, clients: u32, rate: f64) -> Self {
        Self {
            name,
            callers: Callers {
                clients,
                seconds: 60,
                arrive: Arrivals::Poisson(rate),
                call: |_, _| Call::get("/orders"),
            },
            chain: Chain(0),
            service: |_| Reply::ok(),
            workers: 1000,
            outage_ends: None,
            protects: None,
            seed: 0,
        }
    }

    pub(crate) const fn service(mut self, service: fn(&ReceivedRequest<'_>) -> Reply) -> Self {
        self.service = service;
        self
    }

    pub(crate) const fn calls(mut self, call: fn(usize, f64) -> Call) -> Self {
        self.callers.call = call;
        self
    }

    pub(crate) const fn seconds(mut self, seconds: u32) -> Self {
        self.callers.seconds = seconds;
        self
    }

    pub(crate) const fn workers(mut self, workers: usize) -> Self {
        self.workers = workers;
        self
    }

    pub(crate) const fn arrive(mut self, arrive: Arrivals) -> Self {
        self.callers.arrive = arrive;
        self
    }

    pub(crate) const fn through(mut self, gateways: u32) -> Self {
        self.chain = Chain(gateways);
        self
    }

    pub(crate) const fn outage_ends(mut self, second: u32) -> Self {
        self.outage_ends = Some(second);
        self
    }

    pub(crate) const fn protects(mut self, calls: &'static str) -> Self {
        self.protects = Some(calls);
        self
    }
}

pub(super) fn is_down(request: &ReceivedRequest<'_>, from: f64, to: f64) -> bool {
    (from..to).contains(&request.at)
}

/// Returns all scenarios of the lab.
pub(crate) fn all() -> Vec<Scenario> {
    let mut all = healthy();
    all.extend(limits());
    all.extend(blips());
    all.extend(outages());
    all.extend(errors());
    all.extend(mixed::parts());
    all.extend(mixed::callers());
    all.extend(mixed::chains());
    all
}

/// Returns a server at twice its capacity, of whose calls a tenth is critical, and a healthy one.
pub(crate) fn at_a_limit() -> [Scenario; 2] {
    let server = |name, rate| {
        Scenario::new(name, 4, rate)
            .workers(10)
            .service(|_| Reply::ok().takes(ms(50)))
            .through(1)
    };
    let overloaded = server("twice the capacity, critical calls", 400.0);
    let overloaded = overloaded.calls(|number, _| {
        let other = Call::get("/orders").not_compared();
        match number % 10 {
            0 => Call::get("/payments").priority(Priority::Critical),
            1..5 => other,
            5..8 => other.priority(Priority::Low),
            _ => other.priority(Priority::Background),
        }
    });
    [
        overloaded.protects("the critical calls"),
        server("healthy, 80 % of capacity", 160.0),
    ]
}

fn healthy() -> Vec<Scenario> {
    vec![
        Scenario::new("healthy, one call a minute", 1, 1.0 / 60.0).seconds(3600),
        Scenario::new("healthy, one call a second", 1, 1.0).seconds(300),
        Scenario::new("healthy, 50 calls a second, one client", 1, 50.0),
        Scenario::new("healthy, 50 calls a second, 10 clients", 10, 50.0),
        Scenario::new("healthy, 2000 calls a second, one client", 1, 2000.0).seconds(4),
        Scenario::new("healthy, 22 calls in flight", 1, 110.0)
            .service(|_| Reply::ok().takes(ms(200))),
        Scenario::new("healthy, 80 % of capacity", 4, 160.0)
            .workers(10)
            .service(|_| Reply::ok().takes(ms(50))),
        Scenario::new("healthy, 95 % of capacity", 4, 190.0)
            .workers(10)
            .service(|_| Reply::ok().takes(ms(50))),
        Scenario::new("healthy, bursts of 100 calls", 1, 0.0).arrive(Arrivals::Bursts {
            calls: 100,
            every: ms(2000),
        }),
    ]
}

fn limits() -> Vec<Scenario> {
    vec![
        Scenario::new("sheds 1 %, with Retry-After", 4, 40.0).service(|request| {
            match request.sample {
                ..0.01 => Reply::status(503).retry_after(1),
                _ => Reply::ok(),
            }
        }),
        Scenario::new("sheds 1 %, without Retry-After", 4, 40.0).service(|request| {
            match request.sample {
                ..0.01 => Reply::status(503),
                _ => Reply::ok(),
            }
        }),
        Scenario::new("sheds 20 %, with Retry-After", 4, 40.0).service(|request| {
            match request.sample {
                ..0.2 => Reply::status(503).retry_after(1),
                _ => Reply::ok(),
            }
        }),
        Scenario::new("sheds what is above 100 a second, offered 150", 4, 150.0).service(
            |request| match request.in_second {
                ..100 => Reply::ok(),
                _ => Reply::status(503).retry_after(1).takes(ms(1)),
            },
        ),
        Scenario::new("rate limit of 100 a second, offered 90", 4, 90.0).service(|request| {
            match request.in_second {
                ..100 => Reply::ok(),
                _ => Reply::status(429).retry_after(1).takes(ms(1)),
            }
        }),
        Scenario::new("rate limit of 100 a second, offered 150", 4, 150.0).service(|request| {
            match request.in_second {
                ..100 => Reply::ok(),
                _ => Reply::status(429).retry_after(1).takes(ms(1)),
            }
        }),
        Scenario::new("40 calls at once meet a limit of 10 a second", 1, 0.0)
            .seconds(30)
            .arrive(Arrivals::Bursts {
                calls: 40,
                every: ms(10_000),
            })
            .service(|request| match request.in_second {
                ..10 => Reply::ok(),
                _ => Reply::status(429).retry_after(1).takes(ms(1)),
            }),
        Scenario::new("one tenant is over its quota", 1, 60.0)
            .calls(|number, _| match number % 2 {
                0 => Call::get("/orders").tenant(1).not_compared(),
                _ => Call::get("/orders").tenant(2),
            })
            .service(|request| match (request.tenant, request.of_tenant) {
                (1, 5..) => Reply::status(429).retry_after(30).takes(ms(1)),
                _ => Reply::ok(),
            })
            .protects("the other tenant"),
    ]
}

fn blips() -> Vec<Scenario> {
    vec![
        Scenario::new("fails for 300 ms every 10 s", 4, 40.0).service(|request| {
            match request.at % 10.0 {
                5.0..5.3 => Reply::status(500),
                _ => Reply::ok(),
            }
        }),
        Scenario::new("fails for 300 ms in the first second", 1, 200.0)
            .seconds(30)
            .service(|request| match request.at {
                0.2..0.5 => Reply::status(500),
                _ => Reply::ok(),
            }),
        Scenario::new("refuses connections for 300 ms every 10 s", 4, 40.0).service(|request| {
            match request.at % 10.0 {
                5.0..5.3 => Reply::refused(),
                _ => Reply::ok(),
            }
        }),
        Scenario::new(
            "rolling restart: a third refuses connections, 10 s each",
            4,
            40.0,
        )
        .service(|request| {
            if is_down(request, 10.0, 40.0) && request.sample < 0.33 {
                return Reply::refused();
            }
            Reply::ok()
        }),
    ]
}

fn outages() -> Vec<Scenario> {
    vec![
        Scenario::new("down for 2 s", 4, 40.0)
            .outage_ends(12)
            .service(|request| {
                if is_down(request, 10.0, 12.0) {
                    return Reply::status(503);
                }
                Reply::ok()
            }),
        Scenario::new("down for 10 s", 4, 40.0)
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::status(500);
                }
                Reply::ok()
            }),
        Scenario::new("refuses connections for 10 s", 4, 40.0)
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::refused();
                }
                Reply::ok()
            }),
        Scenario::new("down for 10 s, then 5 s at half speed", 4, 40.0)
            .outage_ends(25)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::status(500);
                }
                if is_down(request, 20.0, 25.0) {
                    return Reply::ok().takes(ms(200));
                }
                Reply::ok()
            }),
        Scenario::new("hangs for 10 s", 4, 40.0)
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::hangs();
                }
                Reply::ok()
            }),
        Scenario::new("hangs for 10 s, callers wait 300 ms", 4, 40.0)
            .calls(|_, _| Call::get("/orders").patience(ms(300)))
            .outage_ends(20)
            .service(|request| {
                if is_down(request, 10.0, 20.0) {
                    return Reply::hangs();
                }
                Reply::ok()
            }),
    ]
}

fn errors() -> Vec<Scenario> {
    vec![
        Scenario::new("1 % of requests fail", 4, 40.0).service(|request| match request.sample {
            ..0.01 => Reply::status(500),
            _ => Reply::ok(),
        }),
        Scenario::new("10 % of requests fail", 4, 40.0).service(|request| match request.sample {
            ..0.1 => Reply::status(500),
            _ => Reply::ok(),
        }),
        Scenario::new("30 % of requests fail", 4, 40.0).service(|request| match request.sample {
            ..0.3 => Reply::status(500),
            _ => Reply::ok(),
        }),
        Scenario::new("60 % of requests fail", 4, 40.0).service(|request| match request.sample {
            ..0.6 => Reply::status(500),
            _ => Reply::ok(),
        }),
        Scenario::new("10 % of requests fail, one call a minute", 1, 1.0 / 60.0)
            .seconds(36_000)
            .service(|request| match request.sample {
                ..0.1 => Reply::status(500),
                _ => Reply::ok(),
            }),
        Scenario::new("3 of 20 calls fail after a quiet night", 1, 4.0)
            .seconds(60)
            .service(|request| match request.in_second {
                0 if request.at < 5.0 => Reply::status(500),
                _ => Reply::ok(),
            }),
    ]
}
