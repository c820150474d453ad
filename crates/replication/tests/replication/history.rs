//! The history of one key, and our checker's result for it.

use crate::checker::{Operation, is_linearizable};

/// The time of the call, the time of the return, and the event. A write without a return may take
/// effect at any later time.
pub(crate) type Record = (u64, Option<u64>, Event);

/// The value `None` stands for a delete, or for a key without a value.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum Event {
    Wrote(Option<u64>),
    Read(Option<u64>),
}

impl Event {
    /// Returns whether the event can happen in `state`, and the next state.
    pub(crate) fn step(self, state: Option<u64>) -> (bool, Option<u64>) {
        match self {
            Self::Wrote(value) => (true, value),
            Self::Read(value) => (value == state, state),
        }
    }
}

pub(crate) fn holds(history: &[Record]) -> bool {
    let operation = |&(called, returned, action): &Record| Operation {
        called,
        answered: returned.map(|at| (at, true)),
        action,
    };
    let history: Vec<_> = history.iter().map(operation).collect();
    is_linearizable(&history, None, |state, event| {
        let (is_possible, next) = event.step(*state);
        (next, is_possible)
    })
}
