//! Leases and settings in etcd, and their faults.

use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions};
use mainstay::coordination::{ElectionConfig, LeaderElection, NodeId};
use mainstay::stack::{Registry, Stack};
use mainstay::switch::Switch;
use mainstay_etcd::{EtcdConfig, EtcdLease, SettingsWatch};
use mainstay_store_tests::comeback::{self, Fault, Part, Report, SetUp, Situation, until};
use mainstay_store_tests::{Command, Engine, Route, etcd_with, program};
use tokio::time::{sleep, timeout};

pub(crate) const KEY: &str = "mainstay/settings/shop";
/// The time in which a new setting must apply.
const APPLYING: Duration = Duration::from_millis(1_400);

pub(crate) async fn run(scenario: &Situation) -> Report {
    let size = if scenario.fault == Fault::Failover {
        3
    } else {
        1
    };
    let mut members = etcd_with(size, &["--bcrypt-cost=4"]).await;
    // The operator's member. With a failover, it survives.
    let survivor = members[size - 1].server.address();
    let has_password = scenario.has_password;
    prepare(survivor, has_password).await;
    let member = &mut members[0];
    if scenario.fault == Fault::Restore {
        let backup = member.folder.path().join("backup");
        let login = has_password.then_some("--user=root:secret");
        let save = etcdctl()
            .args([format!("--endpoints={survivor}")])
            .args(login);
        save.args(["snapshot", "save"]).args([backup]).run();
    }

    let route = Route::new(member.server.address(), scenario.distance).await;
    let client = connect(route.address(), has_password).await.unwrap();
    let registry = Registry::new();
    let switch = Switch::new("offers", true);
    let stack = Stack::plain_client("offers").switch(switch.layer());
    let _stack = stack.registry(&registry).build().unwrap();
    let endpoints = [route.address().to_string()];
    let watch = SettingsWatch::start(&registry, KEY, endpoints, Some(options(has_password)));
    let _watch = watch.await.unwrap();
    let set_up = SetUp {
        parts: vec![
            Part::leases([1, 2].map(|node| election(&client, node))),
            settings(switch, survivor, has_password),
        ],
        route: &route,
        key_operations: &AtomicU64::new(0),
        places: None,
    };
    let mut admin = connect(survivor, has_password).await.unwrap();
    let listed = admin.member_list().await.unwrap();
    let peer = listed.members()[0].peer_urls()[0].clone();
    let fault = async {
        comeback::begin(scenario, &mut member.server, &route);
        sleep(scenario.length).await;
        if scenario.fault == Fault::Restore {
            restore(member, &peer).await;
        }
        route.redirect(survivor);
        comeback::end(scenario, &mut member.server, &route).await;
        until(async || put(survivor, has_password, "other", "").await.is_ok()).await;
    };
    set_up.endure(scenario, Box::pin(fault)).await
}

pub(crate) fn election(client: &Client, node: u32) -> LeaderElection {
    let config = EtcdConfig::default().node(NodeId(node));
    let lease = EtcdLease::new("job", client.clone(), config).unwrap();
    LeaderElection::new("job", lease, ElectionConfig::default()).unwrap()
}

/// An operator changes a switch, and the process applies the change.
pub(crate) fn settings(switch: Switch, etcd: SocketAddr, has_password: bool) -> Part {
    let part = Part::new("settings", move |_| {
        let switch = switch.clone();
        let turned = async move {
            let wanted = !switch.is_on();
            put(
                etcd,
                has_password,
                KEY,
                &format!("offers.switch.on = {wanted}"),
            )
            .await?;
            while switch.is_on() != wanted {
                sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        };
        async {
            timeout(APPLYING, turned)
                .await
                .map_err(|_| "it did not apply")?
        }
    });
    part.watched_every(APPLYING + Duration::from_millis(100))
}

pub(crate) async fn prepare(etcd: SocketAddr, has_password: bool) {
    until(async || put(etcd, false, KEY, "# no settings").await.is_ok()).await;
    if has_password {
        let mut admin = connect(etcd, false).await.unwrap();
        admin.user_add("root", "secret", None).await.unwrap();
        admin.role_add("root").await.unwrap();
        admin.user_grant_role("root", "root").await.unwrap();
        admin.auth_enable().await.unwrap();
    }
}

async fn restore(member: &mut Engine, peer: &str) {
    let data = member.folder.path().join("data");
    fs::remove_dir_all(&data).unwrap();
    let restore = etcdctl()
        .args(["snapshot", "restore", "--name=m0"])
        .args([format!("--initial-cluster=m0={peer}")])
        .args([format!("--initial-advertise-peer-urls={peer}")])
        .args([
            "--data-dir".into(),
            data,
            member.folder.path().join("backup"),
        ]);
    restore.run();
    member.server.restart().await;
}

fn etcdctl() -> Command {
    Command::new(program("etcdctl", &["/usr/local/bin"]))
}

/// Writes with a new connection, as `etcdctl put` does.
pub(crate) async fn put(
    etcd: SocketAddr,
    has_password: bool,
    key: &str,
    value: &str,
) -> Result<(), String> {
    let written = async {
        connect(etcd, has_password)
            .await?
            .put(key, value, None)
            .await
    };
    match timeout(APPLYING, written).await {
        Ok(Ok(_)) => Ok(()),
        failed => Err(format!("the operator could not write: {failed:?}")),
    }
}

pub(crate) async fn connect(
    etcd: SocketAddr,
    has_password: bool,
) -> Result<Client, etcd_client::Error> {
    Client::connect([etcd.to_string()], Some(options(has_password))).await
}

/// The options of the crate's page.
pub(crate) fn options(has_password: bool) -> ConnectOptions {
    let options = ConnectOptions::new()
        .with_connect_timeout(Duration::from_secs(1))
        .with_keep_alive(Duration::from_secs(2), Duration::from_secs(1));
    if has_password {
        options.with_user("root", "secret")
    } else {
        options
    }
}
