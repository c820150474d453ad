//! Tests the simulator with simple machines that record its behaviour.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Ratio;

use super::*;

const MS: Duration = Duration::from_millis(1);
const NODES: usize = 3;

/// Sends a number to the next node every 10 ms: once before it writes the number, and once after.
struct Node {
    next: Duration,
    number: u64,
    /// The message that was just received: whether it was sent after the write, and the number.
    received: Option<(bool, u64)>,
    lost_disk: bool,
    /// The delay of the last wake-up.
    late: Duration,
}

impl Machine for Node {
    type Message = (bool, u64);
    type Record = u64;

    fn handle(&mut self, input: Input<(bool, u64)>, cx: &mut Context<'_, Self>) {
        self.received = None;
        match input {
            Input::Message { message, .. } => self.received = Some(message),
            Input::Wake => {
                assert!(cx.now() >= self.next, "too early");
                self.late = cx.now().saturating_sub(self.next);
                self.next = cx.now() + 10 * MS;
                self.number += 1;
                let to = (cx.node() + 1) % NODES;
                cx.send(to, (false, self.number));
                cx.write(self.number);
                cx.send(to, (true, self.number));
            }
        }
    }

    fn wakes(&self) -> Option<Duration> {
        Some(self.next)
    }
}

type Check = fn(&mut Observations, &View<'_, Node>) -> Result<(), String>;

struct Nodes {
    seen: Observations,
    check: Check,
}

#[derive(Debug, Default, PartialEq)]
struct Observations {
    /// All received messages, in order: the receiver, the time, and the message.
    received: Vec<(usize, Duration, (bool, u64))>,
    late: Duration,
    down: usize,
    losses: u64,
    clock_samples: Vec<Vec<(Duration, Duration)>>,
}

impl Cluster for Nodes {
    type Machine = Node;

    fn size(&self) -> usize {
        NODES
    }

    fn boot(&mut self, birth: Birth<u64>) -> Node {
        let lost_disk = *birth.store() == Store::Lost;
        self.seen.losses += u64::from(lost_disk);
        let number = match birth.store() {
            Store::Kept(number) => number.unwrap_or(0),
            Store::Lost => 0,
        };
        assert!(birth.life() > 0 || *birth.store() == Store::Kept(None));
        Node {
            next: birth.now() + 10 * MS,
            number,
            received: None,
            lost_disk,
            late: Duration::ZERO,
        }
    }

    fn check(&mut self, view: &View<'_, Node>) -> Result<(), String> {
        let seen = &mut self.seen;
        let machines = (0..view.size()).map(|node| view.machine(node));
        seen.down = seen.down.max(machines.filter(Option::is_none).count());
        if let Some((node, machine)) = view.acted().and_then(|of| Some((of, view.machine(of)?))) {
            seen.late = seen.late.max(machine.late);
            let received = machine
                .received
                .map(|received| (node, view.now(), received));
            seen.received.extend(received);
        }
        (self.check)(seen, view)
    }
}

const NO_CHECK: Check = |_, _| Ok(());

fn observe(options: &Options, check: Check) -> (Observations, Tally) {
    let seen = Observations::default();
    match run(options, Nodes { seen, check }) {
        Ok(Ended { cluster, tally }) => (cluster.seen, tally),
        Err(failure) => panic!("{failure}"),
    }
}

fn percent(percent: u8) -> Ratio {
    Ratio::percent(percent).unwrap()
}

#[test]
fn same_options_reproduce_the_run() {
    let options = Options::drawn(5).lost(percent(10)).drift(percent(5));
    let first_run = observe(&options, NO_CHECK);
    assert_eq!(first_run, observe(&options, NO_CHECK));
    assert_ne!(first_run, observe(&options.with_seed(6), NO_CHECK));
}

#[test]
fn without_faults_messages_arrive_once_and_in_time() {
    let options = Options::calm_sea(1).delay(MS, 2 * MS);
    let (seen, stats) = observe(&options, NO_CHECK);
    assert_eq!(
        (stats.messages_lost(), stats.crashes(), seen.down),
        (0, 0, 0)
    );
    assert!(seen.late <= Duration::from_nanos(5), "{:?}", seen.late);
    for node in 0..NODES {
        let received = seen.received.iter().filter(|received| received.0 == node);
        let received: BTreeSet<_> = received.map(|received| received.2).collect();
        assert_eq!(
            received.len(),
            2 * 999,
            "all of ten seconds except for the last, which is still on its way"
        );
    }
    let mut arrivals = seen.received.iter().map(|received| received.1);
    assert!(arrivals.all(|at| (11 * MS..10_000 * MS).contains(&at)));
}

#[test]
fn torn_write_prevents_later_actions() {
    let options = Options::calm_sea(1).torn(percent(20)).down_max(20 * MS);
    let (seen, stats) = observe(&options, |_, view| {
        let durable = |node: usize| view.record(node).copied().unwrap_or(0);
        let received = view
            .acted()
            .and_then(|of| Some((of, view.machine(of)?.received?)));
        match received {
            Some((of, (true, number))) if durable((of + NODES - 1) % NODES) < number => {
                Err(format!("{number} was sent as durable, but is not"))
            }
            _ => Ok(()),
        }
    });
    assert!(stats.torn_writes() > 100 && stats.torn_writes() == stats.crashes());
    let sent: BTreeSet<_> = seen
        .received
        .iter()
        .map(|received| (received.0, received.2))
        .collect();
    let twice = seen.received.len() - sent.len();
    let unfinished = sent
        .iter()
        .filter(|(by, (is_after, number))| !is_after && !sent.contains(&(*by, (true, *number))));
    // If the write was not durable, the next start sends the number again. If it was durable, the
    // second message is never sent.
    assert!(twice > 30, "{twice}");
    assert!(unfinished.count() > 30);
}

#[test]
fn crashes_affect_one_or_all_nodes() {
    let options = Options::calm_sea(1).crash_every(200 * MS).down_max(MS);
    let (one, stats) = observe(&options, NO_CHECK);
    assert!(stats.crashes() > 50 && one.losses == 0 && one.down < NODES);
    let (all, stats) = observe(
        &options.crash_all(Ratio::ONE).lost(percent(50)),
        |_, view| {
            let lost = (0..NODES).filter(|&node| {
                let machine = view.machine(node);
                machine.is_some_and(|node| node.lost_disk && node.number == 0)
            });
            let mut lost = lost.filter(|&node| view.record(node).is_some());
            lost.next()
                .map_or(Ok(()), |node| Err(format!("{node} has its disk")))
        },
    );
    assert_eq!(all.down, NODES);
    assert!(stats.disks_lost() == all.losses && all.losses * 3 > stats.crashes());
}

#[test]
fn paused_or_busy_node_handles_inputs_late() {
    let options = Options::calm_sea(1)
        .pause_every(500 * MS)
        .pause_max(400 * MS);
    let (paused, stats) = observe(&options, NO_CHECK);
    assert!(stats.pauses() > 20 && paused.late > 200 * MS && paused.late < 1_200 * MS);
    let at_once = paused.received.windows(10).any(|ten| ten[0].1 == ten[9].1);
    assert!(at_once, "inputs that arrived during the pause");
    let options = Options::calm_sea(1).busy(percent(10)).busy_max(20 * MS);
    let (busy, _) = observe(&options, NO_CHECK);
    assert!(
        busy.late > 15 * MS && busy.late <= 100 * MS,
        "{:?}",
        busy.late
    );
    let (writing, _) = observe(&Options::calm_sea(1).write_max(15 * MS), NO_CHECK);
    assert!(
        writing.late > 4 * MS && writing.late < 20 * MS,
        "{:?}",
        writing.late
    );
}

/// Returns the rates of the clocks between any two consecutive events.
fn rates(options: &Options) -> Vec<f64> {
    let (seen, _) = observe(options, |seen, view| {
        seen.clock_samples.resize(NODES, Vec::new());
        for (node, clock_samples) in seen.clock_samples.iter_mut().enumerate() {
            clock_samples.push((view.now(), view.clock(node)));
        }
        Ok(())
    });
    let pairs = seen
        .clock_samples
        .iter()
        .flat_map(|clock_samples| clock_samples.windows(2));
    let pairs = pairs.filter(|pair| pair[1].0.saturating_sub(pair[0].0) > MS);
    let rate = |pair: &[(Duration, Duration)]| {
        let reading = pair[1]
            .1
            .checked_sub(pair[0].1)
            .expect("no clock goes back");
        reading.as_secs_f64() / pair[1].0.saturating_sub(pair[0].0).as_secs_f64()
    };
    pairs.map(rate).collect()
}

#[test]
fn clock_rates_stay_within_the_drift() {
    let options = Options::calm_sea(3)
        .drift(percent(10))
        .pause_every(200 * MS);
    let running = rates(&options.clone().pause_max(5 * MS));
    let is_within = |rate: &f64| (0.899_999..1.100_001).contains(rate);
    assert!(running.iter().all(is_within));
    assert!(running.iter().any(|&rate| rate < 0.901) && running.iter().any(|&rate| rate > 1.099));
    let stopped = rates(&options.suspended(Ratio::ONE));
    assert!(stopped.contains(&0.0));
    assert!(
        rates(&Options::calm_sea(3))
            .iter()
            .all(|rate| (rate - 1.0).abs() < 1e-5)
    );
}

#[test]
fn no_faults_occur_in_the_recovery_phase() {
    for seed in 0..50 {
        let options = Options::drawn(seed).length(1_000 * MS).calm(500 * MS);
        let options = options.lost(percent(10)).late_max(Duration::MAX);
        let (seen, _) = observe(&options, |seen, view| {
            seen.late = Duration::ZERO; // ignores earlier delays
            match (0..NODES).find(|&node| view.machine(node).is_none()) {
                Some(node) if view.now() > 1_000 * MS => Err(format!("{node} is down")),
                _ => Ok(()),
            }
        });
        let calm = seen
            .received
            .iter()
            .filter(|received| received.1 > 1_010 * MS);
        let calm: BTreeSet<_> = calm.map(|received| (received.0, received.2)).collect();
        assert!(calm.len() >= NODES * 2 * 47, "seed {seed}: {}", calm.len());
    }
}

#[test]
fn failure_is_reproducible_and_minimal() {
    let check: Check = |_, view| match view.machine(1).and_then(|node| node.received) {
        _ if view.acted() != Some(1) => Ok(()),
        Some((true, number)) if view.now() > 50 * MS && view.record(0) != Some(&number) => {
            Err("received late".to_owned())
        }
        _ => Ok(()),
    };
    let nodes = |_: &Options| Nodes {
        seen: Observations::default(),
        check,
    };
    let options = |seed| Options::drawn(seed).late_max(200 * MS);
    let failure = search(0..100, options, nodes).unwrap_err();
    assert_eq!(failure.what(), "received late");
    assert_eq!(failure.faults().len(), 1, "{:?}", failure.faults());
    let text = failure.to_string();
    let seed = format!("with seed {}", failure.options().seed());
    assert!(
        text.contains(&seed) && text.contains("busy_max: 50ms"),
        "{text}"
    );
    assert!(
        failure
            .trace()
            .last()
            .is_some_and(|line| line.contains("1 Message"))
    );
    let again = run(failure.options(), nodes(failure.options())).unwrap_err();
    assert_eq!((again.what(), again.at()), (failure.what(), failure.at()));
    let none = search(0..3, Options::calm_sea, |_| Nodes {
        seen: Observations::default(),
        check: NO_CHECK,
    });
    assert_eq!(none.unwrap().runs(), 3);
}

/// Always requests an immediate wake-up, or crashes at each wake-up.
struct AlwaysAwake {
    crashes: bool,
}

impl Machine for AlwaysAwake {
    type Message = ();
    type Record = ();

    fn handle(&mut self, _: Input<()>, cx: &mut Context<'_, Self>) {
        if self.crashes {
            cx.crash();
            cx.send(0, ());
            cx.write(());
        }
    }

    fn wakes(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
}

impl Cluster for AlwaysAwake {
    type Machine = Self;

    fn size(&self) -> usize {
        1
    }

    fn boot(&mut self, _: Birth<()>) -> Self {
        Self {
            crashes: self.crashes,
        }
    }

    fn check(&mut self, view: &View<'_, Self>) -> Result<(), String> {
        match view.record(0) {
            Some(()) => Err("the machine wrote after its crash".to_owned()),
            None => Ok(()),
        }
    }
}

#[test]
fn endless_run_fails_and_machine_can_crash_itself() {
    let options = Options::calm_sea(0).length(MS);
    let failure = run(&options, AlwaysAwake { crashes: false }).unwrap_err();
    assert!(
        failure.what().starts_with("the run did not end"),
        "{failure}"
    );
    let options = Options::calm_sea(0).down_max(MS);
    let ended = run(&options, AlwaysAwake { crashes: true }).unwrap();
    assert!(ended.tally.crashes() > 10_000 && ended.tally.messages() == 0);
}
