//! Our client against our server, through generated outages in virtual time.

mod bank;
mod case;
mod proxy;
mod shop;

use mainstay::breaker::State;
use test_support::{MS, SECOND, rounds, runtime, seeds};
use tokio::time::{sleep, timeout};

use bank::Bank;
use case::{
    Breaker, COMBINATIONS, Caller, Case, Fault, Keys, Layers, PROXY_COMBINATIONS, Protocol,
};
use shop::{Order, Shop};

/// Runs a case, and checks the rules that hold for all cases. Returns the orders.
fn check(case: &Case) -> Vec<Order> {
    runtime().block_on(async {
        let bank = Bank::new(case);
        let (client, circuit) = bank.client();
        let opened = tokio::spawn(async move {
            while circuit.state() == State::Closed {
                sleep(200 * MS).await;
            }
        });
        let limit = case.recovered_at() + 3600 * SECOND;
        let orders = timeout(limit, Shop::run(case, client)).await;
        let orders = orders.unwrap_or_else(|_| panic!("the caller is stuck: {case:?}"));

        for (number, order) in orders.iter().enumerate() {
            // Without its own key, only the caller itself may send a payment again.
            let most = if case.keys == Keys::Own {
                1
            } else {
                order.calls
            };
            let charges = bank.charges(number);
            let allowed = u32::from(order.is_paid)..=most;
            assert!(allowed.contains(&charges), "{charges}: {order:?} {case:?}");
            if order.placed_at >= case.recovered_at() {
                assert!(order.is_paid, "new work fails: {order:?} {case:?}");
            }
            // `INTERNAL` is an error of the handler, and not an outage.
            if (case.protocol, case.fault) != (Protocol::Grpc, Fault::Internal) {
                assert!(!order.seems_declined, "{order:?} {case:?}");
            }
        }
        if case.must_open() {
            assert!(opened.is_finished(), "the circuit stayed closed: {case:?}");
        }
        orders
    })
}

#[test]
fn client_charges_once_and_recovers_in_generated_outages() {
    for seed in seeds(0..rounds(3 * COMBINATIONS)) {
        check(&Case::draw(seed));
    }
}

#[test]
fn client_sees_generated_outages_behind_a_retrying_proxy() {
    for seed in seeds(0..rounds(3 * PROXY_COMBINATIONS)) {
        check(&Case::draw_with_proxy(seed));
    }
}

/// Returns an outage of one minute, for requests with idempotency keys.
fn minute_of(fault: Fault, caller: Caller, protocol: Protocol) -> Case {
    Case {
        seed: 0,
        protocol,
        caller,
        fault,
        breaker: Breaker::Default,
        keys: Keys::Own,
        layers: Layers::Default,
        has_proxy: false,
        outage: 10 * SECOND..70 * SECOND,
        gap: 100 * MS,
        latency: 20 * MS,
    }
}

#[test]
fn replayed_errors_do_not_keep_the_circuit_open() {
    for protocol in [Protocol::Http, Protocol::Grpc] {
        check(&minute_of(Fault::Internal, Caller::Worker, protocol));
    }
}

#[test]
fn grpc_batch_slows_down_while_an_outage_blocks_its_keys() {
    let orders = check(&minute_of(
        Fault::Unavailable,
        Caller::Batch,
        Protocol::Grpc,
    ));
    let lost = orders.iter().filter(|order| !order.is_paid).count();
    assert!(lost <= 60, "{lost}");
}
