//! Simulated nodes exchange messages while their wall clocks differ, drift and step.

use std::cmp::Ordering;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use mainstay::Rng;
use mainstay_replication::clock::{
    HybridClock, HybridConfig, HybridStamp, LamportClock, LamportStamp, LogicalClock as _,
    VectorClock, VectorStamp,
};

use crate::fixtures::size;

const NODES: usize = 5;
/// The events of one run. A bit for each of them fits a `u128`.
const EVENTS: usize = 125;

struct Node {
    millis: Arc<AtomicU64>,
    clocks: (LamportClock, HybridClock, VectorClock),
    /// All events that reach this node's last event in the graph.
    causes: u128,
}

struct Event {
    stamps: (LamportStamp, HybridStamp, VectorStamp),
    /// Includes the event itself.
    causes: u128,
}

fn node(name: usize, millis: u64) -> Node {
    let millis = Arc::new(AtomicU64::new(millis));
    let wall = Arc::clone(&millis);
    let wall = move || UNIX_EPOCH + Duration::from_millis(wall.load(Relaxed));
    let hybrid = HybridClock::new(HybridConfig::default().wall_clock(wall));
    let vector = VectorClock::new(&name.to_string()).unwrap();
    let clocks = (LamportClock::new(), hybrid, vector);
    Node {
        millis,
        clocks,
        causes: 0,
    }
}

/// Returns the events, and the number of messages that a hybrid clock rejected.
fn run(seed: u64) -> (Vec<Event>, u64) {
    let rng = Rng::seeded(seed);
    let below = |end: usize| usize::try_from(rng.bits() % end as u64).unwrap();
    let skewed = |name| node(name, 1_766_707_200_000 + rng.bits() % 600);
    let mut nodes: Vec<_> = (0..NODES).map(skewed).collect();
    let (mut events, mut rejected) = (Vec::<Event>::new(), 0);
    while events.len() < EVENTS {
        let node = &mut nodes[below(NODES)];
        match below(50) {
            0 => node.millis.fetch_sub(rng.bits() % 2000, Relaxed),
            1 => node.millis.fetch_add(rng.bits() % 2000, Relaxed),
            _ => node.millis.fetch_add(rng.bits() % 2, Relaxed),
        };
        let (lamport, hybrid, vector) = &node.clocks;
        let stamps = if events.is_empty() || below(2) == 0 {
            (lamport.tick(), hybrid.tick(), vector.tick())
        } else {
            // Any earlier event may have sent a message, so messages are reordered and duplicated.
            let sent = &events[events.len() - 1 - below(events.len().min(30))];
            let Ok(stamp) = hybrid.receive(sent.stamps.1) else {
                rejected += 1;
                continue;
            };
            node.causes |= sent.causes;
            let vector = vector.receive(sent.stamps.2.clone()).unwrap();
            (lamport.receive(sent.stamps.0).unwrap(), stamp, vector)
        };
        assert!(
            stamps.1.millis() >= node.millis.load(Relaxed),
            "seed {seed}"
        );
        node.causes |= 1 << events.len();
        events.push(Event {
            stamps,
            causes: node.causes,
        });
    }
    (events, rejected)
}

/// Compares all pairs of events in each run. The thorough size is a million events.
#[test]
fn stamps_order_each_cause_before_its_effect() {
    let (mut ordered, mut concurrent, mut rejected) = (0_u64, 0_u64, 0);
    for seed in 0..size(40, 8000) {
        let (events, rejections) = run(seed);
        rejected += rejections;
        for (at, later) in events.iter().enumerate() {
            for (before, earlier) in events[..at].iter().enumerate() {
                let is_cause = later.causes & (1 << before) != 0;
                let (earlier, later) = (&earlier.stamps, &later.stamps);
                let order = earlier.2.partial_cmp(&later.2);
                assert_eq!(order, is_cause.then_some(Ordering::Less), "seed {seed}");
                assert!(
                    !is_cause || (earlier.0 < later.0 && earlier.1 < later.1),
                    "seed {seed}"
                );
                *(if is_cause {
                    &mut ordered
                } else {
                    &mut concurrent
                }) += 1;
            }
        }
    }
    println!("{ordered} ordered pairs, {concurrent} concurrent pairs, {rejected} rejected stamps");
    assert!(ordered > 10_000 && concurrent > 10_000 && rejected > 100);
}
