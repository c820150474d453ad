//! Settings from a key, while values are wrong and while etcd and its connections fail.

#[path = "fleet/files.rs"]
mod files;
pub mod support;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, Permission};
use mainstay::stack::{FunctionStack, Registry, Stack, StackHandle};
use mainstay::switch::Switch;
use mainstay_etcd::SettingsWatch;
use mainstay_store_tests::{
    Command, Distance, Proxy, Route, Stopwatch, Weather, free_port, program, rounds,
};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use test_support::Events;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::TcpListener;
use tokio::process::{Child, ChildStdout};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep, timeout};

use support::{Member, cluster, cluster_with, connect, eventually, start};

const KEY: &str = "mainstay/settings/shop";
const OFF: &str = "offers.switch.on = false";
const ON: &str = "offers.switch.on = true";
const SECOND: Duration = Duration::from_secs(1);

/// A service with one switch, which is on in its code.
struct Shop {
    registry: Registry,
    switch: Switch,
    _stack: StackHandle,
}

impl Shop {
    fn new() -> Self {
        Self::within(Registry::new())
    }

    fn within(registry: Registry) -> Self {
        let switch = Switch::new("offers", true);
        let stack = Stack::plain_client("offers").switch(switch.layer());
        let stack = stack.registry(&registry).build().unwrap();
        Self {
            registry,
            switch,
            _stack: stack.handle().clone(),
        }
    }

    async fn watch(&self, etcd: SocketAddr) -> SettingsWatch {
        watch(&self.registry, &[etcd], None).await
    }

    /// Waits for a state of the switch, and returns the time of the wait.
    async fn until(&self, is_on: bool) -> Duration {
        let began = Stopwatch::start();
        let has_state = async || (self.switch.is_on() == is_on).then_some(());
        eventually(async || has_state().await.ok_or("the switch is unchanged")).await;
        began.elapsed()
    }
}

async fn watch(registry: &Registry, etcd: &[SocketAddr], password: Option<&str>) -> SettingsWatch {
    let options = password.map(|password| ConnectOptions::new().with_user("shop", password));
    let endpoints = etcd.iter().map(ToString::to_string);
    let watch = SettingsWatch::start(registry, KEY, endpoints, options);
    watch.await.unwrap()
}

async fn put(etcd: &Member, value: impl AsRef<[u8]>) {
    let mut client = connect([etcd.address()]).await;
    eventually(async || client.put(KEY, value.as_ref(), None).await).await;
}

/// Returns the number of rejections that were logged with `text`.
fn rejections(events: &Events, text: &str) -> usize {
    let lines = events.fields().into_iter();
    let lines = lines.filter(|line| line.contains("rejected settings") && line.contains(text));
    lines.count()
}

async fn until_rejected(events: &Events, text: &str) {
    eventually(async || match rejections(events, text) {
        0 => Err(format!("no rejection has `{text}`")),
        _ => Ok(()),
    })
    .await;
}

#[tokio::test]
#[ignore = "a process of one_put_turns_a_switch_in_three_processes"]
async fn process() {
    let shop = Shop::new();
    let address = std::env::var("ETCD").unwrap().parse().unwrap();
    let _watch = shop.watch(address).await;
    // It ends after 30 s without a change, so it does not outlive a test that was killed.
    loop {
        let is_on = shop.switch.is_on();
        println!("\nswitch: {is_on}");
        shop.until(!is_on).await;
    }
}

struct Process {
    lines: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl Process {
    fn start(etcd: SocketAddr) -> Self {
        let mut command = tokio::process::Command::new(std::env::current_exe().unwrap());
        command.args(["process", "--exact", "--ignored", "--nocapture"]);
        command.env("ETCD", etcd.to_string()).stdout(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        Self {
            lines: BufReader::new(child.stdout.take().unwrap()).lines(),
            _child: child,
        }
    }

    async fn next_state(&mut self) -> bool {
        loop {
            let line = self.lines.next_line().await.unwrap().unwrap();
            if let Some(state) = line.strip_prefix("switch: ") {
                return state.parse().unwrap();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_put_turns_a_switch_in_three_processes() {
    let (etcd, etcdctl) = (start().await, program("etcdctl", &[]));
    let proxy = Proxy::new(etcd.address()).await;
    let mut fleet = [etcd.address(), etcd.address(), proxy.address()].map(Process::start);
    for process in &mut fleet {
        assert!(process.next_state().await);
    }
    let (mut connected, mut back, mut is_on) = (Vec::new(), Vec::new(), true);
    for round in 0..rounds(3) {
        match round % 3 {
            0 => proxy.freeze(),
            1 => {
                proxy.redirect(SocketAddr::new(etcd.address().ip(), free_port()));
                proxy.cut();
            }
            _ => proxy.heal(),
        }
        let (near, far) = fleet.split_at_mut(if round % 3 == 2 { 3 } else { 2 });
        is_on = !is_on;
        let endpoints = format!("--endpoints={}", etcd.address());
        let arguments = [&*endpoints, "put", KEY, if is_on { ON } else { OFF }];
        Command::new(&etcdctl).args(arguments).run();
        let began = Stopwatch::start();
        for process in near {
            assert_eq!(process.next_state().await, is_on);
        }
        connected.push(began.elapsed());
        let [far] = far else { continue };
        // Each round ends the outage at another point between two attempts.
        let outage = Duration::from_millis(2_500 + 370 * (round as u64 % 16));
        assert!(timeout(outage, far.next_state()).await.is_err());
        proxy.redirect(etcd.address());
        proxy.heal();
        let began = Stopwatch::start();
        assert_eq!(far.next_state().await, is_on);
        back.push(began.elapsed());
    }
    for (name, mut times) in [("after the put", connected), ("after the outage", back)] {
        times.sort();
        let (median, longest) = (times[times.len() / 2], times[times.len() - 1]);
        println!("{name}: median {median:?}, longest {longest:?}");
        assert!(longest < SECOND, "{name}: {times:?}");
    }
}

#[tokio::test]
async fn long_outage_gets_few_attempts_without_a_long_gap() {
    // A balancer whose etcd is down accepts each connection, and closes it.
    let balancer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = balancer.local_addr().unwrap();
    let attempts = tokio::spawn(async move {
        let began = Instant::now();
        while began.elapsed() < 5 * SECOND {
            balancer.accept().await.unwrap();
        }
        let began = Instant::now();
        for _ in 0..6 {
            let gap = Stopwatch::start();
            balancer.accept().await.unwrap();
            assert!(gap.elapsed() < SECOND, "{:?}", gap.elapsed());
        }
        // Three attempts in 2 s.
        assert!(began.elapsed() > SECOND * 7 / 2, "{:?}", began.elapsed());
    });
    let _watch = Shop::new().watch(address).await;
    timeout(60 * SECOND, attempts).await.unwrap().unwrap();
}

/// Pings are late too, so the connection is replaced again and again.
#[tokio::test]
async fn changes_apply_while_each_reply_is_late() {
    let etcd = start().await;
    put(&etcd, ON).await;
    let route = Route::new(etcd.address(), Distance::default()).await;
    let shop = Shop::new();
    let _watch = shop.watch(route.address()).await;
    route.set(Weather::Slow(SECOND * 3 / 2));
    sleep(5 * SECOND).await;
    put(&etcd, OFF).await;
    shop.until(false).await;
}

#[tokio::test]
async fn invalid_value_is_reported_once_and_changes_nothing() {
    let etcd = start().await;
    let (recorder, events) = (DebuggingRecorder::new(), Events::capture());
    let _recorder = metrics::set_default_local_recorder(&recorder);
    // A line break at the end may come and go, unlike in a watched file.
    put(&etcd, format!("{OFF}\n")).await;
    let shop = Shop::new();
    let _watch = shop.watch(etcd.address()).await;
    assert!(!shop.switch.is_on(), "the start waits for the first value");
    let wrong: [(&[u8], _); 5] = [
        (b"\noffers.switch.onn = true", "settings/shop:2:15: "),
        (b"[offers", "settings/shop:1:8: "),
        (b"# \xF6", "not UTF-8"),
        (b"", "is empty"),
        (&vec![b'#'; 1024 * 1024 + 1], "larger than 1 MiB"),
    ];
    for (value, text) in wrong {
        put(&etcd, value).await;
        until_rejected(&events, text).await;
    }
    let mut client = connect([etcd.address()]).await;
    client.delete(KEY, None).await.unwrap();
    until_rejected(&events, "the key does not exist").await;
    sleep(SECOND * 3 / 2).await;
    assert!(!shop.switch.is_on());
    assert_eq!(rejections(&events, ""), 6);
    let metrics = recorder.snapshotter().snapshot().into_vec();
    let value = |name: &str, label: &str| {
        let mut named = metrics.iter().filter(|(key, ..)| key.key().name() == name);
        let found = named.find(|(key, ..)| key.key().labels().any(|own| own.value() == label));
        &found.unwrap().3
    };
    let gauge = value("mainstay_settings_rejected", &format!("etcd:{KEY}"));
    assert_eq!(*gauge, DebugValue::Gauge(1.0.into()));
    let count = value("mainstay_reloads_total", "rejected");
    assert_eq!(*count, DebugValue::Counter(6));
    put(&etcd, "# no settings").await;
    shop.until(true).await;
}

#[tokio::test]
async fn key_overrides_files_and_reaches_later_stacks() {
    let etcd = start().await;
    put(&etcd, OFF).await;
    let registry = Registry::new();
    let _watch = watch(&registry, &[etcd.address()], None).await;
    let shop = Shop::within(registry.clone());
    assert!(!shop.switch.is_on());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, ON).unwrap();
    registry.load(&file).unwrap();
    assert!(!shop.switch.is_on());
    registry.load_text("a later text", Ok(ON.as_bytes()));
    assert!(shop.switch.is_on());
    let applied = BTreeMap::from([("offers", BTreeMap::from([("switch", false)]))]);
    registry.apply(applied).unwrap();
    assert!(!shop.switch.is_on());
}

#[tokio::test]
async fn rejected_value_applies_when_its_stack_is_built() {
    let etcd = start().await;
    let (registry, events) = (Registry::new(), Events::capture());
    let _similar = Stack::client("offer").registry(&registry).build().unwrap();
    put(&etcd, OFF).await;
    let _watch = watch(&registry, &[etcd.address()], None).await;
    assert_eq!(rejections(&events, "there is no stack with this name"), 1);
    Shop::within(registry).until(false).await;
}

#[tokio::test]
async fn error_names_the_key_if_a_later_stack_rejects_its_value() {
    let etcd = start().await;
    let (registry, events) = (Registry::new(), Events::capture());
    put(&etcd, "mail.timeout = '5s'").await;
    let _watch = watch(&registry, &[etcd.address()], None).await;
    registry.load_text("later", Ok(b"mail.retry = 2"));
    let mail = Stack::client("mail").deadline(SECOND).registry(&registry);
    let _mail = mail.build().unwrap();
    let name = format!("name=etcd:{KEY}");
    assert_eq!(rejections(&events, &name), 1);
}

#[tokio::test]
async fn process_starts_without_etcd_and_catches_up() {
    let mut etcd = start().await;
    put(&etcd, OFF).await;
    // The server writes its log in the background.
    sleep(SECOND / 2).await;
    etcd.server.kill();
    let shop = Shop::new();
    let events = Events::capture();
    let began = Stopwatch::start();
    let _watch = shop.watch(etcd.address()).await;
    assert!(began.elapsed() < 3 * SECOND && shop.switch.is_on());
    etcd.server.restart().await;
    shop.until(false).await;
    assert_eq!(rejections(&events, ""), 1);
}

#[tokio::test]
async fn silent_connection_is_replaced_after_a_compaction() {
    let etcd = start().await;
    put(&etcd, ON).await;
    let (shop, proxy) = (Shop::new(), Proxy::new(etcd.address()).await);
    let _watch = shop.watch(proxy.address()).await;
    proxy.silence();
    put(&etcd, OFF).await;
    let mut client = connect([etcd.address()]).await;
    let last = client.put("other", "", None).await.unwrap();
    let last = last.header().unwrap().revision();
    client.compact(last, None).await.unwrap();
    let delay = shop.until(false).await;
    assert!(delay < 4 * SECOND, "{delay:?}");

    // The watch is back too: reads alone would need a second for each change.
    sleep(2 * SECOND).await;
    let began = Stopwatch::start();
    for (value, is_on) in [(ON, true), (OFF, false)].repeat(3) {
        put(&etcd, value).await;
        shop.until(is_on).await;
    }
    assert!(began.elapsed() < 4 * SECOND, "{:?}", began.elapsed());
}

/// As after a restore from a backup.
#[tokio::test]
async fn value_with_a_lower_revision_applies() {
    let (old, new) = (start().await, start().await);
    for _ in 0..20 {
        put(&old, ON).await;
    }
    put(&new, OFF).await;
    let (shop, proxy) = (Shop::new(), Proxy::new(old.address()).await);
    let _watch = shop.watch(proxy.address()).await;
    proxy.redirect(new.address());
    proxy.cut();
    shop.until(false).await;
    put(&new, ON).await;
    shop.until(true).await;
}

#[tokio::test]
async fn lagging_member_without_a_leader_restores_no_old_value() {
    let members = cluster(3).await;
    let (shop, events) = (Shop::new(), Events::capture());
    let addresses: Vec<_> = members.iter().map(Member::address).collect();
    put(&members[0], ON).await;
    let _watch = watch(&shop.registry, &addresses, None).await;
    members[0].server.pause();
    // Longer than an election, so that the put is not sent to the paused member.
    sleep(3 * SECOND).await;
    put(&members[1], OFF).await;
    shop.until(false).await;
    members[1].server.pause();
    members[2].server.pause();
    members[0].server.resume();
    let earlier = rejections(&events, "");
    eventually(async || {
        assert!(!shop.switch.is_on());
        let is_reported = rejections(&events, "") > earlier;
        is_reported.then_some(()).ok_or("no outage is reported")
    })
    .await;
    members[1].server.resume();
    members[2].server.resume();
    put(&members[1], ON).await;
    shop.until(true).await;
}

/// Turns authentication on. Returns a client of root.
async fn add_users(etcd: &Member) -> Client {
    let mut root = connect([etcd.address()]).await;
    for user in ["shop", "root"] {
        root.role_add(user).await.unwrap();
        root.user_add(user, "secret", None).await.unwrap();
        root.user_grant_role(user, user).await.unwrap();
    }
    let read = Permission::read(KEY);
    root.role_grant_permission("shop", read).await.unwrap();
    root.auth_enable().await.unwrap();
    let user = ("root".to_owned(), "secret".to_owned());
    root.update_user(Some(user)).await.unwrap();
    root
}

#[tokio::test]
async fn user_starts_without_etcd_and_outlives_its_token() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("key");
    std::fs::write(&key, "a key for this test only").unwrap();
    let key = key.display();
    let tokens = format!("--auth-token=jwt,sign-method=HS256,priv-key={key},ttl=3s");
    let members = cluster_with(1, &[&tokens, "--bcrypt-cost=4"]).await;
    let (etcd, events) = (&members[0], Events::capture());
    put(etcd, OFF).await;
    let mut root = Box::pin(add_users(etcd)).await;
    let wrong = watch(&Registry::new(), &[etcd.address()], Some("wrong")).await;
    assert_eq!(rejections(&events, "authentication failed"), 1);
    drop(wrong);

    etcd.server.pause();
    let shop = Shop::new();
    let _watch = watch(&shop.registry, &[etcd.address()], Some("secret")).await;
    etcd.server.resume();
    shop.until(false).await;
    sleep(5 * SECOND).await;
    root.refresh_token().await.unwrap();
    root.put(KEY, ON, None).await.unwrap();
    shop.until(true).await;
    assert_eq!(rejections(&events, ""), 2);
}

#[tokio::test]
async fn dropped_watch_leaves_its_settings_and_no_task() {
    let etcd = start().await;
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    put(&etcd, OFF).await;
    let shop = Shop::new();
    drop(shop.watch(etcd.address()).await);
    put(&etcd, ON).await;
    sleep(SECOND * 3 / 2).await;
    assert!(!shop.switch.is_on());
    assert_eq!(tasks(), 0);
}

#[tokio::test]
async fn invalid_key_or_endpoint_is_an_error() {
    for (key, endpoints, field) in [
        ("", &["not an address"][..], "key"),
        (KEY, &[], "endpoints"),
        (KEY, &["not an address"], "endpoints"),
    ] {
        let (registry, endpoints) = (Registry::new(), endpoints.iter().copied());
        let error = SettingsWatch::start(&registry, key, endpoints, None).await;
        assert_eq!(error.unwrap_err().field(), field);
    }
}

#[test]
fn watch_that_ended_with_its_runtime_warns_at_the_next_call() {
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let events = Events::capture();
    let warnings = || events.warnings_with("no longer reloaded");
    let main = runtime();
    let etcd = main.block_on(start());
    let registry = Registry::new();
    let stack = Stack::plain_client("stock").registry(&registry);
    let stack = FunctionStack::from(stack.build().unwrap());

    let _watch = runtime().block_on(watch(&registry, &[etcd.address()], None));
    assert_eq!(warnings(), [""; 0], "so far, this is a clean shutdown");
    for _ in 0..2 {
        let call = async { stack.run(async || std::io::Result::Ok(())).await };
        main.block_on(call).unwrap();
        assert_eq!(warnings().len(), 1);
    }
    assert!(warnings()[0].contains(KEY));
}
