//! The rows of layers that are used beside a stack.

use mainstay::balance::{BalanceConfig, BalanceLayer, Dns, Endpoint};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::coordination::{
    FencingToken, LeaderConfig, LeaderLayer, ManualSeat, NodeId, Timing, TimingConfig, TokioClock,
};
use mainstay::hedge::HedgeConfig;
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::quota::{QuotaLayer, Rate};
use mainstay::rate::{RateConfig, RateLayer};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use mainstay::throttle::ThrottleConfig;
use mainstay::trace::{TraceConfig, TraceServerLayer};
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::reader::Reader;
use crate::server::Server;

const NAME: &str = "<b>orders</b>";

#[tokio::test(start_paused = true)]
async fn each_layer_has_a_row_that_shows_if_it_is_off() -> Result<(), BoxError> {
    let registry = Registry::new();
    let store = MemoryStore::new(MemoryStoreConfig::default())?;
    let keys = ByMessageId::new(|id: &u32| Some(id.to_be_bytes()));
    let config = IdempotencyConfig::default().executions(1);
    let once = IdempotencyLayer::new(NAME, config, keys, DoneOnly::new(), store)?.single_tenant();
    let seat = ManualSeat::new(Timing::new(TimingConfig::default())?, TokioClock::new());
    let leader = LeaderLayer::new(NAME, seat.clone(), LeaderConfig::default())?;
    let trace = TraceServerLayer::new(NAME);
    let parts = [once.handle().into(), leader.handle().into()];
    registry.add(NAME, parts.into_iter().chain([trace.handle().into()]));
    let server = Server::nested(&Health::new(&registry)).await;
    let expect = async |rows: &[&str]| {
        let page = server.read("/status").await.1;
        for row in rows {
            assert!(page.contains(row), "{row} is not in {page}");
        }
        assert!(!page.contains("<b>orders"), "{page}");
    };

    expect(&[
        "<dt>requests</dt><dd>0 running</dd>",
        "<dt>leader</dt><dd>not known</dd>",
        "<dt>trace</dt><dd>on</dd>",
    ])
    .await;

    let hangs = service_fn(async |_: u32| std::future::pending::<Result<(), BoxError>>().await);
    let call = tokio::spawn(once.layer(hangs).oneshot(1));
    seat.follow(Some(NodeId(7)));
    tokio::task::yield_now().await;
    expect(&[
        "<dt>requests</dt><dd>1 running</dd>",
        "<dt>leader</dt><dd>node 7</dd>",
    ])
    .await;
    let state = server.json("/status/state.json").await;
    let parts = &state["stacks"][0]["parts"];
    assert_eq!(
        (&parts[0]["executing"], &parts[0]["degraded"]),
        (&1.into(), &true.into())
    );
    assert_eq!(
        (&parts[1]["leads"], &parts[1]["leader"]),
        (&false.into(), &7.into())
    );
    assert_eq!(parts[0]["settings"]["retention"], "1day");

    seat.lead(FencingToken::FIRST);
    once.handle().reconfigure(config.enabled(false))?;
    leader
        .handle()
        .reconfigure(LeaderConfig::default().enabled(false))?;
    trace
        .handle()
        .reconfigure(TraceConfig::default().enabled(false))?;
    expect(&[
        "1 running; off: duplicates run again",
        "this node, term 1; off: every node runs requests",
        "<dt>trace</dt><dd>off</dd>",
    ])
    .await;
    let state = server.json("/status/state.json").await;
    for part in state["stacks"][0]["parts"].as_array().into_iter().flatten() {
        assert_eq!(part["settings"]["enabled"], false, "{part}");
        assert_eq!(part["degraded"], false, "{part}");
    }
    call.abort();
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn bulkhead_that_is_off_is_not_degraded() -> Result<(), BoxError> {
    let registry = Registry::new();
    let bulkhead = BulkheadLayer::new("mail", BulkheadConfig::from(1))?;
    registry.add("mail", [bulkhead.handle().into()]);
    let hangs = service_fn(async |(): ()| std::future::pending::<Result<(), BoxError>>().await);
    let call = tokio::spawn(bulkhead.layer(hangs).oneshot(()));
    tokio::task::yield_now().await;
    let server = Server::nested(&Health::new(&registry)).await;
    for enabled in [true, false] {
        bulkhead
            .handle()
            .reconfigure(BulkheadConfig::from(1).enabled(enabled))?;
        let state = server.json("/status/state.json").await;
        assert_eq!(state["stacks"][0]["parts"][0]["degraded"], enabled);
    }
    call.abort();
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hedge_throttle_and_quota_show_their_state() -> Result<(), BoxError> {
    let registry = Registry::new();
    let stack = Stack::plain_client("model")
        .hedge(HedgeConfig::default().min_calls(1))
        .throttle(ThrottleConfig::default())
        .quota(QuotaLayer::new("model", Rate::per_day(1))?);
    let stack = stack.registry(&registry).own_error().build()?;
    let model = service_fn(async |()| Ok::<_, BoxError>(()));
    stack.service(model).oneshot(()).await?;
    let server = Server::nested(&Health::new(&registry)).await;
    let page = server.read("/status").await.1;
    for row in [
        "<dd>after 1 ms<",
        "<dd>rejects 0 %<",
        "<dd>0 requests left, 0 waiting; next call in ",
    ] {
        assert!(page.contains(row), "{row} is not in {page}");
    }
    let state = server.json("/status/state.json").await;
    let mut parts = state["stacks"][0]["parts"].as_array().unwrap().iter();
    let quota = parts.find(|part| part["kind"] == "quota").unwrap();
    assert_eq!(quota["remaining"]["requests"], 0);
    assert_eq!(quota["degraded"], true);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn rate_limit_shows_its_units_and_is_degraded_without_any() -> Result<(), BoxError> {
    let registry = Registry::new();
    let rate = RateLayer::new("mail", Rate::per_day(2))?;
    registry.add("mail", [rate.handle().into()]);
    let mail = rate.layer(service_fn(async |()| Ok::<_, BoxError>(())));
    let server = Server::nested(&Health::new(&registry)).await;
    for left in [1, 0] {
        mail.clone().oneshot(()).await?;
        let page = server.read("/status").await.1;
        let row = format!("<dt>rate limit</dt><dd>{}, {left} left<", Rate::per_day(2));
        assert!(page.contains(&row), "{row} is not in {page}");
        let state = server.json("/status/state.json").await;
        let part = &state["stacks"][0]["parts"][0];
        assert_eq!(part["remaining"], left);
        assert_eq!(part["degraded"], left == 0);
    }
    let off = RateConfig::from(Rate::per_day(2)).enabled(false);
    rate.handle().reconfigure(off)?;
    assert!(server.read("/status").await.1.contains("; off: no limit"));
    let state = server.json("/status/state.json").await;
    assert_eq!(state["stacks"][0]["parts"][0]["degraded"], false);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn adaptive_limit_is_marked() -> Result<(), BoxError> {
    let registry = Registry::new();
    let bulkhead = BulkheadLayer::new("mail", BulkheadConfig::default())?;
    registry.add("mail", [bulkhead.handle().into()]);
    let server = Server::nested(&Health::new(&registry)).await;
    for adaptive in [false, true] {
        let config = BulkheadConfig::default().adaptive(adaptive);
        bulkhead.handle().reconfigure(config)?;
        let page = server.read("/status").await.1;
        assert_eq!(page.contains(" (adaptive)</dd>"), adaptive, "{page}");
        let state = server.json("/status/state.json").await;
        assert_eq!(state["stacks"][0]["parts"][0]["adaptive"], adaptive);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn failed_lookup_shows_no_secrets() -> Result<(), BoxError> {
    let failure = "no reply from http://consul/hunter?token=hunter";
    let dns = Dns::new("stock.test:80", |address| {
        Ok(Endpoint::url(format!("http://{address}"))?)
    });
    let dns = dns.resolver(move |_| std::future::ready(Err(std::io::Error::other(failure))));
    let balancer = BalanceLayer::http("stock", dns, BalanceConfig::default())?;
    let registry = Registry::new();
    registry.add("stock", [balancer.handle().into()]);
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let reader = Reader::new(&registry);
    for path in ["/", "/state.json"] {
        let text = reader.text(path).await;
        assert!(text.contains("no reply from http://consul/"), "{text}");
        assert!(!text.contains("hunter"), "{text}");
    }
    Ok(())
}
