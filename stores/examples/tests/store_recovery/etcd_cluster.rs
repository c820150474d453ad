//! Leases, fenced writes and settings in a cluster of etcd, while one of three members is down.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use etcd_client::{Client, Txn, TxnOp};
use mainstay::coordination::{LeaderElection, Term};
use mainstay::stack::{Registry, Stack};
use mainstay::switch::Switch;
use mainstay_etcd::{EtcdConfig, Fence, SettingsWatch};
use mainstay_store_tests::comeback::{self, Part, Report, SetUp, Situation, until, until_ok};
use mainstay_store_tests::{Engine, Route, etcd_with};
use tokio::time::sleep;

use crate::etcd::{KEY, connect, election, options, prepare, put, settings};

/// The role in the cluster of the member that stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stopped {
    Follower,
    Leader,
}

/// The member stays down, so the calls after the fault have only the other two.
pub(crate) async fn run(scenario: &Situation, stopped: Stopped) -> Report {
    let has_password = scenario.has_password;
    let mut members = etcd_with(3, &["--bcrypt-cost=4"]).await;
    prepare(members[0].server.address(), has_password).await;
    while until_ok(async || role(&members[0], has_password).await).await != stopped {
        members.rotate_left(1);
    }
    // The operator's member.
    let survivor = members[1].server.address();

    let route = Route::new(members[0].server.address(), scenario.distance).await;
    let second = route.sibling(members[1].server.address()).await;
    let third = route.sibling(members[2].server.address()).await;
    let endpoints = [&route, &second, &third].map(|route| route.address().to_string());
    let options = Some(options(has_password));
    let client = until_ok(async || Client::connect(&endpoints, options.clone()).await).await;
    let registry = Registry::new();
    let switch = Switch::new("offers", true);
    let stack = Stack::plain_client("offers").switch(switch.layer());
    let _stack = stack.registry(&registry).build().unwrap();
    let watch = SettingsWatch::start(&registry, KEY, endpoints, options);
    let _watch = watch.await.unwrap();
    let elections = [1, 2].map(|node| election(&client, node));
    let set_up = SetUp {
        parts: vec![
            Part::leases(elections.clone()),
            fenced_writes(elections, client),
            settings(switch, survivor, has_password),
        ],
        route: &route,
        key_operations: &AtomicU64::new(0),
        places: None,
    };
    let fault = async {
        comeback::begin(scenario, &mut members[0].server, &route);
        sleep(scenario.length).await;
        until(async || put(survivor, has_password, "other", "").await.is_ok()).await;
    };
    set_up.endure(scenario, Box::pin(fault)).await
}

async fn role(member: &Engine, has_password: bool) -> Result<Stopped, etcd_client::Error> {
    let mut client = connect(member.server.address(), has_password).await?;
    let status = client.status().await?;
    if status.header().unwrap().member_id() == status.leader() {
        Ok(Stopped::Leader)
    } else {
        Ok(Stopped::Follower)
    }
}

/// Each call is one write with the token of the current term.
fn fenced_writes(elections: [LeaderElection; 2], client: Client) -> Part {
    let fence = Fence::new("job", client, EtcdConfig::default()).unwrap();
    let part = Part::new("fenced writes", move |number| {
        let token = |election: &LeaderElection| election.leadership().term().map(Term::token);
        let token = elections.iter().filter_map(token).max();
        let fence = fence.clone();
        async move {
            let write = Txn::new().and_then([TxnOp::put("last", number.to_string(), None)]);
            let written = fence.txn(token.ok_or("no node leads")?, write).await;
            written.map(drop).map_err(|error| format!("{error:?}"))
        }
    });
    part.watched_every(Duration::from_millis(50))
}
