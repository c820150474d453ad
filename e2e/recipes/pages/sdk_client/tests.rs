//! `build.rs` makes each call of the page's SDK begin with [`reach_shop`].

use std::cell::RefCell;
use std::collections::VecDeque;

use mainstay::Executed;
use tokio::time::Instant;

use super::{Shop, ShopError, sdk};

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
async fn assertions_of_the_program_hold() {
    super::main().await.unwrap();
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
    let executed = async || match shop.buy(7).await {
        Err(ShopError::Rejected(rejection)) => rejection.executed(),
        other => panic!("{other:?}"),
    };
    fail(Fault::Hangs, 2);
    assert_eq!(executed().await, Executed::Unknown);
    assert_eq!(FAULTS.with_borrow(VecDeque::len), 1);

    shop.stack.handle().breaker().unwrap().force_open();
    assert_eq!(executed().await, Executed::No);
    assert_eq!(FAULTS.with_borrow(VecDeque::len), 1);
}
