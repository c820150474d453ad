//! Lists of endpoints: invalid ones, and those that replace another.

use std::time::Duration;

use mainstay::ConfigError;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use test_support::{MS, NS, SECOND};
use tokio::time::sleep;

use crate::fixtures::{Act, Fleet, WORKS, boxed, ejected, get, in_flight, in_turn, paced, pool};

fn built(endpoints: Vec<Endpoint<()>>, config: BalanceConfig) -> Result<(), ConfigError> {
    Balance::new("stock", endpoints, config).map(drop)
}

fn named(name: &str) -> Endpoint<()> {
    Endpoint::new(name, ())
}

#[test]
fn invalid_list_is_an_error_that_names_the_value() {
    let many = |count: u32| (0..count).map(|it| named(&it.to_string())).collect();
    for (endpoints, start) in [
        (
            vec![],
            "endpoints is empty, but must be a list of 1 to 10000",
        ),
        (many(10_001), "endpoints is too long"),
        (
            vec![named("a"), named("a")],
            "name is \"a\", but must be unique",
        ),
        (vec![named("")], "name is \"\""),
        (vec![named("a\nb")], "name is \"a\\nb\""),
        (vec![named(&"a".repeat(301))], "name is \"aaa"),
        (
            vec![named("a").tier(8)],
            "tier is 8 for \"a\", but must be at most 7",
        ),
        (
            vec![named("a").weight(1_000_001)],
            "weight is 1000001 for \"a\"",
        ),
    ] {
        let error = built(endpoints, BalanceConfig::default()).unwrap_err();
        assert!(error.to_string().starts_with(start), "{error}");
    }
    built(many(10_000), BalanceConfig::default()).unwrap();
    let edge = named(&"a".repeat(300)).tier(7).weight(1_000_000);
    built(vec![edge], BalanceConfig::default()).unwrap();
}

#[test]
fn invalid_setting_is_an_error_that_names_it() {
    let (config, hour) = (BalanceConfig::default, 3600 * SECOND);
    for (config, field) in [
        (config().eject_after(0), Some("eject_after")),
        (config().eject_after(u32::MAX), None),
        (config().max_ejection(999 * MS), Some("max_ejection")),
        (config().max_ejection(SECOND), None),
        (config().max_ejection(hour), None),
        (config().max_ejection(Duration::MAX), Some("max_ejection")),
        (config().slow_start(hour), None),
        (config().slow_start(hour + NS), Some("slow_start")),
        (config().failover_on([1, 16, 400, 599]), None),
        (config().failover_on([0]), Some("failover_on")),
        (config().failover_on([17]), Some("failover_on")),
        (config().failover_on([402, 399]), Some("failover_on")),
        (config().failover_on([600]), Some("failover_on")),
        (config().weight("a", 1_000_001), Some("weights")),
        (config().weight("a", 0), Some("weights")),
        (config().weight("b", 5), Some("weights")),
    ] {
        let error = built(vec![named("a")], config).err();
        assert_eq!(error.map(|error| error.field()), field);
    }
}

#[test]
fn invalid_url_is_an_error_without_its_secrets() {
    for url in [
        "",
        "stock",
        "stock:8080",
        "/path",
        "http://",
        "http://:80",
        "ftp://stock",
        "http://sto ck",
        "http://stock:0",
        "http://stock:65536",
        "http://stock:port",
        "http://stock/#top",
        "http://user:secret@stock",
        "http://stock/?key=secret",
    ] {
        let error = Endpoint::url(url).expect_err(url).to_string();
        assert!(
            error.starts_with("url is \"") && !error.contains("secret"),
            "{error}"
        );
    }
    for url in ["http://stock", "HTTPS://Stock:8443/v2/", "http://[::1]:80"] {
        drop(Endpoint::url(url).expect(url));
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_replacement_keeps_the_old_list() {
    let fleet = Fleet::new([WORKS; 2]);
    let pool = pool(fleet.first(1));
    pool.replace([]).unwrap_err();
    pool.replace([fleet.endpoint(1), fleet.endpoint(1)])
        .unwrap_err();
    assert_eq!(get(&boxed(pool), 0).await, Some(0));
}

#[tokio::test(start_paused = true)]
async fn known_endpoint_keeps_its_state_at_another_position() {
    let fleet = Fleet::new([Act::Refuses, WORKS, WORKS, WORKS]);
    let pool = pool(fleet.first(3));
    paced(&boxed(pool.clone()), 100, 1).await;
    let before = pool.handle().snapshot()[0].failures();
    pool.replace(fleet.first(4).into_iter().rev()).unwrap();
    assert_eq!(ejected(&pool.handle()), [3]);
    assert_eq!(pool.handle().snapshot()[3].failures(), before);

    pool.replace(fleet.first(1)).unwrap();
    assert_eq!(
        ejected(&pool.handle()),
        [0; 0],
        "a single endpoint is never ejected"
    );
}

#[tokio::test(start_paused = true)]
async fn call_to_a_removed_endpoint_runs_to_its_end() {
    let fleet = Fleet::new([Act::Takes(SECOND), WORKS]);
    let pool = pool(fleet.first(1));
    let client = boxed(pool.clone());
    let running = tokio::spawn(get(&client, 0));
    sleep(MS).await;
    pool.replace([fleet.endpoint(1)]).unwrap();
    assert_eq!(in_turn(&client, 3).await, [Some(1); 3]);
    assert_eq!(running.await.unwrap(), Some(0));
    assert_eq!(in_flight(&pool.handle()), [0]);
    assert_eq!(pool.handle().snapshot()[0].calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn list_grows_from_one_endpoint_to_many() {
    let fleet = Fleet::new([WORKS; 8]);
    let pool = pool(fleet.first(1));
    let client = boxed(pool.clone());
    in_turn(&client, 10).await;
    pool.replace(fleet.first(8)).unwrap();
    sleep(10 * SECOND).await;
    paced(&client, 800, 1).await;
    assert!(fleet.counts().iter().all(|calls| (75..135).contains(calls)));
}

#[tokio::test(start_paused = true)]
async fn weight_for_a_later_endpoint_applies_when_it_comes() {
    let fleet = Fleet::new([WORKS; 2]);
    let pool = pool(fleet.first(1));
    pool.replace(fleet.first(1)).unwrap();
    let config = BalanceConfig::default().weight("e1", 0);
    pool.handle().reconfigure(config).unwrap();
    pool.replace(fleet.first(2)).unwrap();
    let client = boxed(pool.clone());
    assert_eq!(in_turn(&client, 50).await, [Some(0); 50]);
    pool.replace([fleet.endpoint(1)]).unwrap();
    assert_eq!(get(&client, 0).await, Some(1), "no endpoint has a weight");
}
