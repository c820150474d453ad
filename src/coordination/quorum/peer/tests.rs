use std::collections::HashMap;
use std::future::pending;

use tokio::time::{Instant, sleep};
use tower::ServiceExt as _;

use super::*;
use crate::coordination::{
    ElectionConfig, EphemeralTokenStore, FencingToken, LeaderElection, Resigned, TimingConfig,
    TokioClock,
};
use crate::sync::Lock;

const SECOND: Duration = Duration::from_secs(1);
const NODES: [&str; 3] = ["http://c/lease", "http://a/lease", "http://b/lease"];

/// The acceptors by address. A node that was removed can neither receive nor send.
type Net = Arc<Lock<HashMap<String, AcceptorService>>>;

fn timing() -> Timing {
    Timing::new(TimingConfig::default()).unwrap()
}

fn join(net: &Net, nodes: [&str; 3], me: &str) -> LeaderElection {
    let (network, own_address) = (Arc::clone(net), me.to_owned());
    let send = move |address: String, request| {
        let net = network.lock();
        let acceptor = net.get(&address).filter(|_| net.contains_key(&own_address));
        let acceptor = acceptor.cloned();
        async move {
            match acceptor {
                Some(acceptor) => acceptor.oneshot(request).await,
                None => pending().await,
            }
        }
    };
    let name = Name::from("invoices");
    let tokens = EphemeralTokenStore::new("invoices");
    let nodes = Nodes::new(nodes, me).unwrap();
    let connected = nodes.connect(&name, timing(), tokens, TokioClock::new(), send);
    let (lease, acceptor) = connected.unwrap();
    net.lock().insert(me.to_owned(), acceptor);
    LeaderElection::new(name, lease, ElectionConfig::default()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn one_of_three_nodes_leads_with_lists_in_any_order() {
    let net = Net::default();
    let [c, a, b] = NODES;
    let one = join(&net, [a, b, c], a);
    let two = join(&net, [c, b, a], b);
    let three = join(&net, [b, a, c], c);
    let start = Instant::now();
    let guard = one.campaign().await.unwrap();
    // The acceptors first stay silent, because they may have granted the lease before a restart.
    assert!(start.elapsed() >= timing().quarantine());
    assert!(two.try_campaign().await.unwrap().is_none());
    sleep(60 * SECOND).await;
    assert!(guard.is_valid(), "the lease is renewed");

    // The leader is disconnected. The other two nodes are a majority.
    net.lock().remove(a);
    let disconnected_at = Instant::now();
    let second = three.campaign().await.unwrap();
    assert!(!guard.is_valid());
    assert_eq!(second.token().number(), 2);
    assert!(
        disconnected_at.elapsed() < 3 * SECOND,
        "{:?}",
        disconnected_at.elapsed()
    );
    drop(guard);
    assert_eq!(second.resign(SECOND).await, Resigned::Free);
    let last = two.campaign().await.unwrap().token();
    assert_eq!(FencingToken::from_number(3), Some(last));
}

#[tokio::test(start_paused = true)]
async fn panic_and_shutdown_pass_the_lease_on() {
    let net = Net::default();
    let [one, two, three] = NODES.map(|me| join(&net, NODES, me));
    let job = async move { one.lead::<(), _>(|_| async { panic!("on purpose") }).await };
    assert!(tokio::spawn(job).await.unwrap_err().is_panic());
    let start = Instant::now();
    let leading = two.clone();
    let leading = tokio::spawn(async move { leading.lead(|_| pending::<()>()).await });
    sleep(SECOND).await;
    assert!(three.try_campaign().await.unwrap().is_none());
    assert_eq!(two.shutdown(SECOND).await, Resigned::Free);
    assert!(leading.await.unwrap().is_err());
    assert_eq!(three.campaign().await.unwrap().token().number(), 3);
    assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn node_without_a_majority_does_not_lead() {
    let net = Net::default();
    let alone = join(&net, NODES, NODES[0]);
    let led = timeout(60 * SECOND, alone.campaign()).await;
    assert!(led.is_err());
}

#[test]
fn invalid_node_lists_are_rejected() {
    let error = |nodes: &[&str], me| Nodes::new(nodes.iter().copied(), me).unwrap_err();
    assert_eq!(error(&["a", "b", "a"], "a").field(), "nodes");
    for me in ["", "d"] {
        let text = error(&["a", "b", "c"], me).to_string();
        assert!(
            text.contains("me is") && text.contains("one of the nodes"),
            "{text}"
        );
    }
    let even = Nodes::new(["a", "b"], "a").unwrap();
    let tokens = EphemeralTokenStore::new("invoices");
    let send = |_: String, _| pending::<Result<_, BoxError>>();
    let connected = even.connect(
        &"invoices".into(),
        timing(),
        tokens,
        TokioClock::new(),
        send,
    );
    let text = connected.unwrap_err().to_string();
    assert!(text.contains("either one that fails stops"), "{text}");
}
