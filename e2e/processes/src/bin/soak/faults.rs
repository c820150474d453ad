//! The network faults, and their frequency.

use std::time::Duration;

use mainstay::Rng;
use tokio::time::Instant;

/// The fault of one exchange on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// The request is delayed.
    SlowRequest(Duration),
    /// The response is delayed.
    SlowResponse(Duration),
    /// The connection is reset before the server gets the request.
    ResetBefore,
    /// The connection is reset after the server got the request.
    ResetAfter,
    /// The connection is reset in the middle of the response.
    ResetMidway,
    /// The proxy closes its sending side to the client in the middle of the response.
    HalfClosedToClient,
    /// The proxy closes its sending side to the server after the request.
    HalfClosedToServer,
    /// The response is replaced by random bytes.
    Garbage,
    /// The response is a valid status line followed by random bytes.
    GarbageHead,
    /// The response never starts.
    StallHead,
    /// The response stops after the headers and a part of the body.
    StallBody,
}

impl Fault {
    pub(crate) const fn label(self) -> Option<&'static str> {
        Some(match self {
            Self::None => return None,
            Self::SlowRequest(_) => "fault: slow request",
            Self::SlowResponse(_) => "fault: slow response",
            Self::ResetBefore => "fault: reset before the server",
            Self::ResetAfter => "fault: reset before the response",
            Self::ResetMidway => "fault: reset in the response",
            Self::HalfClosedToClient => "fault: half-closed to the client",
            Self::HalfClosedToServer => "fault: half-closed to the server",
            Self::Garbage => "fault: garbage",
            Self::GarbageHead => "fault: garbage in the head",
            Self::StallHead => "fault: stall in the head",
            Self::StallBody => "fault: stall in the body",
        })
    }

    /// Returns true if the client gets a broken connection or an unreadable response.
    pub(crate) const fn is_cut(self) -> bool {
        matches!(
            self,
            Self::ResetBefore
                | Self::ResetAfter
                | Self::ResetMidway
                | Self::HalfClosedToClient
                | Self::HalfClosedToServer
                | Self::Garbage
                | Self::GarbageHead
        )
    }
}

/// A reproducible source of faults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Faults {
    seed: u64,
    start: Instant,
}

/// The number of faults per 10,000 exchanges, normally and in a storm.
const NORMAL: u64 = 200;
const STORM: u64 = 9000;
/// The interval of the storms, and the start and end of each in milliseconds.
const CYCLE: Duration = Duration::from_secs(2);
const STORM_BEGINS: u128 = 900;
const STORM_ENDS: u128 = 1200;

impl Faults {
    pub(crate) fn new(seed: u64) -> Self {
        let start = Instant::now();
        Self { seed, start }
    }

    fn is_storm(self) -> bool {
        let time = self.start.elapsed().as_millis() % CYCLE.as_millis();
        (STORM_BEGINS..STORM_ENDS).contains(&time)
    }

    /// Returns the fault of the `exchange`th request on a connection, and random bytes for faults
    /// that need them.
    pub(crate) fn draw(self, connection: u64, exchange: u64) -> (Fault, [u8; 8]) {
        let whole = self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let rng = Rng::seeded(whole ^ (connection << 24) ^ exchange);
        let odds = if self.is_storm() { STORM } else { NORMAL };
        if rng.bits() % 10_000 >= odds {
            return (Fault::None, [0; 8]);
        }
        let slow = |max| rng.duration(Duration::from_millis(2)..=Duration::from_millis(max));
        let fault = match rng.bits() % 100 {
            0..12 => Fault::SlowRequest(slow(80)),
            12..24 => Fault::SlowResponse(slow(80)),
            24..32 => Fault::ResetBefore,
            32..42 => Fault::ResetAfter,
            42..52 => Fault::ResetMidway,
            52..60 => Fault::HalfClosedToClient,
            60..68 => Fault::HalfClosedToServer,
            68..75 => Fault::Garbage,
            75..82 => Fault::GarbageHead,
            82..91 => Fault::StallHead,
            _ => Fault::StallBody,
        };
        // The first byte is invalid in a status line, so the random bytes are never a valid
        // response.
        let [first, others @ ..] = rng.bits().to_le_bytes();
        let mut bytes = [first | 0x80; 8];
        bytes[1..].copy_from_slice(&others);
        (fault, bytes)
    }
}
