//! The participants of the simulation, with their barriers.

use crate::simulation_tests::{Body, Mutant, Node};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Key {
    pub(crate) effects: i32,
    /// The response to the first run.
    ran: Option<bool>,
    is_undone: bool,
}

impl Node {
    pub(crate) fn participate(&mut self, request: &Body, random: u64) -> Body {
        if let Body::Ask { saga, step, undo } = *request {
            if undo {
                self.participate(&Body::Undo { saga, step }, random);
            }
            let key = &mut self.disk.keys[saga][step];
            // The last step must succeed, so its key stays open.
            key.ran = key.ran.or((step < 3).then_some(false));
            return Body::Effect(key.effects > 0);
        }
        let (Body::Run { saga, step } | Body::Undo { saga, step }) = *request else {
            unreachable!("a participant gets only steps");
        };
        let key = &mut self.disk.keys[saga][step];
        if matches!(request, Body::Undo { .. }) {
            key.effects -= i32::from(key.ran == Some(true) && !key.is_undone);
            key.is_undone = true;
            return Body::Accepted(true);
        }
        if key.is_undone && self.mutant != Mutant::NoBarrier {
            return Body::Accepted(false);
        }
        if key.ran.is_none() {
            let is_applied = step == 3 || !random.is_multiple_of(10);
            (key.ran, key.effects) = (Some(is_applied), key.effects + i32::from(is_applied));
        }
        Body::Accepted(key.ran == Some(true))
    }
}
