//! Leases and settings work again after a fault, with a password and without a restart.

pub mod support;

use std::ffi::OsStr;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, Permission};
use mainstay::coordination::LeaseStore as _;
use mainstay::stack::{Registry, Stack};
use mainstay::switch::Switch;
use mainstay_etcd::{EtcdConfig, EtcdLease, SettingsWatch};
use mainstay_store_tests::{Command, Engine, Proxy, etcd_with, program};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};

use support::{connect, eventually};

const KEY: &str = "mainstay/settings/shop";
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Hang,
    BlackHole,
    SlowReplies,
    Crash,
    Restore,
}

/// The options of the page.
fn options(user: &str) -> ConnectOptions {
    ConnectOptions::new()
        .with_user(user, "secret")
        .with_auto_token_refresh(true)
        .with_connect_timeout(SECOND)
        .with_keep_alive(SECOND * 2, SECOND)
}

async fn root(etcd: &Engine) -> Client {
    let endpoints = [etcd.server.address().to_string()];
    eventually(async || Box::pin(Client::connect(&endpoints, Some(options("root")))).await).await
}

/// Starts a server with users, and with a log that is longer than that of a restored server.
async fn server() -> Engine {
    let etcd = etcd_with(1, &["--bcrypt-cost=4"]).await.remove(0);
    let mut client = connect([etcd.server.address()]).await;
    for _ in 0..200 {
        eventually(async || client.put(KEY, "offers.switch.on = true", None).await).await;
    }
    for user in ["billing", "root"] {
        client.role_add(user).await.unwrap();
        client.user_add(user, "secret", None).await.unwrap();
        client.user_grant_role(user, user).await.unwrap();
    }
    let prefix = Permission::read_write("mainstay/").with_prefix();
    client
        .role_grant_permission("billing", prefix)
        .await
        .unwrap();
    client.auth_enable().await.unwrap();
    etcd
}

/// Replaces the data of the server by a backup of it.
async fn restore(etcd: &mut Engine) {
    let members = root(etcd).await.member_list().await.unwrap();
    let peer = &members.members()[0].peer_urls()[0];
    let (backup, data) = (
        etcd.folder.path().join("backup"),
        etcd.folder.path().join("data"),
    );
    let etcdctl = program("etcdctl", &["/usr/local/bin"]);
    let endpoints = format!("--endpoints={}", etcd.server.address());
    Command::new(&etcdctl)
        .args([&endpoints, "--user=root:secret", "snapshot", "save"])
        .args([&backup])
        .run();
    etcd.server.kill();
    std::fs::remove_dir_all(&data).unwrap();
    // From etcd 3.6, only `etcdutl` restores.
    let newer_tool = Some(etcdctl.with_file_name("etcdutl")).filter(|path| path.is_file());
    Command::new(newer_tool.unwrap_or(etcdctl))
        .args(["snapshot", "restore", "--name=m0"])
        .args([
            backup.as_os_str(),
            OsStr::new("--data-dir"),
            data.as_os_str(),
        ])
        .args([format!("--initial-cluster=m0={peer}")])
        .args([format!("--initial-advertise-peer-urls={peer}")])
        .run();
    etcd.server.restart().await;
}

impl Fault {
    async fn hit(self, etcd: &mut Engine, proxy: &Proxy) {
        match self {
            Self::Hang => {
                etcd.server.pause();
                sleep(SECOND * 5).await;
                etcd.server.resume();
            }
            Self::BlackHole => proxy.silence(),
            Self::SlowReplies => {
                proxy.delay(SECOND * 2);
                sleep(SECOND * 5).await;
                proxy.delay(SECOND / 20);
            }
            Self::Crash => {
                etcd.server.kill();
                sleep(SECOND).await;
                etcd.server.restart().await;
            }
            Self::Restore => Box::pin(restore(etcd)).await,
        }
    }
}

async fn recovers(fault: Fault) {
    let mut etcd = Box::pin(server()).await;
    let proxy = Proxy::new(etcd.server.address()).await;
    proxy.delay(SECOND / 20);
    let endpoints = [proxy.address().to_string()];
    let (registry, switch) = (Registry::new(), Switch::new("offers", true));
    let stack = Stack::plain_client("offers").switch(switch.layer());
    let _stack = stack.registry(&registry).build().unwrap();
    let watch = SettingsWatch::start(&registry, KEY, &endpoints, Some(options("billing")));
    let _watch = watch.await.unwrap();
    let client = Box::pin(Client::connect(&endpoints, Some(options("billing"))));
    let mut lease = EtcdLease::new("a", client.await.unwrap(), EtcdConfig::default()).unwrap();
    let first = eventually(async || lease.acquire(None).await).await;

    let load = async {
        loop {
            lease.renew().await.ok();
            sleep(SECOND).await;
        }
    };
    tokio::select! {
        () = fault.hit(&mut etcd, &proxy) => {}
        () = load => {}
    }
    let ended = Instant::now();
    let setting = async {
        let mut root = root(&etcd).await;
        eventually(async || root.put(KEY, "offers.switch.on = false", None).await).await;
        while switch.is_on() {
            sleep(SECOND / 20).await;
        }
        ended.elapsed()
    };
    let term = async {
        let next = eventually(async || lease.acquire(None).await).await;
        assert!(next.token > first.token);
        ended.elapsed()
    };
    // The usual run shares its machine with other tests.
    let is_thorough = std::env::var_os("MAINSTAY_THOROUGH").is_some();
    let limit = SECOND * if is_thorough { 10 } else { 30 };
    let both = Box::pin(timeout(limit, async { tokio::join!(setting, term) })).await;
    let (setting, term) = both.unwrap_or_else(|_| panic!("no recovery from {fault:?}"));
    println!("{fault:?}: a setting after {setting:.1?}, and a term after {term:.1?}");
}

#[tokio::test]
async fn lease_and_settings_recover_from_each_fault() {
    let faults = [
        Fault::Hang,
        Fault::BlackHole,
        Fault::SlowReplies,
        Fault::Crash,
    ];
    let [first, second, third, fourth] = faults.map(|fault| Box::pin(recovers(fault)));
    tokio::join!(first, second, third, fourth);
}

#[tokio::test]
async fn lease_and_settings_log_in_after_a_restore() {
    Box::pin(recovers(Fault::Restore)).await;
}

/// As a balancer does when etcd has crashed.
#[tokio::test]
async fn server_that_closes_each_connection_gets_few_attempts() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let client = connect([address]).await;
    let mut lease = EtcdLease::new("a", client, EtcdConfig::default()).unwrap();
    let load = async {
        let registry = Registry::new();
        let _watch = SettingsWatch::start(&registry, KEY, [address.to_string()], None).await;
        loop {
            lease.acquire(None).await.unwrap_err();
        }
    };
    let mut connections = 0;
    let accept = async {
        let began = Instant::now();
        while listener.accept().await.is_ok() {
            connections += u32::from(began.elapsed() > SECOND * 6);
        }
    };
    tokio::select! {
        () = load => {}
        () = accept => {}
        () = sleep(SECOND * 12) => {}
    }
    // In six seconds, a healthy server gets about 15 requests of both.
    assert!((1..=20).contains(&connections), "{connections}");
}
