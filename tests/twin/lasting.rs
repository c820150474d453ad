//! A balancer with endpoints that stay dead answers as many calls as one that does not list them.
//!
//! The client first gets some pages, from which it learns. All times are in seconds.

use mainstay::balance::Endpoint;

use crate::callers::{Callers, Habit, Page};
use crate::client::{Circuit, Retries, Settings, balancer};
use crate::dice::Dice;
use crate::service::{Fault, Replica, Service, Shape, Trouble};
use crate::{Compared, assert_never_loses, seeds};

/// After these pages, the dead endpoints are ejected and their probes are as rare as they get.
const FIRST_PAGES: u32 = 5;
const COMPARED_PAGES: u32 = 2;

#[derive(Debug)]
struct Story {
    /// The endpoints of the first tier, and of the second one.
    first: u32,
    second: u32,
    has_checks: bool,
    /// The number of dead endpoints. They are the first ones.
    dead: u32,
    trouble: Trouble,
    takes: f64,
    timeout: f64,
    posts: f64,
    page: Page,
    /// The time between two pages, and the single calls in that time.
    pause: f64,
    habit: Habit,
}

fn draw(seed: u64) -> Story {
    let dice = &mut Dice::of([seed, 0, 4]);
    let second = dice.pick([0, 1, 2]);
    let first = dice.pick([1, 2, 3, 5]).max(if second == 0 { 2 } else { 1 });
    // At most half of the last tier is ejected.
    let most = if second == 0 { first / 2 } else { first };
    let takes = dice.magnitude(0.005, 2.0);
    let timeout = (takes * dice.pick([4.0, 20.0, 1e6])).clamp(0.2, 30.0);
    let troubles = [
        Trouble::Refuses,
        Trouble::Hangs,
        Trouble::Responds(500, None),
        Trouble::Responds(503, Some(20)),
        Trouble::FailsAfter(dice.uniform(0.01, 0.9) * timeout),
    ];
    let has_checks = dice.chance(0.2);
    // Checks cost time also while nothing happens.
    let pause = dice.magnitude(60.0, if has_checks { 70.0 } else { 20_000.0 });
    Story {
        first,
        second,
        has_checks,
        dead: dice.pick([1, most]),
        trouble: dice.pick(troubles),
        takes,
        timeout,
        posts: dice.pick([0.0, 1.0]),
        page: Page {
            calls: 100,
            gap: dice.pick([0.0, 0.0, 0.02, 0.2]) * takes,
            leaves_after: None,
        },
        pause,
        habit: Habit {
            gap: dice.pick([1e9, pause / 5.0]),
            pages: None,
        },
    }
}

impl Compared for Story {
    /// One call in 32 may be a probe, and a POST that probes a dead endpoint is lost.
    const LOSS: f64 = 4.0;

    async fn answers(&self, is_twin: bool, luck: u64) -> f64 {
        let shape = Shape {
            takes: self.takes,
            workers: 10_000,
            has_queue: false,
        };
        let service = Service::new(shape, luck);
        service.set_fault(Some(Fault {
            trouble: self.trouble,
            replicas: (1 << self.dead) - 1,
            lasts: f64::MAX,
        }));
        let endpoint = |number: u32| {
            let endpoint = Endpoint::new(number.to_string(), service.replica(number));
            endpoint.tier((number >= self.first).into())
        };
        let unlisted = if is_twin { self.dead } else { 0 };
        let endpoints = (unlisted..self.first + self.second).map(endpoint).collect();
        let pool = balancer(endpoints, self.has_checks, luck);
        let settings = Settings {
            timeout: self.timeout,
            deadline: 3.0 * self.timeout,
            circuit: Circuit::Default,
            retries: Retries::Windowed,
            parts: [None; 2],
        };
        let client = settings.client(Replica::new(pool), luck);
        let mut callers = Callers::new(client, self.posts, luck);
        let mut answers = 0.0;
        for number in 0..FIRST_PAGES + COMPARED_PAGES {
            callers.follow(self.habit, self.pause).await;
            let of_page = callers.page(self.page).await;
            if number >= FIRST_PAGES {
                answers += of_page;
            }
        }
        answers / f64::from(COMPARED_PAGES)
    }
}

#[test]
fn endpoints_that_stay_dead_cost_only_their_probes() {
    assert_never_loses(seeds(8), &[], draw);
}
