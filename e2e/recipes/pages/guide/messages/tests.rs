use std::future::ready;
use std::io;

use mainstay::idempotency::{IdempotencyConfig, MemoryStore, RunOnce};
use mainstay::{Error, Kind};
use tokio::time::sleep;

use crate::guide::PRINTED;
use crate::ms;

#[test]
fn both_deliveries_get_the_booking() {
    super::main().unwrap();
    assert_eq!(PRINTED.take(), ["booked 4200"; 2]);
}

#[tokio::test(start_paused = true)]
async fn first_delivery_can_fail_after_a_duplicate_got_in_flight() {
    let store = MemoryStore::default();
    let bookings =
        RunOnce::single_tenant("bookings", IdempotencyConfig::at_least_once(), store).unwrap();
    let book = |cents| bookings.run("message-7", move || ready(Ok::<u64, io::Error>(cents)));
    let failing = bookings.run("message-7", || async {
        sleep(ms(1000)).await;
        Err::<u64, _>(io::Error::other("the ledger is down"))
    });

    let (first, duplicate) = tokio::join!(biased; failing, book(1));
    assert!(matches!(duplicate, Err(Error::Rejected(why)) if why.kind() == Kind::InFlight));
    assert!(matches!(first, Err(Error::Inner(_))));
    assert_eq!(book(2).await.unwrap(), 2, "the failed message runs again");
    assert_eq!(book(3).await.unwrap(), 2, "the booked one does not");
}
