//! After its faults and a healthy minute, a client answers as many calls as a new one.
//!
//! The twin is built when the last fault ends. Both clients get the same calls from then on, and
//! the last page is compared. The balancer has its default settings. So has the breaker, except in
//! the tests of custom breakers. All times are in seconds.

use mainstay::balance::Endpoint;

use crate::callers::{Callers, Habit, Page};
use crate::client::{Circuit, Part, Retries, Settings, balancer};
use crate::dice::{Dice, count};
use crate::service::{Fault, Replica, Service, Shape, Trouble};
use crate::{Compared, assert_never_loses, in_virtual_time, seeds, wait};

/// A phase is cut to about this many calls, so that thousands of stories are affordable.
const PHASE_CALLS: f64 = 80.0;

/// A balancer needs calls as well as time, because only a success ends an ejection.
const PROBING_CALLS: u32 = 150;

/// The stories that still have a loss. `docs/measurements/recovery.md` describes them.
const KNOWN_LOSSES: [u64; 8] = [
    5_000_389, 5_001_078, 5_001_262, 5_001_296, 5_001_506, 5_001_530, 5_001_877, 5_001_977,
];
const KNOWN_LASTING_LOSSES: [u64; 3] = [5_000_090, 5_000_191, 5_000_200];

#[derive(Debug)]
struct Story {
    settings: Settings,
    pool: Option<Pool>,
    shape: Shape,
    posts: f64,
    watches: u32,
    habit: Habit,
    episodes: Vec<Episode>,
    /// The healthy time after the last fault, and its calls.
    healthy: f64,
    healthy_habit: Habit,
    last_page: Page,
    small_fault: Option<Fault>,
    /// A small fault that both clients meet all the time, except during other faults.
    lasting_fault: Option<Fault>,
    /// True if the twin gets the calls of the episodes too, without their faults.
    twin_has_past: bool,
}

#[derive(Clone, Copy, Debug)]
struct Pool {
    /// The endpoints of the first tier, and of the second one.
    first: u32,
    second: u32,
    has_checks: bool,
}

/// A healthy time, and then a fault.
#[derive(Clone, Copy, Debug)]
struct Episode {
    healthy: f64,
    fault: Fault,
    /// A page that meets the fault, however quiet the client is.
    page: Option<Page>,
}

fn draw(seed: u64) -> Story {
    let dice = &mut Dice::of([seed, 0, 0]);
    let takes = dice.magnitude(0.005, 2.0);
    let settings = settings(dice, takes);
    let pool = dice.chance(0.4).then(|| Pool {
        first: dice.pick([1, 2, 2, 3, 5]),
        second: dice.pick([0, 0, 1, 2]),
        has_checks: dice.chance(0.3),
    });
    let replicas = pool.map_or(1, |pool| pool.first + pool.second);
    let last_page = Page {
        calls: 100,
        gap: dice.pick([0.0, 0.0, 0.02, 0.2]) * takes,
        leaves_after: None,
    };
    let watches = dice.pick([0, 0, 0, 3]) * pool.map_or(1, |_| 8);
    let habit = habit(dice, takes);
    let episodes = (0..dice.pick([1, 1, 2, 3])).map(|_| episode(dice, habit, replicas));
    let episodes = episodes.collect();
    // Watches and checks cost time also while nothing happens.
    let is_costly = watches > 0 || pool.is_some_and(|pool| pool.has_checks);
    let longer = dice.magnitude(1.0, if is_costly { 2.0 } else { 60.0 });
    let healthy = 60.0 * dice.pick([1.0, longer]);
    Story {
        settings,
        pool,
        shape: shape(dice, takes, last_page, pool),
        posts: dice.pick([0.0, 0.0, 0.3, 1.0]),
        watches,
        habit,
        episodes,
        healthy,
        healthy_habit: healthy_habit(dice, habit, healthy),
        last_page,
        small_fault: dice.chance(0.75).then(|| small_fault(dice, replicas)),
        lasting_fault: None,
        twin_has_past: false,
    }
}

/// Returns a story whose service never becomes quite healthy.
fn draw_with_lasting_fault(seed: u64) -> Story {
    let dice = &mut Dice::of([seed, 0, 5]);
    let troubles = [
        Trouble::Flaky(dice.uniform(0.02, 0.1)),
        Trouble::Drops(dice.uniform(0.01, 0.04)),
    ];
    let fault = Fault {
        trouble: dice.pick(troubles),
        replicas: u64::MAX,
        lasts: f64::MAX,
    };
    Story {
        small_fault: None,
        lasting_fault: Some(fault),
        ..draw(seed)
    }
}

/// Returns a story with a custom breaker. Any eight consecutive seeds cover all of them.
fn draw_with_custom_breaker(seed: u64) -> Story {
    let circuit = Circuit::CUSTOM[usize::try_from(seed).unwrap() % Circuit::CUSTOM.len()];
    // Most stories with a balancer have probing calls, which close the circuit in any case.
    let mut stories = (0..u64::from(u32::MAX)).map(|round| draw(seed ^ (round << 32)));
    let mut story = stories.find(|story| story.pool.is_none()).unwrap();
    story.settings.circuit = circuit;
    story.healthy += circuit.asks_for();
    story
}

/// Returns a story with an outage, a minute without calls, and a burst whose first call fails.
fn idle_after_an_outage(circuit: Circuit) -> Story {
    let fault = |trouble| Fault {
        trouble,
        replicas: u64::MAX,
        lasts: 20.0,
    };
    let calls_every = |gap| Habit { gap, pages: None };
    Story {
        settings: Settings {
            timeout: 1.0,
            deadline: 3.0,
            circuit,
            retries: Retries::Windowed,
            parts: [None; 2],
        },
        pool: None,
        shape: Shape {
            takes: 0.1,
            workers: 10_000,
            has_queue: false,
        },
        posts: 1.0,
        watches: 0,
        habit: calls_every(0.1),
        episodes: vec![Episode {
            healthy: 1.0,
            fault: fault(Trouble::Refuses),
            page: None,
        }],
        healthy: 60.0 + circuit.asks_for(),
        healthy_habit: calls_every(1e9),
        last_page: Page {
            calls: 100,
            gap: 0.005,
            leaves_after: None,
        },
        small_fault: Some(fault(Trouble::FailsNext(1))),
        lasting_fault: None,
        twin_has_past: false,
    }
}

fn settings(dice: &mut Dice, takes: f64) -> Settings {
    use {Part as P, Retries as R};
    let timeout = (takes * dice.pick([4.0, 20.0, 1e6])).clamp(0.2, 30.0);
    let other_retries = dice.pick([R::Concurrent, R::Job, R::Job]);
    let parts = [P::Adaptive, P::Throttle, P::Hedge, P::Quota, P::Cache];
    Settings {
        timeout,
        deadline: timeout * dice.pick([1.0, 3.0]) + dice.pick([0.0, 5.0]),
        circuit: Circuit::Default,
        retries: dice.pick([R::Windowed, other_retries]),
        parts: [0.7, 0.3].map(|share| dice.chance(share).then(|| dice.pick(parts))),
    }
}

/// Returns replicas without a limit, or with a third more workers than the page needs.
fn shape(dice: &mut Dice, takes: f64, page: Page, pool: Option<Pool>) -> Shape {
    let in_flight = f64::from(page.calls).min(takes / page.gap);
    let needed = in_flight / f64::from(pool.map_or(1, |pool| pool.first));
    Shape {
        takes,
        workers: dice.pick([10_000, count(1.3 * needed) + 2]),
        has_queue: dice.chance(0.3),
    }
}

fn page(dice: &mut Dice) -> Page {
    Page {
        calls: count(dice.magnitude(5.0, 60.0)),
        gap: dice.pick([0.0, 0.0, 0.005, 0.05]),
        leaves_after: None,
    }
}

/// Returns calls from one in five minutes to three a second, with or without pages.
fn habit(dice: &mut Dice, takes: f64) -> Habit {
    let page = Page {
        leaves_after: dice.chance(0.3).then_some(takes / 2.0),
        ..page(dice)
    };
    Habit {
        gap: dice.magnitude(0.3, 300.0),
        pages: dice
            .chance(0.4)
            .then(|| (page, dice.magnitude(15.0, 600.0))),
    }
}

/// Returns no calls, or the usual ones. Over a long time, they are spread out.
fn healthy_habit(dice: &mut Dice, usual: Habit, healthy: f64) -> Habit {
    if dice.chance(0.3) {
        return Habit {
            gap: 1e9,
            pages: None,
        };
    }
    let stretch = (healthy / affordable(usual) / 3.0).max(1.0);
    Habit {
        gap: usual.gap * stretch,
        pages: usual.pages.map(|(page, every)| (page, every * stretch)),
    }
}

/// Returns the time in which a client makes [`PHASE_CALLS`].
fn affordable(habit: Habit) -> f64 {
    let of_pages = |(page, every): (Page, f64)| f64::from(page.calls) / every;
    PHASE_CALLS / (1.0 / habit.gap + habit.pages.map_or(0.0, of_pages))
}

/// Returns all replicas, or some of them.
fn some_of(dice: &mut Dice, replicas: u32) -> u64 {
    let some = 1 + dice.bits() % ((1 << replicas) - 1);
    dice.pick([u64::MAX, some, some])
}

fn episode(dice: &mut Dice, habit: Habit, replicas: u32) -> Episode {
    let retry_after = dice.pick([None, Some(1), Some(20)]);
    let troubles = [
        Trouble::Refuses,
        Trouble::Refuses,
        Trouble::Hangs,
        Trouble::Hangs,
        Trouble::Responds(500, None),
        Trouble::Responds(503, retry_after),
        Trouble::Responds(429, retry_after),
        Trouble::Slow(dice.magnitude(3.0, 100.0)),
        Trouble::Flaky(dice.uniform(0.3, 0.9)),
        Trouble::WrongCheck(dice.pick([None, Some(500), Some(503)])),
    ];
    Episode {
        healthy: dice.magnitude(1.0, 120.0).min(affordable(habit) / 2.0),
        fault: Fault {
            trouble: dice.pick(troubles),
            replicas: some_of(dice, replicas),
            lasts: dice.magnitude(3.0, 300.0).min(affordable(habit)),
        },
        page: dice.chance(0.8).then(|| page(dice)),
    }
}

fn small_fault(dice: &mut Dice, replicas: u32) -> Fault {
    let blip = dice.magnitude(0.01, 0.5);
    let (trouble, lasts) = dice.pick([
        (Trouble::FailsNext(1), 1e3),
        (Trouble::FailsNext(3), 1e3),
        (Trouble::Flaky(0.1), 1e3),
        (Trouble::Drops(0.04), 1e3),
        (Trouble::Refuses, blip),
        (Trouble::Responds(503, None), blip),
    ]);
    Fault {
        trouble,
        replicas: some_of(dice, replicas),
        lasts,
    }
}

impl Story {
    fn transport(&self, service: &Service, luck: u64) -> Replica {
        let Some(pool) = self.pool else {
            return service.replica(0);
        };
        let endpoint = |number: u32| {
            let endpoint = Endpoint::new(number.to_string(), service.replica(number));
            endpoint.tier((number >= pool.first).into())
        };
        let endpoints = (0..pool.first + pool.second).map(endpoint).collect();
        Replica::new(balancer(endpoints, pool.has_checks, luck))
    }
}

impl Compared for Story {
    async fn answers(&self, is_twin: bool, luck: u64) -> f64 {
        let service = Service::new(self.shape, luck);
        let client = self.settings.client(self.transport(&service, luck), luck);
        let mut callers = Callers::new(client, self.posts, luck);
        callers.watch(self.watches);
        service.set_fault(self.lasting_fault);
        let has_past = !is_twin || self.twin_has_past;
        for episode in self.episodes.iter().filter(|_| has_past) {
            callers.follow(self.habit, episode.healthy).await;
            if !is_twin {
                service.set_fault(Some(episode.fault));
            }
            callers.follow(self.habit, episode.fault.lasts / 2.0).await;
            if let Some(page) = episode.page {
                callers.start(page);
            }
            callers.follow(self.habit, episode.fault.lasts / 2.0).await;
            service.set_fault(self.lasting_fault);
        }
        callers.set_luck(luck);
        callers.follow(self.healthy_habit, self.healthy).await;
        if self.pool.is_some_and(|pool| pool.first + pool.second > 1) {
            let single_calls = Page {
                calls: PROBING_CALLS,
                gap: self.shape.takes.max(0.25),
                leaves_after: None,
            };
            callers.page(single_calls).await;
        }

        service.set_luck(luck);
        service.set_fault(self.small_fault.or(self.lasting_fault));
        if let Some(fault) = self.small_fault {
            tokio::spawn(async move {
                wait(fault.lasts).await;
                service.set_fault(None);
            });
        }
        callers.page(self.last_page).await
    }
}

#[test]
fn client_with_a_history_answers_as_many_as_a_new_one() {
    assert_never_loses(seeds(1), &KNOWN_LOSSES, draw);
}

#[test]
fn custom_breaker_that_forgets_is_as_good_as_a_new_one() {
    assert_never_loses(seeds(5), &[], draw_with_custom_breaker);
}

/// Each of these breakers loses calls without `forget_failures`.
#[test]
fn custom_breaker_forgets_an_outage_in_an_idle_minute() {
    let losses = Circuit::CUSTOM.map(|circuit| idle_after_an_outage(circuit).confirmed_loss(0));
    assert_eq!(losses, [None; 8], "{:?}", Circuit::CUSTOM);
}

#[test]
fn most_known_losses_come_from_past_calls_not_faults() {
    let is_from_a_fault = |seed: &u64| {
        let story = Story {
            twin_has_past: true,
            ..draw(*seed)
        };
        story.confirmed_loss(*seed).is_some()
    };
    let from_faults: Vec<_> = KNOWN_LOSSES.into_iter().filter(is_from_a_fault).collect();
    assert_eq!(from_faults, [5_001_078]);
}

#[test]
fn small_fault_that_never_ends_does_not_delay_the_recovery() {
    assert_never_loses(seeds(8), &KNOWN_LASTING_LOSSES, draw_with_lasting_fault);
}

#[test]
fn same_seed_gives_the_same_answers() {
    for seed in 0..5 {
        let story = draw(seed);
        let answers = || in_virtual_time(story.answers(false, seed)).to_bits();
        assert_eq!(answers(), answers(), "seed {seed}");
    }
}
