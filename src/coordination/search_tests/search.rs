//! A breadth-first search through all states within the bounds, which finds the shortest schedule
//! for each violation.

use super::bounds::Bounds;
use super::branch::{Action, Branch};
use super::interner::VisitedSet;
use super::trace::{self, Trace};
use super::transitions::{Invariant, TermEvent, Transitions};
use super::world::World;

pub(super) struct Search {
    transitions: Transitions,
    found: VisitedSet<World>,
    /// For each state, the index of the state that led to it.
    parents: Vec<u32>,
    pub(super) stats: Stats,
}

/// Counts of the events in the whole search.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stats {
    pub(super) worlds: usize,
    pub(super) branches: u64,
    pub(super) depth: usize,
    pub(super) elections: u64,
    pub(super) renewals: u64,
    pub(super) crashes: u64,
    pub(super) restarts: u64,
    pub(super) releases: u64,
    /// The highest token of any term.
    pub(super) token: u64,
}

impl Search {
    pub(super) fn new(bounds: Bounds) -> Self {
        let mut transitions = Transitions::new(bounds);
        let mut found = VisitedSet::new();
        let first = World::first(&mut transitions).sorted(&mut transitions);
        found.add(first);
        Self {
            transitions,
            found,
            parents: vec![0],
            stats: Stats::default(),
        }
    }

    /// Runs the search until a violation matches `is_wanted`.
    pub(super) fn run(&mut self, is_wanted: impl Fn(Invariant) -> bool) -> Option<Trace> {
        let (mut at, mut level) = (0, 1);
        let mut next = Vec::new();
        while at < self.found.all.len() {
            if at == level {
                level = self.found.all.len();
                self.stats.depth += 1;
            }
            let world = self.found.all[at];
            world.next(&mut self.transitions, &mut next);
            for branch in &next {
                self.stats.count(branch);
                let sorted = branch.world.sorted(&mut self.transitions);
                let mut violations = branch.violations(&self.transitions);
                if let Some(invariant) = violations.find(|violation| is_wanted(*violation)) {
                    drop(violations);
                    self.stats.worlds = self.found.all.len();
                    return Some(self.trace(at, invariant));
                }
                if self.found.add(sorted) {
                    self.parents.push(u32::try_from(at).unwrap());
                }
            }
            at += 1;
        }
        self.stats.worlds = self.found.all.len();
        None
    }

    /// Returns the number of states after merging. States are merged if they differ only in the
    /// order of their acceptors, or have the same future behaviour. States in the middle of a burst
    /// are not counted.
    pub(super) fn merged_state_count(&mut self) -> usize {
        self.transitions.bounds.symmetric = true;
        let [acceptors, proposers] = self.transitions.merged();
        let mut classes = VisitedSet::new();
        for world in &self.found.all {
            if !world.has_partial_votes(&self.transitions) {
                let mut world = *world;
                for entry in &mut world.acceptors {
                    entry.acceptor = acceptors[usize::from(entry.acceptor)];
                }
                let merged = |proposer| proposers[usize::from(proposer)];
                world.proposers = world.proposers.map(merged);
                classes.add(world.sorted(&mut self.transitions));
            }
        }
        classes.all.len()
    }

    /// Repeats the steps to the violation without reordering the acceptors, so that each one keeps
    /// its name.
    fn trace(&mut self, last: usize, invariant: Invariant) -> Trace {
        let mut path = vec![last];
        while let Some(&at) = path.last().filter(|at| **at != 0) {
            path.push(self.parents[at] as usize);
        }
        path.reverse();
        let transitions = &mut self.transitions;
        let mut world = World::first(transitions);
        let mut steps = Vec::new();
        let mut next: Vec<Branch> = Vec::new();
        for index in &path[1..] {
            world.next(transitions, &mut next);
            let is_next =
                |branch: &&Branch| branch.world.sorted(transitions) == self.found.all[*index];
            let branch = next
                .iter()
                .find(is_next)
                .expect("this step was found before");
            steps.push(trace::describe(branch.action, transitions));
            world = branch.world;
        }
        world.next(transitions, &mut next);
        let ends = next.iter().find(|branch| {
            let mut violations = branch.violations(transitions);
            violations.any(|violation| violation == invariant)
        });
        let ends = ends.expect("this step was found before");
        steps.push(trace::describe(ends.action, transitions));
        Trace { invariant, steps }
    }
}

impl Stats {
    fn count(&mut self, branch: &Branch) {
        self.branches += 1;
        match branch.event {
            Some(TermEvent::Begun(token)) => {
                self.elections += 1;
                self.token = self.token.max(token.number());
            }
            Some(TermEvent::Renewed(_)) => self.renewals += 1,
            None => {}
        }
        match branch.action {
            Action::Crash(_) => self.crashes += 1,
            Action::Restart(_) => self.restarts += 1,
            Action::Resign(_) => self.releases += 1,
            _ => {}
        }
    }
}
