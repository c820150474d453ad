//! `build.rs` makes each call of the page's SDK begin with [`reach_shop`].

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use mainstay::breaker::BreakerConfig;
use mainstay::stack::Stack;
use tokio::time::{Instant, sleep};

use super::{Purchase, Shop, ShopError, sdk};
use crate::guide::PRINTED;
use crate::ms;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Hangs,
    IsUnavailable,
}

thread_local! {
    /// The faults of the next attempts.
    static FAULTS: RefCell<VecDeque<Fault>> = RefCell::default();
}

pub(super) async fn reach_shop() -> Result<(), sdk::Error> {
    match FAULTS.with_borrow_mut(VecDeque::pop_front) {
        None => Ok(()),
        Some(Fault::Hangs) => std::future::pending().await,
        Some(Fault::IsUnavailable) => Err(sdk::Error::Unavailable),
    }
}

fn fail(fault: Fault, attempts: usize) {
    FAULTS.set(vec![fault; attempts].into());
}

#[tokio::test(start_paused = true)]
async fn program_reads_the_price_and_buys() {
    super::main().await.unwrap();
    assert_eq!(PRINTED.take(), ["the price is 250", "bought"]);
}

#[tokio::test(start_paused = true)]
async fn read_survives_two_faults() {
    for fault in [Fault::Hangs, Fault::IsUnavailable] {
        fail(fault, 2);
        assert_eq!(Shop::new(sdk::Client).unwrap().price(7).await.unwrap(), 250);
    }
}

#[tokio::test(start_paused = true)]
async fn outage_gives_the_last_price_or_an_error() {
    for (fault, seconds) in [(Fault::Hangs, 6), (Fault::IsUnavailable, 0)] {
        let shop = Shop::new(sdk::Client).unwrap();
        shop.price(7).await.unwrap();
        fail(fault, 6);
        let start = Instant::now();
        assert_eq!(shop.price(7).await.unwrap(), 250);
        assert_eq!(start.elapsed().as_secs(), seconds);
        match (fault, shop.price(8).await.unwrap_err()) {
            (Fault::Hangs, ShopError::Rejected(rejection)) => assert!(rejection.is_timeout()),
            (Fault::IsUnavailable, ShopError::Sdk(sdk::Error::Unavailable)) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_item_opens_no_circuit() {
    let shop = Shop::new(sdk::Client).unwrap();
    for _ in 0..100 {
        let error = shop.price(8).await.unwrap_err();
        assert!(matches!(error, ShopError::Sdk(sdk::Error::NotFound)));
    }
}

#[tokio::test(start_paused = true)]
async fn write_runs_once_and_shows_whether_it_may_have_run() {
    let shop = Shop::new(sdk::Client).unwrap();
    for fault in [Fault::Hangs, Fault::IsUnavailable] {
        fail(fault, 2);
        assert!(matches!(shop.buy(7).await, Purchase::Unknown(_)));
        assert_eq!(FAULTS.with_borrow(VecDeque::len), 1);
    }
    shop.stack.handle().breaker().unwrap().force_open();
    assert!(matches!(shop.buy(7).await, Purchase::NotBought(_)));
    assert_eq!(FAULTS.with_borrow(VecDeque::len), 1);
}

#[tokio::test(start_paused = true)]
async fn declined_card_is_final_and_opens_no_circuit() {
    let shop = Shop::new(sdk::Client).unwrap();
    for _ in 0..100 {
        let purchase = shop.buy(8).await;
        assert!(matches!(
            purchase,
            Purchase::NotBought(ShopError::Sdk(sdk::Error::Declined))
        ));
    }
}

/// Buys 50 times a second in an outage of 100 s. Returns the purchases that may have run.
async fn unknown_purchases(shop: &Shop) -> usize {
    fail(Fault::IsUnavailable, 5000);
    let mut unknown = 0;
    for _ in 0..5000 {
        unknown += usize::from(matches!(shop.buy(7).await, Purchase::Unknown(_)));
        sleep(ms(20)).await;
    }
    unknown
}

#[tokio::test(start_paused = true)]
async fn open_default_circuit_sends_a_few_payments_a_second() {
    let unknown = unknown_purchases(&Shop::new(sdk::Client).unwrap()).await;
    assert!((200..500).contains(&unknown), "{unknown}");
}

#[tokio::test(start_paused = true)]
async fn textbook_circuit_sends_one_payment_in_30_seconds() {
    let line = ".breaker(BreakerConfig::textbook(Duration::from_secs(30)).consecutive_failures(5))";
    assert!(include_str!("../../../../../docs/guide/3-sdk.md").contains(line));
    let stack = Stack::plain_client("shop")
        .breaker(BreakerConfig::textbook(Duration::from_secs(30)).consecutive_failures(5));
    let mut shop = Shop::new(sdk::Client).unwrap();
    shop.stack = stack.build().unwrap().into();
    assert_eq!(unknown_purchases(&shop).await, 5 + 3);
}
