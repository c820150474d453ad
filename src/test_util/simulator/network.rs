//! Decides whether and when a message arrives.

use super::options::Options;
use super::random::{Random, nanos};

/// Stores for each pair of nodes the end of the partition between them, by direction.
#[derive(Debug)]
pub(super) struct Network {
    size: usize,
    partition_ends: Vec<u64>,
}

impl Network {
    pub(super) fn new(size: usize) -> Self {
        Self {
            size,
            partition_ends: vec![0; size.saturating_mul(size)],
        }
    }

    /// Returns the arrival time of each copy of a message that is sent now.
    pub(super) fn arrivals(
        &self,
        (from, to): (usize, usize),
        now: u64,
        faults_end: Option<u64>,
        options: &Options,
        random: &Random,
    ) -> [Option<u64>; 2] {
        if from == to {
            return [Some(now), None];
        }
        if self.is_partitioned(from, to, now) {
            return [None, None];
        }
        let (min, max) = (nanos(options.delay_min), nanos(options.delay_max));
        let normal_arrival = || {
            let wait = random.below(max.saturating_sub(min).saturating_add(1));
            now.saturating_add(min).saturating_add(wait)
        };
        let Some(faults_end) = faults_end else {
            return [Some(normal_arrival()), None];
        };
        let arrival = || {
            if random.chance(options.dropped) {
                return None;
            }
            let at = normal_arrival();
            if !random.chance(options.late) {
                return Some(at);
            }
            // Like all faults, the extra delay ends at `faults_end`.
            let late = at.saturating_add(random.up_to(options.late_max));
            Some(late.min(faults_end.max(at)))
        };
        let first = arrival();
        let is_doubled = random.chance(options.doubled);
        [first, is_doubled.then(arrival).flatten()]
    }

    fn is_partitioned(&self, from: usize, to: usize, now: u64) -> bool {
        let until = self.partition_ends.get(self.link_index(from, to));
        until.is_some_and(|&until| now < until)
    }

    /// Starts a random partition.
    pub(super) fn partition(&mut self, until: u64, random: &Random) {
        let one = random.index(self.size);
        let step = random.index(self.size.saturating_sub(1)).saturating_add(1);
        let other = one.saturating_add(step).checked_rem(self.size).unwrap_or(0);
        let (out, back) = random.one_of([(true, true), (true, false), (false, true)], (true, true));
        let shape = random.one_of([0, 1, 2], 0);
        // The nodes on one side of a split, as a bit set.
        let side = random.0.bits();
        for from in 0..self.size {
            for to in 0..self.size {
                let is_out = match shape {
                    0 => (from, to) == (one, other),
                    1 => from == one,
                    _ => is_in(side, from) && !is_in(side, to),
                };
                let is_back = match shape {
                    0 => (to, from) == (one, other),
                    1 => to == one,
                    _ => is_in(side, to) && !is_in(side, from),
                };
                if (is_out && out) || (is_back && back) {
                    let link_index = self.link_index(from, to);
                    if let Some(end) = self.partition_ends.get_mut(link_index) {
                        *end = until.max(*end);
                    }
                }
            }
        }
    }

    const fn link_index(&self, from: usize, to: usize) -> usize {
        from.saturating_mul(self.size).saturating_add(to)
    }
}

fn is_in(side: u64, node: usize) -> bool {
    let bit = u32::try_from(node).unwrap_or(0);
    side.rotate_right(bit) & 1 == 1
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::Ratio;
    use crate::value::Rng;

    use super::*;

    fn blocked_links(network: &Network, size: usize) -> Vec<(usize, usize)> {
        let pairs = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
        pairs
            .filter(|&(from, to)| network.is_partitioned(from, to, 0))
            .collect()
    }

    #[test]
    fn partitions_of_each_shape_occur_and_heal() {
        let (mut one_way, mut pair, mut isolated, mut split) = (0, 0, 0, 0);
        for seed in 0..1000 {
            let random = Random(Rng::seeded(seed));
            let mut network = Network::new(4);
            network.partition(10, &random);
            let blocked = blocked_links(&network, 4);
            let is_both = blocked
                .iter()
                .all(|&(from, to)| blocked.contains(&(to, from)));
            match (blocked.len(), is_both) {
                (1, false) => one_way += 1,
                (2, true) => pair += 1,
                (6, true) => isolated += 1,
                (8, true) | (4, false) => split += 1,
                _ => {}
            }
            assert!((0..4).all(|node| (0..4).all(|to| !network.is_partitioned(node, to, 10))));
            network.partition(5, &random);
            assert!(blocked_links(&network, 4).len() >= blocked.len());
        }
        assert!(
            [one_way, pair, isolated, split]
                .iter()
                .all(|&seen| seen > 50)
        );
        Network::new(1).partition(1, &Random(Rng::seeded(0)));
    }

    #[test]
    fn message_to_own_node_always_arrives() {
        let (network, random) = (Network::new(2), Random(Rng::seeded(1)));
        let all = Options::calm_sea(0).dropped(Ratio::ONE);
        assert_eq!(
            network.arrivals((1, 1), 5, Some(9), &all, &random),
            [Some(5), None]
        );
        assert_eq!(
            network.arrivals((0, 1), 5, Some(9), &all, &random),
            [None, None]
        );
        let twice = Options::calm_sea(0).doubled(Ratio::ONE);
        let at_once = twice.delay(Duration::ZERO, Duration::ZERO);
        assert_eq!(
            network.arrivals((0, 1), 5, Some(9), &at_once, &random),
            [Some(5); 2]
        );
        assert_eq!(
            network.arrivals((0, 1), 5, None, &at_once, &random),
            [Some(5), None]
        );
    }
}
