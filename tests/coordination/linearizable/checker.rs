//! Checks whether a history is linearizable: whether one order of single operations explains it.
//!
//! Uses the search of Wing and Gong ("Testing and verifying concurrent objects", 1993) with Lowe's
//! memory of visited configurations ("Testing for linearizability", 2017). An operation can be the
//! next one if every operation that ended before it began has already been placed.

use std::collections::HashSet;
use std::hash::Hash;

/// One operation, with the times of its call and of its response.
#[derive(Clone, Debug)]
pub(super) struct Operation<O, A> {
    pub(super) called: u64,
    /// `None` if the caller got no response. The operation may then have happened at any time after
    /// its call, or never.
    pub(super) answered: Option<(u64, A)>,
    pub(super) action: O,
}

/// Applies one operation to a state. Returns the new state and the response.
pub(super) type Step<S, O, A> = fn(&S, &O) -> (S, A);

/// Returns true if an order exists that explains the history. Supports at most 128 operations.
pub(super) fn is_linearizable<S, O, A>(
    history: &[Operation<O, A>],
    first: S,
    step: Step<S, O, A>,
) -> bool
where
    S: Clone + Eq + Hash,
    A: PartialEq,
{
    assert!(history.len() <= 128, "{} operations", history.len());
    let mut seen = HashSet::new();
    let mut open = vec![(0_u128, first)];
    while let Some((done, state)) = open.pop() {
        if !seen.insert((done, state.clone())) {
            continue;
        }
        let is_left = |at: &usize| done & (1 << at) == 0;
        let left: Vec<_> = (0..history.len()).filter(is_left).collect();
        if left.iter().all(|&at| history[at].answered.is_none()) {
            return true;
        }
        let ends = left.iter().filter_map(|&at| history[at].answered.as_ref());
        let first_end = ends.map(|(at, _)| *at).min().unwrap_or(u64::MAX);
        for at in left {
            let operation = &history[at];
            if operation.called > first_end {
                continue;
            }
            let (next, answer) = step(&state, &operation.action);
            if operation
                .answered
                .as_ref()
                .is_none_or(|(_, answered)| *answered == answer)
            {
                open.push((done | 1 << at, next));
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Action {
        Add,
        Read,
    }

    /// The operation, the time of its call, and the time and value of its response.
    type Call = (Action, u64, Option<(u64, u64)>);

    fn holds(history: &[Call]) -> bool {
        let counter = |state: &u64, action: &Action| match action {
            Action::Add => (state + 1, state + 1),
            Action::Read => (*state, *state),
        };
        let history: Vec<_> = history
            .iter()
            .map(|&(action, called, answered)| Operation {
                called,
                answered,
                action,
            })
            .collect();
        is_linearizable(&history, 0, counter)
    }

    #[test]
    fn sequential_history_must_not_go_back() {
        assert!(holds(&[]));
        assert!(holds(&[
            (Action::Add, 0, Some((1, 1))),
            (Action::Read, 2, Some((3, 1)))
        ]));
        assert!(!holds(&[
            (Action::Add, 0, Some((1, 1))),
            (Action::Read, 2, Some((3, 0)))
        ]));
    }

    #[test]
    fn overlapping_operations_can_have_either_order() {
        for (one, other) in [(1, 2), (2, 1)] {
            assert!(holds(&[
                (Action::Add, 0, Some((10, one))),
                (Action::Add, 5, Some((15, other)))
            ]));
        }
        assert!(!holds(&[
            (Action::Add, 0, Some((10, 2))),
            (Action::Add, 11, Some((15, 1)))
        ]));
    }

    #[test]
    fn lost_update_is_not_linearizable() {
        assert!(!holds(&[
            (Action::Add, 0, Some((10, 1))),
            (Action::Add, 0, Some((10, 1)))
        ]));
    }

    #[test]
    fn operation_without_response_may_happen_only_after_its_call() {
        let pending = (Action::Add, 5, None);
        assert!(holds(&[pending, (Action::Read, 6, Some((7, 0)))]));
        assert!(holds(&[pending, (Action::Read, 6, Some((7, 1)))]));
        assert!(holds(&[
            pending,
            (Action::Read, 6, Some((7, 0))),
            (Action::Read, 8, Some((9, 1)))
        ]));
        assert!(!holds(&[
            pending,
            (Action::Read, 6, Some((7, 1))),
            (Action::Read, 8, Some((9, 0)))
        ]));
        assert!(!holds(&[pending, (Action::Read, 1, Some((4, 1)))]));
    }

    #[test]
    fn search_finds_order_that_greedy_search_misses() {
        assert!(holds(&[
            (Action::Add, 0, Some((100, 3))),
            (Action::Add, 1, Some((50, 1))),
            (Action::Read, 2, Some((60, 1))),
            (Action::Add, 61, Some((90, 2)))
        ]));
    }
}
