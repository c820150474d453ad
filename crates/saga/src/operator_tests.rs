//! The operators of the simulation. They assert only true facts, and send each action again later.

use mainstay::test_util::simulator::Context;

use crate::command::{Command, resume, retry};
use crate::log::memory::Table;
use crate::log::{Record, Status};
use crate::progress::Progress;
use crate::simulation_tests::{Body, LOG, Mutant, Node, PARTICIPANTS, SAGAS, STEPS, state};

/// An operator's action, and the revision that the operator saw. No command means a retry.
#[derive(Clone, Debug)]
pub(crate) struct Action {
    id: String,
    revision: i64,
    command: Option<Command>,
}

#[derive(Default)]
pub(crate) struct Operator {
    /// The saga about which a participant is being asked.
    seen: Option<Record>,
    sent: Vec<Action>,
}

impl Operator {
    pub(crate) fn wake(&mut self, cx: &mut Context<'_, Node>) -> (usize, Body) {
        self.seen = None;
        let index = usize::try_from(cx.random() % 8).unwrap();
        if let Some(old) = self.sent.get(index) {
            cx.send(LOG, (0, Body::Act(old.clone())));
        }
        (LOG, Body::Inspect(index % SAGAS.len()))
    }

    /// Returns the next request, and its receiver.
    pub(crate) fn receive(&mut self, response: Body, random: u64) -> Option<(usize, Body)> {
        let (record, command) = match (self.seen.take(), response) {
            (None, Body::Found(Some(record))) => {
                let waits = record.status == Status::Running && record.claims == 0;
                if record.status != Status::Stuck && !(waits && random.is_multiple_of(3)) {
                    return None;
                }
                match random % 5 {
                    0 | 1 => (record, None),
                    2 => (record, Some(Command::Undo)),
                    choice => return Some(self.ask(record, choice == 3)),
                }
            }
            (Some(record), Body::Effect(has_effect)) => {
                let command = true_fact(&record, has_effect, random.is_multiple_of(2));
                (record, command)
            }
            _ => return None,
        };
        let (id, revision) = (record.id, record.revision);
        let action = Action {
            id,
            revision,
            command,
        };
        self.sent.push(action.clone());
        Some((LOG, Body::Act(action)))
    }

    fn ask(&mut self, record: Record, undoes_by_hand: bool) -> (usize, Body) {
        let progress = Progress::read(&record.data).unwrap();
        let (saga, step) = (usize::from(record.id == "b"), progress.step());
        let undo = undoes_by_hand && progress.undoing.is_some();
        self.seen = Some(record);
        (PARTICIPANTS[step % 2], Body::Ask { saga, step, undo })
    }
}

fn true_fact(record: &Record, has_effect: bool, settles: bool) -> Option<Command> {
    let step = Progress::read(&record.data).unwrap().step();
    let is_last = step == STEPS.len() - 1;
    match has_effect {
        true if is_last && settles => Some(Command::SettleDone(state())),
        true => Some(Command::Happened(state())),
        false if is_last => None,
        false if step == 0 && settles => Some(Command::SettleUndone("by hand".into())),
        false => Some(Command::NoEffect),
    }
}

/// Applies an action as a runner does. Returns its name, or `late`, or `rejected`.
pub(crate) fn act(node: &Node, table: &mut Table, action: Action) -> &'static str {
    let record = table.get(&action.id).unwrap().clone();
    let (name, write) = match action.command {
        None if node.mutant == Mutant::Resume => ("retry", resume(record)),
        None => ("retry", retry(record)),
        Some(_) if record.revision != action.revision && node.mutant != Mutant::LateFacts => {
            return "late";
        }
        Some(command) => (
            command.name(),
            node.policy.apply_command(record, 1, command).ok(),
        ),
    };
    match write {
        Some(write) if table.replace(&write.record, node.disk.time) => name,
        _ => "rejected",
    }
}
