//! The tenants of a `RunOnce`.

use std::future::pending;

use mainstay::idempotency::{CallKey, IdempotencyConfig, MemoryStore, RecordValue, RunOnce};
use mainstay::{Error, Executed, Kind};
use test_support::{Events, SECOND, rejection};
use tokio::time::{sleep, timeout};

type Once = RunOnce<MemoryStore>;

fn multi_tenant(config: IdempotencyConfig) -> Once {
    RunOnce::multi_tenant("invoices", config, MemoryStore::default()).unwrap()
}

async fn invoice(once: &Once, key: CallKey, number: u32) -> Result<u32, Error<&'static str>> {
    once.run(key, async move || Ok(number)).await
}

#[tokio::test(start_paused = true)]
async fn each_tenant_gets_its_own_value_for_an_equal_key() {
    let once = multi_tenant(IdempotencyConfig::at_most_once());
    // The last two would be equal if tenant and key were only joined.
    let keys = [("ann", "7"), ("bob", "7"), ("a", "b7"), ("ab", "7")];
    for offset in [0, 100] {
        for (number, (tenant, key)) in (0..).zip(keys) {
            let key = CallKey::new(key).tenant(tenant);
            assert_eq!(invoice(&once, key, number + offset).await.unwrap(), number);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn key_without_a_tenant_is_rejected_and_logged() {
    let events = Events::capture();
    let once = multi_tenant(IdempotencyConfig::at_least_once());
    for once in [once.clone(), once.capture(RecordValue::new())] {
        for key in [CallKey::new("7"), CallKey::new("7").tenant("")] {
            let rejection = rejection(invoice(&once, key, 1).await);
            assert_eq!(rejection.kind(), Kind::ScopeMissing);
            assert_eq!(rejection.executed(), Executed::No);
        }
    }
    assert_eq!(events.warnings_with("set `CallKey::tenant`").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn hung_functions_of_one_tenant_spare_the_others() {
    let once = multi_tenant(IdempotencyConfig::at_most_once().executions(4));
    let key = |tenant, number: u8| CallKey::new([number]).tenant(tenant);
    for number in 0..4 {
        let hung = once.run(key("ann", number), pending::<Result<u32, &str>>);
        timeout(SECOND, hung).await.unwrap_err();
    }
    sleep(300 * SECOND).await;
    let own = invoice(&once, key("ann", 4), 1).await;
    assert_eq!(rejection(own).kind(), Kind::BulkheadFull);
    assert_eq!(invoice(&once, key("bob", 4), 2).await.unwrap(), 2);
}
