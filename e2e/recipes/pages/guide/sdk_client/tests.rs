use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mainstay::breaker::BreakerConfig;
use mainstay::stack::{Outage as _, Stack};
use tokio::time::{Instant, sleep, timeout};

use super::supplier::{Fault, LEDGER, READS, WRITES};
use super::{Shop, State, sdk};
use crate::guide::PRINTED;
use crate::ms;

fn shop() -> Shop {
    Shop::new(sdk::Client).unwrap()
}

fn repeated(fault: Fault, attempts: usize) -> VecDeque<Fault> {
    vec![fault; attempts].into()
}

#[tokio::test(start_paused = true)]
async fn program_reads_the_price_and_buys() {
    super::main().await.unwrap();
    assert_eq!(PRINTED.take(), ["the price is 250", "Bought"]);
}

#[tokio::test(start_paused = true)]
async fn read_survives_two_faults() {
    for fault in [Fault::Hangs, Fault::IsUnavailable] {
        READS.set(repeated(fault, 2));
        assert_eq!(shop().price(7).await.unwrap(), 250);
    }
}

#[tokio::test(start_paused = true)]
async fn read_reports_an_outage_after_three_attempts() {
    for (fault, seconds) in [(Fault::Hangs, 6), (Fault::IsUnavailable, 0)] {
        READS.set(repeated(fault, 4));
        let start = Instant::now();
        assert!(shop().price(7).await.outage().is_some());
        assert_eq!(start.elapsed().as_secs(), seconds);
        assert_eq!(READS.take().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn declined_calls_open_no_circuit() {
    let shop = shop();
    for order in 0..100 {
        let error = shop.price(8).await.unwrap_err();
        assert!(matches!(error.inner(), Some(sdk::Error::Declined)));
        assert_eq!(shop.buy(&order.to_string(), 8).await, State::Declined);
    }
}

#[tokio::test(start_paused = true)]
async fn purchase_is_pending_unless_it_has_provably_not_run() {
    let shop = shop();
    for fault in [Fault::Hangs, Fault::IsUnavailable] {
        WRITES.set(repeated(fault, 2));
        let state = shop.buy(&format!("{fault:?}"), 7).await;
        assert!(matches!(state, State::Pending { .. }));
        assert_eq!(WRITES.with_borrow(VecDeque::len), 1);
    }
    assert_eq!(shop.buy("limited", 9).await, State::Unsent);
    shop.writes.handle().breaker().unwrap().force_open();
    assert_eq!(shop.buy("rejected", 7).await, State::Unsent);
    assert_eq!(WRITES.with_borrow(VecDeque::len), 1);
}

/// The caller leaves after half a second, and repeats its request twice.
#[tokio::test(start_paused = true)]
async fn each_purchase_is_booked_once_after_any_two_faults() {
    let faults = [
        Fault::Hangs,
        Fault::IsUnavailable,
        Fault::FailsAfterTheEffect,
        Fault::Takes(ms(1000)),
        Fault::Takes(ms(10_000)),
        Fault::Takes(ms(599_900)),
    ];
    for (first, second) in faults
        .iter()
        .flat_map(|first| faults.map(|it| (*first, it)))
    {
        WRITES.set([first, second].into());
        READS.set(repeated(Fault::Takes(ms(1900)), 1000));
        let shop = Arc::new(shop());
        let settling = tokio::spawn(Arc::clone(&shop).keep_settling());
        for _ in 0..3 {
            _ = timeout(ms(500), shop.buy("order-7", 7)).await;
        }
        sleep(Duration::from_mins(40)).await;
        settling.abort();
        let state = shop.purchases.lock().unwrap()["order-7"].state;
        assert_eq!(state, State::Bought, "{first:?}, {second:?}");
        assert_eq!(LEDGER.take(), ["order-7"], "{first:?}, {second:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn loop_sends_at_most_16_purchases_a_second() {
    let shop = Arc::new(shop());
    shop.writes.handle().breaker().unwrap().force_open();
    for order in 0..1000 {
        shop.buy(&order.to_string(), 7).await;
    }
    shop.writes.handle().breaker().unwrap().reset();
    tokio::spawn(shop.keep_settling());
    sleep(ms(10_500)).await;
    assert_eq!(LEDGER.take().len(), 160);
}

/// Buys 50 times a second in an outage of 100 s. Returns the purchases that may have run.
async fn pending_purchases(shop: &Shop) -> usize {
    WRITES.set(repeated(Fault::IsUnavailable, 5000));
    let mut pending = 0;
    for order in 0..5000 {
        let state = shop.buy(&order.to_string(), 7).await;
        pending += usize::from(matches!(state, State::Pending { .. }));
        sleep(ms(20)).await;
    }
    pending
}

#[tokio::test(start_paused = true)]
async fn open_default_circuit_sends_a_few_payments_a_second() {
    let pending = pending_purchases(&shop()).await;
    assert!((200..500).contains(&pending), "{pending}");
}

#[tokio::test(start_paused = true)]
async fn textbook_circuit_sends_one_payment_in_30_seconds() {
    let stack = Stack::plain_client("supplier-writes")
        .breaker(BreakerConfig::textbook(Duration::from_secs(30)).consecutive_failures(5));
    let mut shop = shop();
    shop.writes = stack.build().unwrap().into();
    assert_eq!(pending_purchases(&shop).await, 5 + 3);
}
