//! The code of `crates/replication/docs/merging.md`.

use std::collections::BTreeSet;

use mainstay::Rng;
use mainstay_replication::RegisterError;
use tokio::time::{sleep, timeout};

use super::network::{Link, Network};
use crate::ms;

use super::*;

struct Node {
    counter: Counter,
    set: Set,
}

impl Node {
    async fn open(register: Register, node: usize) -> Result<Self, BoxError> {
        let counter = Counter::open(register.clone(), "views", node, 3).await?;
        let set = Set::open(register, "tags", node, 3).await?;
        Ok(Self { counter, set })
    }

    async fn start(network: &Network, node: usize) -> Self {
        sleep(ms(1)).await;
        Self::open(network.register(node), node).await.unwrap()
    }

    async fn all(network: &Network) -> [Self; 3] {
        let start = |node| Self::start(network, node);
        [start(0).await, start(1).await, start(2).await]
    }

    /// Returns true if both writes were confirmed.
    async fn update(&mut self, amount: i32, member: &str) -> bool {
        self.counter.add(amount);
        self.set.insert(member.into());
        self.publish().await
    }

    async fn publish(&self) -> bool {
        let (counter, set) = tokio::join!(self.counter.publish(), self.set.publish());
        counter.is_ok() && set.is_ok()
    }

    async fn merge(&mut self) -> Result<(), BoxError> {
        self.counter.merge().await?;
        self.set.merge().await
    }

    fn value(&self) -> (i64, BTreeSet<String>) {
        let count = self.counter.state.read().try_into().unwrap();
        (count, self.set.state.read().val.into_iter().collect())
    }
}

async fn assert_exact(network: &Network, nodes: &mut [Node], count: i64, members: &[&str]) {
    network.heal().await;
    let members: BTreeSet<_> = members.iter().map(ToString::to_string).collect();
    for node in nodes {
        node.merge().await.unwrap();
        assert_eq!(node.value(), (count, members.clone()));
    }
}

fn is_too_large(published: Result<(), BoxError>) -> bool {
    published.is_err_and(|error| matches!(error.downcast_ref(), Some(RegisterError::Invalid(_))))
}

#[test]
fn the_example_runs() {
    main().unwrap();
}

#[tokio::test(start_paused = true)]
async fn after_a_partition_every_node_is_exact() {
    let network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    assert!(nodes[0].update(1, "old").await && nodes[0].update(1, "both").await);
    assert_exact(&network, &mut nodes, 2, &["old", "both"]).await;

    network.split([0, 1, 1]);
    nodes[1].set.remove("old".into());
    nodes[1].set.remove("both".into());
    nodes[1].set.remove("left".into());
    assert!(nodes[0].update(10, "left").await && nodes[0].update(10, "both").await);
    assert!(nodes[1].update(100, "right").await && nodes[2].update(-5, "third").await);
    nodes[0].merge().await.unwrap();
    assert_eq!(nodes[0].value().0, 22);
    let members = ["both", "left", "right", "third"];
    assert_exact(&network, &mut nodes, 117, &members).await;
}

#[tokio::test(start_paused = true)]
async fn one_plain_key_loses_a_write_in_a_partition() {
    let network = Network::new(1);
    network.split([0, 1, 1]);
    for (node, value) in [(0, "first"), (1, "second")] {
        network.register(node).write("key", value).await.unwrap();
        sleep(ms(1)).await;
    }
    network.heal().await;
    let value = network.register(0).read("key").await.unwrap();
    assert_eq!(value, Some("second".into()));
}

#[tokio::test(start_paused = true)]
async fn a_removed_member_does_not_return_from_an_old_key() {
    let network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    assert!(nodes[0].update(1, "gone").await);
    nodes[1].merge().await.unwrap();
    nodes[1].set.remove("gone".into());
    assert!(nodes[1].publish().await);
    let mut nodes = Node::all(&network).await;
    assert_exact(&network, &mut nodes, 1, &[]).await;
    assert!(nodes[0].update(1, "gone").await);
    assert_exact(&network, &mut nodes, 2, &["gone"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_finds_an_update_that_one_replica_has() {
    for keeps_state in [false, true] {
        let network = Network::new(1);
        let mut nodes = Node::all(&network).await;
        assert!(nodes[2].update(1, "a").await);
        let saved = (nodes[2].counter.state.clone(), nodes[2].set.state.clone());
        network.split([0, 0, 1]);
        assert!(nodes[2].update(10, "b").await);

        network.links()[2] = [Link::Up, Link::Up, Link::Down];
        assert!(Node::open(network.register(2), 2).await.is_err());
        network.split([0; 3]);
        nodes[2] = Node::start(&network, 2).await;
        if keeps_state {
            nodes[2].counter.state.merge(saved.0);
            nodes[2].set.state.merge(saved.1);
        }
        assert!(nodes[2].update(100, "c").await);
        assert_exact(&network, &mut nodes, 111, &["a", "b", "c"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_or_cancelled_publish_counts_once() {
    for link in [Link::Down, Link::Mute, Link::Late(ms(60_000))] {
        for patience in [1, 10_000] {
            let network = Network::new(1);
            let mut nodes = Node::all(&network).await;
            network.links()[0] = [link; 3];
            let updated = timeout(ms(patience), nodes[0].update(1, "a")).await;
            assert_ne!(updated, Ok(true));
            network.split([0; 3]);
            assert!(nodes[0].publish().await && nodes[0].update(10, "b").await);
            sleep(ms(61_000)).await;
            assert_exact(&network, &mut nodes, 11, &["a", "b"]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_write_of_a_crashed_process_hides_no_update() {
    let network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    network.links()[0] = [Link::Late(ms(100)); 3];
    assert!(!nodes[0].update(5, "late").await);
    network.split([0; 3]);
    nodes[0] = Node::start(&network, 0).await;
    sleep(ms(200)).await;
    nodes[1].merge().await.unwrap();
    assert!(nodes[1].publish().await && nodes[0].update(3, "new").await);
    assert_exact(&network, &mut nodes, 8, &["late", "new"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_publish_after_the_repair_corrects_a_clock_step() {
    let network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    assert!(nodes[0].update(1, "a").await);
    let register = network.register_behind(0, ms(3_600_000));
    nodes[0] = Node::open(register, 0).await.unwrap();
    network.links()[0] = [Link::Up, Link::Down, Link::Down];
    assert!(nodes[0].update(1, "b").await && nodes[0].update(1, "c").await);
    network.links()[0] = [Link::Down, Link::Up, Link::Down];
    assert!(nodes[0].update(1, "d").await);
    assert_exact(&network, &mut nodes[1..], 3, &["a", "b", "c"]).await;
    assert!(nodes[0].publish().await);
    assert_exact(&network, &mut nodes, 4, &["a", "b", "c", "d"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_node_restores_the_updates_of_a_lost_replica() {
    let mut network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    network.split([0, 1, 1]);
    assert!(nodes[0].update(1, "a").await);
    network.replace(0);
    network.heal().await;
    for (number, node) in nodes.iter_mut().enumerate() {
        node.counter.register = network.register(number);
        node.set.register = network.register(number);
        assert!(node.publish().await);
    }
    assert_exact(&network, &mut nodes, 1, &["a"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_number_or_value_fails_the_start() {
    let register = Network::new(1).register(0);
    for (node, nodes) in [(0, 0), (3, 3)] {
        let opened = Counter::open(register.clone(), "views", node, nodes).await;
        assert!(opened.is_err());
    }
    register.write("views/0", "no counter").await.unwrap();
    assert!(Counter::open(register, "views", 0, 3).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn extreme_amounts_are_exact() {
    let network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    for amount in [0, i32::MAX, i32::MIN, i32::MIN] {
        assert!(nodes[0].update(amount, "").await);
    }
    assert_exact(&network, &mut nodes, i64::from(i32::MIN) - 1, &[""]).await;
}

#[tokio::test(start_paused = true)]
async fn a_set_that_outgrew_the_limit_recovers_by_removals() {
    let network = Network::new(1);
    let mut nodes = Node::all(&network).await;
    let member = |node: usize, number: u32| format!("{node}{number:09}");
    for (index, node) in nodes.iter_mut().enumerate().take(2) {
        (0..1200).for_each(|number| node.set.insert(member(index, number)));
        node.set.publish().await.unwrap();
    }
    let mut set = Node::start(&network, 0).await.set;
    assert!(is_too_large(set.publish().await));
    (0..1200).for_each(|number| set.remove(member(1, number)));
    set.publish().await.unwrap();
    nodes[2].merge().await.unwrap();
    assert_eq!(nodes[2].value().1.len(), 1200);
}

#[tokio::test(start_paused = true)]
async fn a_counter_lasts_for_1200_starts() {
    let mut counter = Node::start(&Network::new(1), 0).await.counter;
    for (starts, fits) in [(0..1200, true), (1200..1400, false)] {
        for start in starts {
            counter.actor = u64::MAX - start;
            counter.add(999);
            counter.add(-999);
        }
        assert_eq!(is_too_large(counter.publish().await), !fits);
    }
}

#[tokio::test(start_paused = true)]
async fn random_histories_keep_each_confirmed_update_once() {
    let only = std::env::var("MAINSTAY_SEED").map(|seed| seed.parse().unwrap());
    let is_thorough = std::env::var("MAINSTAY_THOROUGH").is_ok_and(|set| set == "1");
    let last = if is_thorough { 299 } else { 29 };
    for seed in only.map_or(0..=last, |seed| seed..=seed) {
        let ended = tokio::spawn(random_history(seed)).await;
        assert!(ended.is_ok(), "MAINSTAY_SEED={seed}");
    }
}

/// Update `n` adds 2^n and inserts `n`. A count therefore shows which updates it contains.
#[derive(Clone, Copy, Default)]
struct Updates {
    added: i64,
    removed: i64,
}

impl Updates {
    fn take(&mut self, other: &mut Self) {
        self.added |= std::mem::take(&mut other.added);
        self.removed |= std::mem::take(&mut other.removed);
    }
}

async fn random_history(seed: u64) {
    let (network, rng) = (Network::new(seed), Rng::seeded(seed));
    let draw = |below: u64| rng.bits() % below;
    let mut nodes = Node::all(&network).await;
    // An update is pending until its node publishes it. It is in doubt if the node crashes first.
    let (mut pending, mut confirmed, mut in_doubt) = <([Updates; 3], Updates, Updates)>::default();
    let mut numbers = 0..31;
    for _ in 0..100 {
        let at = usize::try_from(draw(3)).unwrap();
        let node = &mut nodes[at];
        match draw(12) {
            0 => network.split([draw(3), draw(3), draw(3)]),
            1 => {
                let links = [Link::Down, Link::Mute, Link::Late(ms(draw(100))), Link::Up];
                network.links()[at] = [(); 3].map(|()| links[usize::try_from(draw(4)).unwrap()]);
            }
            2 => _ = network.register(at).repair_once().await,
            3 => {
                // The new process may reach other replicas than the old one.
                let links = [(); 3].map(|()| if draw(3) == 0 { Link::Down } else { Link::Up });
                network.links()[at] = links;
                if let Ok(restarted) = Node::open(network.register(at), at).await {
                    *node = restarted;
                    in_doubt.take(&mut pending[at]);
                }
            }
            4 | 5 => _ = node.merge().await,
            6 => {
                if let Some(member) = node.value().1.pop_first() {
                    pending[at].removed |= 1 << member.parse::<u32>().unwrap();
                    node.set.remove(member);
                }
            }
            7 | 8 => {
                if let Some(number) = numbers.next() {
                    node.counter.add(1 << number);
                    node.set.insert(number.to_string());
                    pending[at].added |= 1 << number;
                }
            }
            _ => {
                if timeout(ms(10), node.publish()).await == Ok(true) {
                    confirmed.take(&mut pending[at]);
                }
            }
        }
        sleep(ms(1 + draw(10))).await;
    }
    sleep(ms(10_000)).await;
    network.heal().await;
    let fresh = Node::start(&network, 0).await.value();
    check(&fresh, confirmed, [in_doubt].into_iter().chain(pending));

    for (node, pending) in nodes.iter().zip(&mut pending) {
        assert!(node.publish().await);
        confirmed.take(pending);
    }
    network.heal().await;
    for node in &mut nodes {
        node.merge().await.unwrap();
        check(&node.value(), confirmed, [in_doubt]);
    }
    assert!(nodes.iter().all(|node| node.value() == nodes[0].value()));
}

/// Asserts that a value has all confirmed updates, and otherwise only optional ones.
fn check(
    (count, members): &(i64, BTreeSet<String>),
    confirmed: Updates,
    optional: impl IntoIterator<Item = Updates>,
) {
    let mut possible = confirmed;
    for mut updates in optional {
        possible.take(&mut updates);
    }
    let bit = |member: &String| 1_i64 << member.parse::<u32>().unwrap();
    let members = members.iter().map(bit).sum();
    let is_subset = |part: i64, whole: i64| part & !whole == 0;
    assert!(is_subset(confirmed.added, *count) && is_subset(*count, possible.added));
    assert!(is_subset(confirmed.added & !possible.removed, members));
    assert!(is_subset(members, possible.added & !confirmed.removed));
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_value_hides_no_other_node() {
    let config = RegisterConfig::default().read(1).write(1).eventual();
    let register = Register::in_process("shop", config).unwrap();
    let mut here = Node::open(register.clone(), 1).await.unwrap();
    let mut there = Node::open(register.clone(), 2).await.unwrap();
    register.write("views/0", b"?".to_vec()).await.unwrap();
    assert!(there.update(3, "new").await);
    sleep(ms(1)).await;
    let error = here.counter.merge().await.unwrap_err();
    assert_eq!(here.value().0, 3);
    assert!(error.to_string().starts_with("views/0: "), "{error}");
}
