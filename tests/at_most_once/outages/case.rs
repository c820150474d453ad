//! The generated cases.

use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

use mainstay::Rng;
use mainstay::breaker::BreakerConfig;
use mainstay::bulkhead::BulkheadConfig;
use test_support::{MS, SECOND};

/// Any consecutive seeds of this number have each combination of the enums below, with and without
/// idempotency keys.
pub(super) const COMBINATIONS: u64 = 160;
/// The same for the cases with a proxy.
pub(super) const PROXY_COMBINATIONS: u64 = 96;

/// The default timeout of both stacks.
const TIMEOUT: Duration = Duration::from_secs(30);
const LONG_OUTAGE: Duration = Duration::from_secs(100);
const TEXTBOOK_OPEN: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Grpc,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    /// Starts calls at a steady rate.
    Live,
    /// Sends all unpaid orders every 10 s, the oldest first.
    Worker,
    /// Has ten workers, whose calls wait in an outage.
    Batch,
    /// Like `Live`, but each call comes from a handler behind `Stack::server`.
    Handler,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// 503, or `UNAVAILABLE`.
    Unavailable,
    /// 429, or `RESOURCE_EXHAUSTED`.
    RateLimited,
    /// 500, or `INTERNAL`. The server stores this response, and replays it.
    Internal,
    Hang,
    LostResponses,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Breaker {
    Default,
    Textbook,
}

/// The source of a request's idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    None,
    /// The caller uses the number of the order.
    Own,
    /// The client stack generates a key for each call.
    Generated,
}

/// The layers of the client stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layers {
    Default,
    /// Only for generated keys.
    WithoutRetry,
    /// The bulkhead admits one call at a time, and queues the others.
    Queue,
}

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    pub(super) protocol: Protocol,
    pub(super) caller: Caller,
    pub(super) fault: Fault,
    pub(super) breaker: Breaker,
    pub(super) keys: Keys,
    pub(super) layers: Layers,
    /// True if a proxy sends each request again that got a server error.
    pub(super) has_proxy: bool,
    /// The time of the fault, from the start of the case.
    pub(super) outage: Range<Duration>,
    /// The mean time between two new orders.
    pub(super) gap: Duration,
    pub(super) latency: Duration,
}

impl Case {
    pub(super) fn draw(seed: u64) -> Self {
        use Caller::{Batch, Handler, Live, Worker};
        use Fault::{Hang, Internal, LostResponses, RateLimited, Unavailable};

        let rng = Rng::seeded(seed);
        let start = rng.duration(5 * SECOND..=15 * SECOND);
        let length = match rng.bits() % 4 {
            0 => rng.duration(SECOND..=LONG_OUTAGE),
            _ => rng.duration(LONG_OUTAGE..=LONG_OUTAGE + TIMEOUT),
        };
        // The prime factor spreads a few seeds over all dimensions.
        let mut digits = usize::try_from(seed * 61 % COMBINATIONS).unwrap();
        let faults = [Unavailable, RateLimited, Internal, Hang, LostResponses];
        Self {
            seed,
            caller: pick(&mut digits, [Live, Worker, Batch, Handler]),
            fault: pick(&mut digits, faults),
            keys: pick(&mut digits, [Keys::Own, Keys::None]),
            protocol: pick(&mut digits, [Protocol::Http, Protocol::Grpc]),
            breaker: pick(&mut digits, [Breaker::Default, Breaker::Textbook]),
            layers: Layers::Default,
            has_proxy: false,
            outage: start..start + length,
            gap: rng.duration(150 * MS..=350 * MS),
            latency: rng.duration(2 * MS..=50 * MS),
        }
    }

    /// Draws a case whose failures a proxy resends.
    pub(super) fn draw_with_proxy(seed: u64) -> Self {
        use Caller::{Batch, Handler, Live, Worker};

        let clients = [
            (Keys::Generated, Layers::Default),
            (Keys::Generated, Layers::WithoutRetry),
            (Keys::Own, Layers::Default),
        ];
        let mut digits = usize::try_from(seed * 61 % PROXY_COMBINATIONS).unwrap();
        let (keys, layers) = pick(&mut digits, clients);
        let caller = match (pick(&mut digits, [Live, Worker, Batch, Handler]), layers) {
            // Batch mode is a part of the retry layer. Without it, a half-open circuit rejects
            // the concurrent calls of a batch.
            (Batch, Layers::WithoutRetry) => Live,
            (caller, _) => caller,
        };
        Self {
            caller,
            fault: pick(&mut digits, [Fault::Unavailable, Fault::Internal]),
            protocol: pick(&mut digits, [Protocol::Http, Protocol::Grpc]),
            breaker: pick(&mut digits, [Breaker::Default, Breaker::Textbook]),
            keys,
            layers,
            has_proxy: true,
            ..Self::draw(seed)
        }
    }

    pub(super) fn bulkhead_config(&self) -> BulkheadConfig {
        match self.layers {
            Layers::Queue => BulkheadConfig::from(1).queue(100).max_wait(TIMEOUT),
            Layers::Default | Layers::WithoutRetry => BulkheadConfig::default(),
        }
    }

    pub(super) fn breaker_config(&self) -> BreakerConfig {
        match self.breaker {
            Breaker::Default => BreakerConfig::default(),
            Breaker::Textbook => {
                BreakerConfig::textbook(TEXTBOOK_OPEN).consecutive_failures(NonZeroU32::new(5))
            }
        }
    }

    /// Returns the time at which the fault, its last calls and the open duration are over.
    pub(super) fn recovered_at(&self) -> Duration {
        let last_calls = match self.fault {
            Fault::Hang => TIMEOUT + 2 * SECOND,
            _ => SECOND,
        };
        let open = match self.breaker {
            Breaker::Default => SECOND,
            Breaker::Textbook => TEXTBOOK_OPEN,
        };
        self.outage.end + last_calls + open
    }

    /// Returns false for the cases in which the breaker's docs let the circuit stay closed.
    pub(super) fn must_open(&self) -> bool {
        // A worker and a batch wait for their calls, so they become quiet clients in an outage.
        let is_steady = matches!(self.caller, Caller::Live | Caller::Handler);
        let is_long = self.outage.end >= self.outage.start + LONG_OUTAGE;
        match (self.fault, self.breaker) {
            (Fault::RateLimited, _) => false,
            // The response to the proxy's duplicate looks like the response to an old key.
            _ if self.has_proxy && self.keys == Keys::Own => false,
            // The retries of a hung call get a prompt 409, which is a response of a working server.
            (Fault::Hang, _) if self.keys != Keys::None && self.caller != Caller::Handler => false,
            // The textbook breaker does not count a call that its caller has ended.
            (Fault::Hang, Breaker::Textbook) => is_long && self.caller == Caller::Live,
            (_, Breaker::Textbook) => is_long,
            (_, Breaker::Default) => is_long && is_steady,
        }
    }
}

fn pick<T: Copy, const N: usize>(digits: &mut usize, choices: [T; N]) -> T {
    let choice = choices[*digits % N];
    *digits /= N;
    choice
}
