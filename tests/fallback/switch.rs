//! The users and the calls that a switch admits.

use std::collections::BTreeSet;

use mainstay::switch::{Switch, SwitchConfig};
use mainstay::{Executed, Kind, Ratio};
use test_support::{MS, rejection};
use tokio::time::sleep;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::fixtures::{Act, Shop, Unready, get, kind, request, with};

fn percent(percent: u8) -> Ratio {
    Ratio::percent(percent).unwrap()
}

fn users(name: &'static str, config: impl Into<SwitchConfig>, of: u32) -> BTreeSet<u32> {
    let switch = Switch::new(name, config);
    let is_in = |user: &u32| switch.is_on_for(user.to_string());
    (0..of).filter(is_in).collect()
}

#[test]
fn shares_are_exact_and_two_switches_are_independent() {
    let [a, b] = ["checkout", "search"].map(|name| users(name, percent(10), 100_000));
    let both = a.intersection(&b).count();
    println!("{} and {} users, {both} in both", a.len(), b.len());
    assert!((9_700..=10_300).contains(&a.len()) && (9_700..=10_300).contains(&b.len()));
    assert!((900..=1_100).contains(&both));
}

#[test]
fn larger_share_removes_no_user() {
    let all = [0, 1, 10, 11, 50, 99, 100].map(|share| users("checkout", percent(share), 2000));
    assert!(all.windows(2).all(|two| two[0].is_subset(&two[1])));
    assert!(all.windows(2).all(|two| two[0] != two[1]));
    assert_eq!((all[0].len(), all[6].len()), (0, 2000));
}

/// The hash of this name and user is `0xf4fb_74c4_7f99_be30`, which ends in 985,200 in decimal.
#[test]
fn user_has_the_same_position_in_every_release() {
    for (share, is_in) in [(0.985_200, false), (0.985_201, true)] {
        let switch = Switch::new("10.0.0.1:8080", Ratio::new(share).unwrap());
        assert_eq!(switch.is_on_for("user-7"), is_in);
    }
}

#[test]
fn off_applies_to_all_users_of_a_share() {
    let config = SwitchConfig::from(percent(50)).on(false);
    assert_eq!(users("checkout", config, 100).len(), 0);
    assert!(!Switch::new("a", false).is_on() && Switch::new("a", true).is_on());
}

#[test]
fn call_without_a_user_is_admitted_at_random() {
    let switch = Switch::new("checkout", percent(30));
    let passed = (0..10_000).filter(|_| switch.is_on()).count();
    assert!((2_700..3_300).contains(&passed), "{passed}");
}

#[tokio::test(start_paused = true)]
async fn layer_admits_the_same_users_as_its_switch() {
    let shop = Shop::new([Act::Status(200)]);
    shop.switch.reconfigure(percent(50)).unwrap();
    let layer = shop.switch.layer();
    let layer = layer.by_user(|user: &String| Some(user.clone()));
    let plain = layer.layer(service_fn(async |_: String| Ok::<_, BoxError>(())));
    for user in (0..100).map(|user| user.to_string()) {
        let is_on = shop.switch.is_on_for(&user);
        let cause = shop.cause(with(get(), "x-user", &user)).await;
        assert_eq!(kind(cause), (!is_on).then_some(Kind::SwitchedOff));
        assert_eq!(plain.clone().oneshot(user).await.is_ok(), is_on);
    }
    assert_eq!(
        shop.service.requests(),
        users("shop", percent(50), 100).len()
    );
}

#[tokio::test(start_paused = true)]
async fn calls_in_flight_end_normally_after_a_switch_off() {
    let shop = Shop::new([Act::Slow]);
    let early = futures::future::join_all((0..100).map(|_| shop.cause(get())));
    let late = async {
        sleep(MS).await;
        shop.switch.reconfigure(false).unwrap();
        shop.cause(request("POST")).await
    };
    let (early, late) = tokio::join!(early, late);
    assert!(early.iter().all(Option::is_none));
    assert_eq!(kind(late), Some(Kind::SwitchedOff));
    assert_eq!(shop.service.requests(), 100);
}

#[tokio::test(start_paused = true)]
async fn call_that_is_off_does_not_wait_for_the_service() {
    let service = Switch::new("a", false).layer().layer(Unready::Pending);
    let off = rejection(service.oneshot(()).await);
    assert_eq!(off.executed(), Executed::No);
    assert_eq!(off.to_string(), "a: the feature is switched off");
}

#[tokio::test(start_paused = true)]
async fn empty_header_is_not_a_user() {
    let shop = Shop::new([Act::Status(200)]);
    shop.switch.reconfigure(percent(50)).unwrap();
    for _ in 0..100 {
        shop.cause(with(get(), "x-user", "")).await;
    }
    assert!((1..100).contains(&shop.service.requests()));
}
