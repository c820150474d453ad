//! The figures of the page. Each test prints one row, and the tests run one after another:
//!
//! ```sh
//! cargo test --release -p mainstay-webhooks -- --ignored --nocapture measure
//! ```
//!
//! A longer filter, such as `measure::program_2k`, chooses one row.

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Mutex;
use tokio::time::{Instant, interval, sleep};

use crate::audit::{Audit, Faults};
use crate::customers::Habit;
use crate::sender::{Sender, Usage};
use crate::world::World;

/// The highest p99 of the healthy customers, with 2,000 customers.
const GOAL: Duration = Duration::from_millis(500);
const STEP: Duration = Duration::from_millis(50);
/// The customers heal after these steps, which take 30 s.
const STEPS: usize = 600;
/// Each hanging customer gets an event within these first steps.
const FIRST_STEPS: usize = 40;
/// An event counts as lost if it is missing this long after the customers have healed.
const LONGEST_DRAIN: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    /// Plain reqwest with 64 workers.
    Plain,
    /// The program, with the relay's default of 32 slots.
    DefaultSlots,
    /// The program, with a slot for each customer.
    Program,
    /// The program, which is killed and started again after half of the steps.
    Killed,
}

#[derive(Clone, Copy, Debug)]
enum Traffic {
    /// 100 events a second, for random customers.
    Steady,
    /// 5 events once a second, so that the relay is idle in between.
    Quiet,
    /// One event for all customers at once.
    Burst,
}

macro_rules! rows {
    ($($name:ident: $kind:ident, $traffic:ident, $customers:literal;)*) => {$(
        #[tokio::test]
        #[ignore = "a measurement"]
        async fn $name() {
            measure(Kind::$kind, Traffic::$traffic, $customers).await;
        }
    )*};
}

rows! {
    plain_2k: Plain, Steady, 2_000;
    plain_20k: Plain, Steady, 20_000;
    default_slots_2k: DefaultSlots, Steady, 2_000;
    default_slots_20k: DefaultSlots, Steady, 20_000;
    program_2k: Program, Steady, 2_000;
    program_20k: Program, Steady, 20_000;
    burst_2k: Program, Burst, 2_000;
    burst_20k: Program, Burst, 20_000;
    quiet_2k: Program, Quiet, 2_000;
    kill_2k: Killed, Steady, 2_000;
}

async fn measure(kind: Kind, traffic: Traffic, customers: usize) {
    static MACHINE: Mutex<()> = Mutex::const_new(());
    let _machine = MACHINE.lock().await;
    raise_limit_of_open_files();
    let habits: Vec<_> = (0..customers).map(habit).collect();
    let mut world = World::new(&habits).await;
    let (usage, log) = run(&mut world, kind, traffic).await;

    let audit = world.audit();
    let delays = healthy_delays(&world, &audit);
    let [p50, p99, max] = [50, 99, 100].map(|it| delays[(delays.len() - 1) * it / 100]);
    let load = fs::read_to_string("/proc/loadavg").unwrap();
    println!(
        "\n{kind:?}, {traffic:?}, {customers} customers, {} events: healthy p50 {p50:.2?}, \
         p99 {p99:.2?}, max {max:.2?}; {:?}; {} MiB, {:.1?} of processor time; {} warnings; load {}",
        world.events.len(),
        audit.faults,
        usage.peak_mib,
        usage.processor,
        log.matches("WARN").count(),
        load.split(' ').next().unwrap(),
    );

    let mut allowed = Faults::default();
    match kind {
        Kind::Plain => return,
        // The killed sender may not have stored its last results.
        Kind::Killed => allowed.doubled = audit.faults.doubled,
        Kind::DefaultSlots | Kind::Program => {}
    }
    assert_eq!(audit.faults, allowed);
    if let (Kind::Program, Traffic::Steady | Traffic::Quiet, 2_000) = (kind, traffic, customers) {
        assert!(p99 <= GOAL, "the p99 is above {GOAL:?}");
    }
}

/// Sends the traffic, and waits for its delivery. Returns the usage and the log of the sender.
async fn run(world: &mut World, kind: Kind, traffic: Traffic) -> (Usage, String) {
    let mut sender = start(world, kind).await;
    let mut killed = Usage::default();
    let mut rng = StdRng::seed_from_u64(1);
    let mut steps = interval(STEP);
    for step in 0..STEPS {
        steps.tick().await;
        let receivers = receivers(traffic, step, world.customers.habits(), &mut rng);
        if kind == Kind::Plain {
            let mut lines = String::new();
            for customer in receivers {
                let body = world.new_event(customer);
                writeln!(lines, "{} {body}", world.customers.url(customer)).unwrap();
            }
            sender.write(&lines).await;
        } else if !receivers.is_empty() {
            world.stage(receivers).await;
        }
        if kind == Kind::Killed && step == STEPS / 2 {
            killed = sender.usage();
            sender.kill().await;
            sender = start(world, kind).await;
        }
    }
    world.customers.heal();
    let latest = Instant::now() + LONGEST_DRAIN;
    while world.audit().faults.lost > 0 && Instant::now() < latest {
        sleep(Duration::from_secs(1)).await;
    }
    let mut usage = sender.usage();
    usage.peak_mib = usage.peak_mib.max(killed.peak_mib);
    usage.processor += killed.processor;
    (usage, sender.log())
}

async fn start(world: &World, kind: Kind) -> Sender {
    let slots = match kind {
        Kind::Plain => return Sender::start(&[("PLAIN_WORKERS", "64")], &[]),
        Kind::DefaultSlots => 32,
        Kind::Program | Kind::Killed => world.customers.habits().len(),
    };
    let slots = slots.to_string();
    world.start_sender_with(&[("SLOTS", &slots)]).await
}

/// Returns the habit of a customer. A tenth of them hang, and 9 % have other bad habits.
fn habit(customer: usize) -> Habit {
    // The factor spreads each habit over the customers.
    match customer * 41 % 100 {
        0..5 => Habit::Hangs,
        5..10 => Habit::Trickles,
        10 | 11 => Habit::Disconnects,
        12 | 13 => Habit::Limits(7),
        14 => Habit::LimitsByDate(7),
        15 => Habit::Responds(307),
        16 => Habit::EndlessBody,
        17 | 18 => Habit::Accepts(Duration::from_millis(800)),
        healthy => Habit::Accepts(Duration::from_millis(healthy as u64)),
    }
}

fn is_healthy(habit: Habit) -> bool {
    matches!(habit, Habit::Accepts(time) if time < Duration::from_millis(100))
}

/// Returns the customers that get an event in this step.
fn receivers(traffic: Traffic, step: usize, habits: &[Habit], rng: &mut StdRng) -> Vec<usize> {
    let all = 0..habits.len();
    let random = match traffic {
        Traffic::Burst if step == 0 => return all.collect(),
        Traffic::Burst => return Vec::new(),
        Traffic::Quiet if !step.is_multiple_of(20) => 0,
        Traffic::Steady | Traffic::Quiet => 5,
    };
    let mut receivers: Vec<_> = (0..random).map(|_| rng.random_range(all.clone())).collect();
    if step < FIRST_STEPS {
        let hanging = all.filter(|it| matches!(habits[*it], Habit::Hangs | Habit::Trickles));
        receivers.extend(hanging.skip(step).step_by(FIRST_STEPS));
    }
    receivers
}

/// Returns the delays of the healthy customers' events, the shortest first.
fn healthy_delays(world: &World, audit: &Audit) -> Vec<Duration> {
    let habits = world.customers.habits();
    let mut delays: Vec<_> = std::iter::zip(&world.events, &audit.delays)
        .filter(|(event, _)| is_healthy(habits[event.customer]))
        .map(|(_, delay)| delay.unwrap_or(Duration::MAX))
        .collect();
    delays.sort();
    delays
}

/// The sender inherits the limit.
fn raise_limit_of_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let limit = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, limit).unwrap();
}
