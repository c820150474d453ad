//! Two-phase commit beside a saga, while the coordinator is away for 1, 10 and 60 seconds.
//!
//! A participant that has voted yes must keep its locks until it gets the decision. If it aborts
//! alone, another participant may have committed. The remedy is a coordinator that is replicated
//! by consensus, so that it is never away for long. A saga holds no lock, but others see it half
//! done for the same time.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use mainstay::test_util::simulator::{
    Birth, Cluster, Context, Input, Machine, Options, Store, View, run,
};
use mainstay_saga::{Ended, MemoryLog, Runner, Saga, SagaConfig};
use tokio::time::{Instant, sleep};

const COORDINATOR: usize = 0;
const PARTICIPANTS: [usize; 2] = [1, 2];
/// The coordinator sends its last message again after this time.
const RESEND: Duration = Duration::from_millis(200);
/// An impatient participant aborts alone after this time.
const ABORT_AFTER: Duration = Duration::from_secs(5);
const RUNS: u64 = 50;

#[derive(Clone, Copy, Debug)]
enum Message {
    Prepare,
    Yes,
    Commit,
    Committed,
}

/// The state of a node on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    New,
    /// A participant has voted yes, and holds its locks.
    Prepared,
    Committed,
    Aborted,
}

struct Node {
    state: State,
    /// The participants that have not responded to the coordinator's last message.
    missing: Vec<usize>,
    wakes: Option<Duration>,
    is_impatient: bool,
}

impl Node {
    fn store(&mut self, state: State, cx: &mut Context<'_, Self>) {
        self.state = state;
        cx.write(state);
    }

    fn coordinate(&mut self, input: Input<Message>, cx: &mut Context<'_, Self>) {
        match (self.state, input) {
            (state, Input::Wake) => {
                let message = match state {
                    State::New => Message::Prepare,
                    _ => Message::Commit,
                };
                self.missing.iter().for_each(|node| cx.send(*node, message));
                self.wakes = (!self.missing.is_empty()).then(|| cx.now() + RESEND);
            }
            (State::New, Input::Message { from, .. }) => {
                self.missing.retain(|node| *node != from);
                if self.missing.is_empty() {
                    // It crashes after the votes, with the decision sent to at most one.
                    self.store(State::Committed, cx);
                    if cx.random().is_multiple_of(2) {
                        cx.send(PARTICIPANTS[0], Message::Commit);
                    }
                    cx.crash();
                }
            }
            (_, Input::Message { from, message }) => {
                if matches!(message, Message::Committed) {
                    self.missing.retain(|node| *node != from);
                }
            }
        }
    }

    fn participate(&mut self, input: Input<Message>, cx: &mut Context<'_, Self>) {
        let Input::Message { message, .. } = input else {
            self.wakes = None;
            return self.store(State::Aborted, cx);
        };
        match (self.state, message) {
            (State::New, Message::Prepare) => {
                self.store(State::Prepared, cx);
                self.wakes = self.is_impatient.then(|| cx.now() + ABORT_AFTER);
            }
            (State::Prepared, Message::Commit) => {
                self.store(State::Committed, cx);
                self.wakes = None;
            }
            _ => {}
        }
        match self.state {
            State::Prepared => cx.send(COORDINATOR, Message::Yes),
            _ => cx.send(COORDINATOR, Message::Committed),
        }
    }
}

impl Machine for Node {
    type Message = Message;
    type Record = State;

    fn handle(&mut self, input: Input<Message>, cx: &mut Context<'_, Self>) {
        if cx.node() == COORDINATOR {
            self.coordinate(input, cx);
        } else {
            self.participate(input, cx);
        }
    }

    fn wakes(&self) -> Option<Duration> {
        self.wakes
    }
}

#[derive(Default)]
struct Order {
    away: Duration,
    is_impatient: bool,
    /// The first and the last time at which the second participant held its locks.
    locked: Option<(Duration, Duration)>,
    was_locked: bool,
}

impl Cluster for Order {
    type Machine = Node;

    fn size(&self) -> usize {
        3
    }

    fn boot(&mut self, birth: Birth<State>) -> Node {
        // The coordinator sends nothing until it is back from its crash.
        let (state, away) = match birth.store() {
            Store::Kept(Some(state)) => (*state, self.away),
            _ => (State::New, Duration::ZERO),
        };
        Node {
            state,
            missing: PARTICIPANTS.into(),
            wakes: (birth.node() == COORDINATOR).then(|| birth.now() + away),
            is_impatient: self.is_impatient,
        }
    }

    fn check(&mut self, view: &View<'_, Node>) -> Result<(), String> {
        let states = PARTICIPANTS.map(|node| view.record(node).copied());
        let is_locked = states[1] == Some(State::Prepared);
        if std::mem::replace(&mut self.was_locked, is_locked) || is_locked {
            self.locked.get_or_insert((view.now(), view.now())).1 = view.now();
        }
        if states.contains(&Some(State::Committed)) && states.contains(&Some(State::Aborted)) {
            return Err("one participant has committed, and one has aborted".to_owned());
        }
        Ok(())
    }
}

/// Returns the shortest time for which locks were held, and the runs that broke atomicity.
fn two_phase_commit(away: Duration, is_impatient: bool) -> (Duration, u64) {
    let (mut shortest, mut broken) = (Duration::MAX, 0);
    for seed in 0..RUNS {
        let order = Order {
            away,
            is_impatient,
            ..Order::default()
        };
        match run(&Options::calm_sea(seed).calm(away), order) {
            Ok(ended) => {
                assert!(
                    !ended.cluster.was_locked,
                    "the locks are released in the end"
                );
                let (from, until) = ended.cluster.locked.expect("it has voted");
                shortest = shortest.min(until.saturating_sub(from));
            }
            Err(_) => broken += 1,
        }
    }
    (shortest, broken)
}

/// Runs the order as a saga. Its runner crashes in the second step. Returns the time for which
/// others saw the first effect without the second.
async fn saga(away: Duration) -> Duration {
    let (log, effects) = (MemoryLog::new(), Arc::new(AtomicU32::new(0)));
    let runner = |delay: Duration| {
        let (stock, bank) = (Arc::clone(&effects), Arc::clone(&effects));
        let apply = async move |effects: Arc<AtomicU32>, effect, delay| {
            sleep(delay).await;
            effects.fetch_or(effect, SeqCst); // a transaction of its own, and no lock after it
            Ok(())
        };
        let reserve = move |_, ()| apply(Arc::clone(&stock), 1, Duration::ZERO);
        let charge = move |_, ()| apply(Arc::clone(&bank), 2, delay);
        let saga = Saga::new("order", 1).then("reserve", reserve);
        let config = SagaConfig::default().lease(Duration::from_secs(1));
        Runner::new(saga.then("charge", charge), log.clone(), config).expect("valid settings")
    };
    let (first, second) = (runner(away), runner(Duration::ZERO));
    let process = tokio::spawn(first.clone().run(pending()));
    let started = first.start("order-7", ()).await.expect("the log has room");
    let began = Instant::now();
    sleep(Duration::from_millis(10)).await;
    process.abort();
    sleep(away).await;
    assert_eq!(effects.load(SeqCst), 1, "reserved, and not charged");
    tokio::spawn(second.run(pending()));
    assert_eq!(started.outcome().await.ok(), Some(Ended::Done(())));
    began.elapsed()
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    println!("away   2PC: locks held   2PC, impatient: broken   saga: half done, without locks");
    for seconds in [1, 10, 60] {
        let away = Duration::from_secs(seconds);
        let (locked, broken) = two_phase_commit(away, false);
        assert!(locked >= away && broken == 0);
        let (_, broken) = two_phase_commit(away, true);
        assert_eq!(broken > 0, away > ABORT_AFTER);
        let half_done = saga(away).await;
        println!(
            "{seconds:>2} s   {locked:>15.1?}   {broken:>11} of {RUNS} runs   {half_done:>9.1?}"
        );
    }
}

#[test]
fn locks_are_held_while_the_coordinator_is_away() {
    main();
}
