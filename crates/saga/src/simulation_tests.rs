//! Runs the policy and the log in the simulator, with two runners, participants and operators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mainstay::test_util::simulator::{
    Birth, Cluster, Context, Failure, Input, Machine, Options, Store, Tally, View, run, shrink,
};
use serde_json::value::RawValue;

use crate::SagaConfig;
use crate::log::memory::Table;
use crate::log::{Record, Status};
use crate::operator_tests::{Action, Operator, act};
use crate::participant_tests::Key;
use crate::policy::{Attempt, Outcome, Policy, Write};
use crate::progress::{Progress, State};

pub(crate) const LOG: usize = 0;
/// The participant of the even steps, and of the odd ones.
pub(crate) const PARTICIPANTS: [usize; 2] = [1, 2];
/// The other nodes are runners.
const OPERATORS: [usize; 2] = [5, 6];
pub(crate) const SAGAS: [&str; 2] = ["a", "b"];
pub(crate) const STEPS: [&str; 4] = ["reserve", "charge", "ship", "notify"];
const LEASE: Duration = Duration::from_millis(700);
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    None,
    /// Participants have only idempotency keys.
    NoBarrier,
    NoUnsure,
    NoRevision,
    /// An operator's command is applied even if the saga's revision has changed.
    LateFacts,
    /// A retry lets a stuck saga continue as it is stored, without the flag for unknown outcomes.
    Resume,
}

#[derive(Clone, Debug)]
pub(crate) enum Body {
    Create(Record),
    Claim,
    Save(Write),
    Run {
        saga: usize,
        step: usize,
    },
    Undo {
        saga: usize,
        step: usize,
    },
    Inspect(usize),
    Act(Action),
    /// Closes the key if the step has not run. With `undo`, also undoes it.
    Ask {
        saga: usize,
        step: usize,
        undo: bool,
    },
    Effect(bool),
    Found(Option<Record>),
    AllEnded,
    Accepted(bool),
}

/// The number of outcomes and of operator actions, by their names.
type Counts = BTreeMap<&'static str, u64>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    table: Table,
    /// The log's clock continues from this time after a crash.
    pub(crate) time: Duration,
    actions: Counts,
    pub(crate) keys: [[Key; STEPS.len()]; SAGAS.len()],
}

#[derive(Default)]
enum Activity {
    #[default]
    Idle,
    Creating(Record),
    Claiming,
    Calling(Attempt, Duration),
    Saving(Write),
}

pub(crate) struct Node {
    pub(crate) policy: Arc<Policy>,
    pub(crate) mutant: Mutant,
    pub(crate) disk: Disk,
    operator: Operator,
    /// The time of the node's start, and of the log's clock then.
    born: (Duration, Duration),
    activity: Activity,
    /// The number of the last request. Its response carries the same number.
    request: u64,
    wakes: Option<Duration>,
    /// The sagas that this runner has started. After a crash, it starts them again.
    started: usize,
}

impl Machine for Node {
    type Message = (u64, Body);
    type Record = Disk;

    fn handle(&mut self, input: Input<Self::Message>, cx: &mut Context<'_, Self>) {
        let Input::Message { from, message } = input else {
            return self.wake(cx);
        };
        let (request, body) = message;
        let response = if cx.node() == LOG {
            self.log(body, cx.now())
        } else if PARTICIPANTS.contains(&cx.node()) {
            self.participate(&body, cx.random())
        } else {
            if request == self.request {
                self.receive(body, cx);
            }
            return;
        };
        if !matches!(response, Body::AllEnded) {
            cx.write(self.disk.clone());
        }
        cx.send(from, (request, response));
    }

    fn wakes(&self) -> Option<Duration> {
        self.wakes
    }
}

impl Node {
    fn log(&mut self, request: Body, now: Duration) -> Body {
        let now = self.born.1 + now.saturating_sub(self.born.0);
        self.disk.time = now;
        let table = &mut self.disk.table;
        match request {
            Body::Create(record) => Body::Found(table.create(&record, now + LEASE).ok()),
            Body::Save(Write {
                mut record, due_in, ..
            }) => {
                if self.mutant == Mutant::NoRevision {
                    record.revision = table.get(&record.id).unwrap().revision;
                }
                Body::Accepted(table.save(&record, now + due_in))
            }
            _ if SAGAS.iter().all(|id| table.get(id).is_some_and(is_final)) => Body::AllEnded,
            Body::Inspect(saga) => Body::Found(table.get(SAGAS[saga]).cloned()),
            Body::Act(action) => {
                let mut table = std::mem::take(table);
                let name = act(self, &mut table, action);
                self.disk.table = table;
                *self.disk.actions.entry(name).or_default() += 1;
                Body::Accepted(true)
            }
            _ => Body::Found(table.claim(1, LEASE, 1, now).pop()),
        }
    }

    fn wake(&mut self, cx: &mut Context<'_, Self>) {
        if OPERATORS.contains(&cx.node()) {
            let (to, body) = self.operator.wake(cx);
            return self.send(to, body, cx);
        }
        match std::mem::take(&mut self.activity) {
            Activity::Calling(attempt, began) => {
                self.end(attempt, Outcome::Unknown("timeout".into()), began, cx);
            }
            Activity::Creating(record) => self.ask(Activity::Creating(record), cx),
            Activity::Saving(write) => self.ask(Activity::Saving(write), cx),
            Activity::Idle | Activity::Claiming => match SAGAS.get(self.started) {
                Some(id) => self.ask(Activity::Creating(first_record(id, cx.random())), cx),
                None => self.ask(Activity::Claiming, cx),
            },
        }
    }

    fn receive(&mut self, response: Body, cx: &mut Context<'_, Self>) {
        self.request += 1;
        match (std::mem::take(&mut self.activity), response) {
            (Activity::Creating(mine), Body::Found(Some(stored))) => {
                self.started += 1;
                if stored.revision == mine.revision {
                    self.begin(stored, cx);
                }
            }
            (Activity::Claiming, Body::Found(Some(record))) => self.begin(record, cx),
            (_, Body::AllEnded) => self.wakes = None,
            (Activity::Saving(write), Body::Accepted(true)) if write.is_held() => {
                self.begin(write.accepted(), cx);
            }
            (Activity::Calling(attempt, began), Body::Accepted(is_accepted)) => {
                let outcome = match (is_accepted, cx.random() % 2) {
                    (true, _) if attempt.progress.undoing.is_some() => Outcome::Undone,
                    (true, _) => Outcome::Ran(state()),
                    (false, 0) => Outcome::Declined("closed".into()),
                    (false, _) => Outcome::DeclinedForGood("closed".into()),
                };
                self.end(attempt, outcome, began, cx);
            }
            (_, response) if OPERATORS.contains(&cx.node()) => {
                if let Some((to, body)) = self.operator.receive(response, cx.random()) {
                    self.send(to, body, cx);
                }
            }
            _ => {}
        }
    }

    fn begin(&mut self, record: Record, cx: &mut Context<'_, Self>) {
        let mut attempt = match self.policy.begin(record) {
            Ok(attempt) => attempt,
            Err(stuck) => return self.ask(Activity::Saving(*stuck), cx),
        };
        attempt.progress.unsure &= self.mutant != Mutant::NoUnsure;
        // A step may decline without a request, for example because an offer has expired.
        let odds = if attempt.step == 2 { 5 } else { 20 };
        if cx.random().is_multiple_of(odds) {
            self.end(attempt, Outcome::Declined("expired".into()), cx.now(), cx);
        } else {
            self.ask(Activity::Calling(attempt, cx.now()), cx);
        }
    }

    fn end(
        &mut self,
        attempt: Attempt,
        outcome: Outcome,
        began: Duration,
        cx: &mut Context<'_, Self>,
    ) {
        let took = cx.now().saturating_sub(began);
        let is_declined = matches!(outcome, Outcome::Declined(_));
        let is_going_forward = attempt.progress.undoing.is_none();
        let mut write = self.policy.end(attempt, outcome, took, cx.random());
        // 0.4 turned the flag off when a decline made a saga stuck. Such records must stay safe.
        let record = &mut write.record;
        let is_stuck = record.status == Status::Stuck && is_declined && is_going_forward;
        if is_stuck && (record.id == "a" || self.mutant == Mutant::Resume) {
            let mut progress = Progress::read(&record.data).unwrap();
            progress.unsure = false;
            record.data = progress.write();
        }
        // The runner shuts down.
        if cx.random().is_multiple_of(20) {
            write.release();
        }
        self.ask(Activity::Saving(write), cx);
    }

    fn ask(&mut self, activity: Activity, cx: &mut Context<'_, Self>) {
        let (to, body) = match &activity {
            Activity::Idle | Activity::Claiming => (LOG, Body::Claim),
            Activity::Creating(record) => (LOG, Body::Create(record.clone())),
            Activity::Saving(write) => (LOG, Body::Save(write.clone())),
            Activity::Calling(attempt, _) => {
                let (saga, step) = (usize::from(attempt.record.id == "b"), attempt.step);
                let body = match attempt.progress.undoing {
                    None => Body::Run { saga, step },
                    Some(_) => Body::Undo { saga, step },
                };
                (PARTICIPANTS[step % 2], body)
            }
        };
        self.activity = activity;
        self.send(to, body, cx);
    }

    fn send(&mut self, to: usize, body: Body, cx: &mut Context<'_, Self>) {
        self.request += 1;
        self.wakes = Some(cx.now() + RESPONSE_TIMEOUT);
        cx.send(to, (self.request, body));
    }
}

pub(crate) fn state() -> State {
    RawValue::NULL.to_owned()
}

fn first_record(id: &str, random: u64) -> Record {
    Record {
        name: String::new(),
        id: id.to_owned(),
        version: 1,
        fingerprint: String::new(),
        revision: i64::try_from(random >> 2).unwrap(),
        status: Status::Running,
        claims: 1,
        step: String::new(),
        reason: String::new(),
        data: Progress::new(vec![STEPS[0].to_owned()], state()).write(),
        overdue: Duration::ZERO,
    }
}

fn is_final(record: &Record) -> bool {
    matches!(record.status, Status::Done | Status::Undone)
}

struct Shop {
    policy: Arc<Policy>,
    mutant: Mutant,
    counts: Counts,
}

impl Cluster for Shop {
    type Machine = Node;

    fn size(&self) -> usize {
        7
    }

    fn boot(&mut self, birth: Birth<Disk>) -> Node {
        let disk = match birth.store() {
            Store::Kept(Some(disk)) => disk.clone(),
            _ => Disk::default(),
        };
        Node {
            policy: Arc::clone(&self.policy),
            mutant: self.mutant,
            born: (birth.now(), disk.time),
            disk,
            operator: Operator::default(),
            activity: Activity::Idle,
            request: birth.life() << 32,
            wakes: (birth.node() > PARTICIPANTS[1]).then(|| birth.now()),
            started: 0,
        }
    }

    fn check(&mut self, view: &View<'_, Node>) -> Result<(), String> {
        for (saga, id) in SAGAS.iter().enumerate() {
            let record = view.record(LOG).and_then(|disk| disk.table.get(id));
            let status = record.map(|record| record.status);
            for (step, name) in STEPS.iter().enumerate() {
                let disk = view.record(PARTICIPANTS[step % 2]);
                let effects = disk.map_or(0, |disk| disk.keys[saga][step].effects);
                match (status, effects) {
                    (None | Some(Status::Undone), 0)
                    | (Some(Status::Done), 1)
                    | (Some(Status::Running | Status::Stuck), 0 | 1) => {}
                    _ => return Err(format!("{id} is {status:?}; {name} has {effects} effects")),
                }
            }
        }
        Ok(())
    }

    fn settled(&mut self, view: &View<'_, Node>) -> Result<(), String> {
        let disk = view.record(LOG).ok_or("no saga has started")?;
        self.counts.clone_from(&disk.actions);
        for id in SAGAS {
            let name = match disk.table.get(id).map(|record| record.status) {
                Some(Status::Done) => "done",
                Some(Status::Undone) => "undone",
                // A mutant must fail by its effects.
                _ if self.mutant != Mutant::None => continue,
                _ => return Err(format!("{id} has not ended")),
            };
            *self.counts.entry(name).or_default() += 1;
        }
        Ok(())
    }
}

fn shop(mutant: Mutant) -> Shop {
    let millis = Duration::from_millis;
    let config = SagaConfig::default().lease(LEASE).base_delay(millis(50));
    let policy = Policy {
        steps: STEPS.map(str::to_owned).into(),
        undoable: 2,
        config: config.give_up(millis(600)).stuck_after(millis(900)),
    };
    Shop {
        policy: Arc::new(policy),
        mutant,
        counts: Counts::new(),
    }
}

/// Runs until the first failure.
fn simulate(mutant: Mutant) -> Result<(Tally, Counts), Failure> {
    let is_thorough = std::env::var("MAINSTAY_THOROUGH").is_ok_and(|set| set == "1");
    let seeds = match std::env::var("MAINSTAY_SEED") {
        Ok(seed) if mutant == Mutant::None => seed.parse().unwrap()..u64::MAX,
        _ => 0..u64::MAX,
    };
    let (mut totals, mut counts) = (Tally::default(), Counts::new());
    for seed in seeds.take(if is_thorough { 100_000 } else { 1000 }) {
        let options = Options::drawn(seed).length(Duration::from_secs(6));
        let options = options.delay(Duration::from_millis(1), Duration::from_millis(100));
        let run = run(&options.calm(Duration::from_secs(60)), shop(mutant))?;
        totals += run.tally;
        for (name, count) in run.cluster.counts {
            *counts.entry(name).or_default() += count;
        }
    }
    Ok((totals, counts))
}

#[test]
fn ended_sagas_have_each_effect_once_or_not_at_all() {
    let (totals, counts) = simulate(Mutant::None)
        .unwrap_or_else(|failure| unreachable!("{}", shrink(failure, |_| shop(Mutant::None))));
    println!("{totals:?}; {counts:?}");
    let runs = totals.runs();
    assert!(totals.crashes() > runs && totals.messages_lost() > runs);
    assert!(counts["done"] > runs / 2 && counts["undone"] > runs / 2);
    let commands = [
        "retry",
        "confirm_happened",
        "confirm_no_effect",
        "undo",
        "settle",
    ];
    for action in commands.into_iter().chain(["late", "rejected"]) {
        assert!(counts[action] > runs / 200, "{action}");
    }
}

#[test]
fn each_mutant_loses_or_keeps_an_effect() {
    for mutant in [
        Mutant::NoBarrier,
        Mutant::NoUnsure,
        Mutant::NoRevision,
        Mutant::LateFacts,
        Mutant::Resume,
    ] {
        let failure = simulate(mutant).unwrap_err();
        let (seed, violation) = (failure.options().seed(), failure.what());
        println!("{mutant:?} fails with seed {seed}: {violation}");
        assert!(violation.ends_with("effects"), "{mutant:?}: {failure}");
    }
}
