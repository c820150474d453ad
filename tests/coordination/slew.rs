//! Time daemons change the rate of a clock to correct it. No rate that they use may lead to two
//! leaders.

use std::time::Duration;

use mainstay::coordination::protocol::{Acceptor, Answer, Event, Message, Proposer};
use mainstay::coordination::{
    AcceptorId, Incarnation, Members, MembersConfig, Moment, NodeId, Owner, Timing, TimingConfig,
};

/// chrony's default `maxslewrate`, 83333.333 ppm.
const SLEW: f64 = 1.0 / 12.0;
/// The number of simulated steps in one ttl.
const STEPS: u32 = 1000;

/// Converts true time to the time on a clock with this rate.
fn shown(time: Duration, rate: f64) -> Moment {
    Moment::from_origin(time.mul_f64(rate))
}

struct Node {
    proposer: Proposer,
    rate: f64,
}

impl Node {
    fn new(id: u32, timing: Timing, rate: f64) -> Self {
        let me = Owner {
            node: NodeId(id),
            incarnation: Incarnation(id.into()),
        };
        let members = Members::new(MembersConfig::new(ACCEPTORS)).unwrap();
        Self {
            proposer: Proposer::new(me, members, timing),
            rate,
        }
    }

    /// Starts an attempt, or continues the running one. Returns true if the node was elected.
    fn campaigns(&mut self, acceptors: &mut Acceptors, time: Duration) -> bool {
        let now = shown(time, self.rate);
        let step = match self.proposer.wakes() {
            None => self.proposer.start(now, 0),
            Some(_) => self.proposer.tick(now, 0),
        };
        let mut send = step.send;
        let mut is_elected = false;
        while let Some(message) = send.take() {
            for reply in acceptors.ask(message, time) {
                let step = self.proposer.handle(reply, now);
                send = step.send.or(send);
                is_elected |= matches!(step.event, Some(Event::Elected(_)));
            }
        }
        is_elected
    }

    fn may_act(&self, time: Duration) -> bool {
        self.proposer.grant(shown(time, self.rate)).is_some()
    }

    fn holds(&self, time: Duration) -> bool {
        let until = self.proposer.held_until();
        until.is_some_and(|until| shown(time, self.rate) < until)
    }
}

const ACCEPTORS: [AcceptorId; 3] = [AcceptorId(1), AcceptorId(2), AcceptorId(3)];

struct Acceptors {
    all: [Acceptor; 3],
    rate: f64,
}

impl Acceptors {
    fn ask(
        &mut self,
        message: Message,
        time: Duration,
    ) -> Vec<mainstay::coordination::protocol::Reply> {
        let now = shown(time, self.rate);
        let answer = |acceptor: &mut Acceptor| match acceptor.handle(message, now) {
            Answer::Silence => None,
            Answer::Reply(reply) => Some(reply),
            Answer::Write(write) => Some(write.written()),
        };
        self.all.iter_mut().filter_map(answer).collect()
    }
}

/// The result of a run in which one leader is disconnected and another node keeps requesting the
/// lease.
#[derive(Debug, Default)]
struct Seen {
    /// How long both nodes held the lease, and how long both could act.
    both_held: Duration,
    both_acted: Duration,
    /// The time from the first election to the second.
    failover: Duration,
}

fn cut_off(config: TimingConfig, leader: f64, acceptors: f64, next: f64) -> Seen {
    let timing = Timing::new(config).unwrap();
    let mut acceptors = Acceptors {
        all: ACCEPTORS.map(|id| Acceptor::embedded(id, &timing, None)),
        rate: acceptors,
    };
    let (mut leader, mut next) = (Node::new(1, timing, leader), Node::new(2, timing, next));
    let step = timing.ttl() / STEPS;
    let begin = Duration::from_secs(1);
    assert!(leader.campaigns(&mut acceptors, begin));
    let mut seen = Seen::default();
    let mut time = begin;
    let mut is_elected = false;
    while time < begin + 3 * timing.ttl() {
        if !is_elected && next.campaigns(&mut acceptors, time) {
            is_elected = true;
            seen.failover = time.saturating_sub(begin);
        }
        if leader.holds(time) && next.holds(time) {
            seen.both_held += step;
        }
        if leader.may_act(time) && next.may_act(time) {
            seen.both_acted += step;
        }
        time += step;
    }
    assert!(is_elected, "no node took over: {config:?}");
    seen
}

const RATES: [f64; 3] = [1.0 - SLEW, 1.0, 1.0 + SLEW];

#[test]
fn clocks_slewed_by_a_twelfth_never_make_two_leaders() {
    for ttl in [100, 1_000, 2_000, 10_000, 60_000].map(Duration::from_millis) {
        for margin in [Duration::ZERO, ttl / 10, ttl / 3] {
            let config = TimingConfig::default().ttl(ttl).margin(margin);
            for leader in RATES {
                for acceptors in RATES {
                    let seen = cut_off(config, leader, acceptors, 1.0);
                    let rates = format!("{config:?}, rates {leader} and {acceptors}: {seen:?}");
                    assert!(
                        seen.both_held.is_zero() && seen.both_acted.is_zero(),
                        "{rates}"
                    );
                }
            }
        }
    }
}

#[test]
fn default_times_fail_over_within_one_and_a_half_ttl() {
    let config = TimingConfig::default();
    let ttl = Timing::new(config).unwrap().ttl();
    for acceptors in RATES {
        let seen = cut_off(config, 1.0, acceptors, 1.0);
        assert!(seen.failover < ttl.mul_f64(1.5), "{acceptors}: {seen:?}");
    }
}

/// The same clocks with a drift setting that is too small. This proves that the tests above can
/// fail.
#[test]
fn drift_setting_below_the_slew_allows_two_holders() {
    let config = TimingConfig::default().drift(0.01).margin(Duration::ZERO);
    let seen = cut_off(config, 1.0 - SLEW, 1.0 + SLEW, 1.0);
    assert!(!seen.both_acted.is_zero(), "{seen:?}");
}
