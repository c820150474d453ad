//! Settings and messages with every field set, as in the released commit.

use std::fmt::Debug;
use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::breaker::{BreakerConfig, Cancelled, OnPushback, Window};
use mainstay::bulkhead::{BulkheadConfig, Order};
use mainstay::coordination::protocol::{
    Accept, Accepted, Ask, Ballot, Live, Message, Nack, Prepare, Promise, Release, Reply,
};
use mainstay::coordination::{
    AcceptorId, FencingToken, Incarnation, LeaderConfig, LeaseRequest, LeaseResponse, NodeId,
    Owner, TimingConfig,
};
use mainstay::deadline::{DeadlineClientConfig, DeadlineServerConfig, Expired};
use mainstay::http::BodyTimeoutConfig;
use mainstay::idempotency::{
    Duplicates, IdempotencyConfig, MemoryStoreConfig, OnError, OnLeaseExpired, StoreDown,
};
use mainstay::retry::{
    ConcurrencyConfig, Jitter, Nested, RetryConfig, ThrottleBudgetConfig, TokenConfig,
    WindowedConfig,
};
use mainstay::timeout::TimeoutConfig;
use mainstay::{Name, Ratio};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes each value to the samples, or compares it with them.
pub(crate) trait Visit {
    fn visit<T>(&mut self, name: &'static str, value: T)
    where
        T: Serialize + DeserializeOwned + PartialEq + Debug;
}

const MILLI: Duration = Duration::from_millis(1);

fn percent(percent: u8) -> Ratio {
    Ratio::percent(percent).unwrap()
}

/// Each field has a different value, which is not its default.
pub(crate) fn settings(to: &mut impl Visit) {
    to.visit("timeout", TimeoutConfig::default().limit(1500 * MILLI));
    retries(to);
    let breaker = BreakerConfig::default()
        .window(Window::Count { calls: 50 })
        .min_calls(2)
        .failure_ratio(percent(30))
        .slow_ratio(percent(40))
        .slow_duration(3 * MILLI)
        .consecutive_failures(NonZeroU32::new(4))
        .open_base(5 * MILLI)
        .open_max(6 * MILLI)
        .jitter(percent(7))
        .pushback(OnPushback::Ignore)
        .probes(9)
        .probe_successes(8)
        .probe_lease(10 * MILLI)
        .ramp(11 * MILLI)
        .ramp_floor(percent(12))
        .cancelled(Cancelled::FailureAfter(13 * MILLI));
    to.visit("breaker", breaker);
    let bulkhead = BulkheadConfig::default()
        .concurrency(2)
        .queue(3)
        .max_wait(4 * MILLI)
        .order(Order::LifoUnderBacklog(percent(5)))
        .retry_hint(6 * MILLI);
    to.visit("bulkhead", bulkhead);
    let client = DeadlineClientConfig::default().margin(2 * MILLI);
    to.visit("deadline_client", client.max(4 * MILLI).min(3 * MILLI));
    let server = DeadlineServerConfig::default()
        .max(2 * MILLI)
        .default_time(3 * MILLI)
        .expired(Expired::Observe)
        .refusals_max(percent(4));
    to.visit("deadline_server", server);
    let idempotency = IdempotencyConfig::default()
        .lease(2001 * MILLI)
        .ceiling(2002 * MILLI)
        .retention(2003 * MILLI)
        .store_timeout(2 * MILLI)
        .on_lapse(OnLeaseExpired::TakeOver)
        .store_down(StoreDown::Run)
        .strict_finish(true)
        .duplicates(Duplicates::Wait { max: 3 * MILLI })
        .waiters_per_key(4)
        .waiters(5)
        .executions(6);
    to.visit("idempotency", idempotency);
    let store = MemoryStoreConfig::default().records(2).bytes(3000);
    to.visit("memory_store", store.evict_oldest(true));
    let body = BodyTimeoutConfig::default().first(2 * MILLI);
    to.visit("body_timeout", body.idle(3 * MILLI).total(4 * MILLI));
    let timing = TimingConfig::default().ttl(3000 * MILLI).drift(0.25);
    to.visit("timing", timing.tick(2 * MILLI).margin(4 * MILLI));
    to.visit("leader", LeaderConfig::default().min_remaining(2 * MILLI));
}

fn retries(to: &mut impl Visit) {
    let retry = RetryConfig::default()
        .attempts(7)
        .base_delay(2 * MILLI)
        .base_overload(3 * MILLI)
        .factor(4)
        .max_delay(5 * MILLI)
        .jitter(Jitter::Decorrelated)
        .max_elapsed(6 * MILLI)
        .ready_max(7 * MILLI)
        .nested(Nested::Retry);
    to.visit("retry", retry);
    let tokens = TokenConfig::default().capacity(2).cost(3);
    to.visit("token_budget", tokens.cost_overload(4).reward(5));
    let windowed = WindowedConfig::default().ratio(percent(7)).floor(2);
    to.visit("windowed_budget", windowed.window(3 * MILLI));
    let concurrency = ConcurrencyConfig::default().ratio(percent(7));
    to.visit("concurrency_budget", concurrency.minimum(2));
    let throttle = ThrottleBudgetConfig::default().tokens_max(2);
    to.visit("throttle_budget", throttle.token_ratio(percent(7)));
}

/// Every variant of every enum. Users' own settings may contain them too.
pub(crate) fn choices(to: &mut impl Visit) {
    let jitter = [Jitter::Full, Jitter::Equal, Jitter::Decorrelated];
    to.visit("jitter", [&jitter[..], &[Jitter::None]].concat());
    to.visit("nested", vec![Nested::PassThrough, Nested::Retry]);
    let length = 1500 * MILLI;
    let windows = [
        Window::Time { length, buckets: 3 },
        Window::Count { calls: 4 },
    ];
    to.visit("window", windows.to_vec());
    let pushback = [OnPushback::Trip, OnPushback::Extend, OnPushback::Ignore];
    to.visit("pushback", pushback.to_vec());
    let after = Cancelled::FailureAfter(MILLI);
    to.visit(
        "cancelled",
        vec![Cancelled::Ignore, Cancelled::Failure, after],
    );
    let orders = vec![Order::Fifo, Order::LifoUnderBacklog(Ratio::ONE)];
    to.visit("order", orders);
    to.visit("expired", vec![Expired::Refuse, Expired::Observe]);
    let duplicates = vec![Duplicates::Refuse, Duplicates::Wait { max: MILLI }];
    to.visit("duplicates", duplicates);
    to.visit("store_down", vec![StoreDown::Refuse, StoreDown::Run]);
    to.visit(
        "on_lapse",
        vec![OnLeaseExpired::Indeterminate, OnLeaseExpired::TakeOver],
    );
    let errors = [OnError::Tombstone, OnError::Release, OnError::Unknown];
    to.visit("on_error", errors.to_vec());
    to.visit("ratio", vec![Ratio::ZERO, percent(33), Ratio::ONE]);
    to.visit("name", Name::from("payments"));
}

/// The largest numbers, and `None` where the default is a value. JSON supports both, but TOML
/// neither.
pub(crate) fn edges(to: &mut impl Visit) {
    let never = RetryConfig::default()
        .max_elapsed(Duration::MAX)
        .attempts(u32::MAX);
    to.visit("retry_without_end", never);
    // The defaults of the released commit.
    let breaker = BreakerConfig::default()
        .failure_ratio(None)
        .open_base(Duration::from_secs(5))
        .open_max(Duration::from_secs(300))
        .pushback(OnPushback::Trip)
        .probes(5)
        .probe_successes(3)
        .ramp(None)
        .consecutive_failures(None);
    to.visit("breaker_without_ratio", breaker);
    let server = DeadlineServerConfig::default().max(Duration::MAX);
    to.visit("deadline_without_end", server.default_time(Duration::MAX));
}

/// Every message between the members of a cluster.
pub(crate) fn messages(to: &mut impl Visit) {
    let owner = Owner {
        node: NodeId(2),
        incarnation: Incarnation(0x5ee),
    };
    let ballot = Ballot { counter: 7, owner };
    let (from, token) = (AcceptorId(3), FencingToken::FIRST);
    let live = Live {
        ballot,
        remaining: 1500 * MILLI,
    };
    let request = |ask| LeaseRequest {
        resource: Name::from("orders"),
        ask,
    };
    let ask = |message| request(Ask::Message(message));
    to.visit("prepare", ask(Message::Prepare(Prepare { ballot })));
    let accept = Accept {
        ballot,
        token: FencingToken::from_number(u64::MAX).unwrap(),
        ttl: 2500 * MILLI,
    };
    to.visit("accept", ask(Message::Accept(accept)));
    to.visit("release", ask(Message::Release(Release { ballot })));
    to.visit("wait", request(Ask::Wait { within: MILLI }));

    let reply = LeaseResponse::Reply;
    let mut promise = Promise {
        ballot,
        from,
        live: Some(live),
        high: Some(token),
    };
    to.visit("promise", reply(Reply::Promise(promise)));
    (promise.live, promise.high) = (None, None);
    to.visit("promise_of_a_new_member", reply(Reply::Promise(promise)));
    let accepted = Accepted { ballot, from };
    to.visit("accepted", reply(Reply::Accepted(accepted)));
    let nack = Nack {
        ballot,
        from,
        promised: Some(ballot),
        live: Some(live),
        high: Some(token),
    };
    to.visit("nack", reply(Reply::Nack(nack)));
    to.visit("silence", LeaseResponse::Silence);
    let promised = Some(ballot);
    to.visit("free", LeaseResponse::Free { promised });
    to.visit("always_free", LeaseResponse::Free { promised: None });
}
