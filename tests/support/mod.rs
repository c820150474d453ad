//! Tools that several test binaries share, on top of `mainstay::test_util`.
//!
//! Declare this module as `pub mod`. No binary uses all of it, and the compiler reports only unused
//! items that are private. `connection.rs` is not a part of this module, because tonic takes long
//! to link: declare it only where it is needed.

#![expect(
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    reason = "only tests call these functions"
)]

mod amounts;
mod body;
mod compiler;
mod events;
mod manner;
mod message;
mod metrics;
mod port;
mod process;
mod random;
mod rejection;
mod time;

pub use amounts::{few_of, is_thorough, rounds, short_or};
pub use body::{Body, Broken, Declared, Item, data, frames, full, headers, trailers};
pub use compiler::{assert_allocations, is_exact, size_limit};
pub use events::{Events, Line};
pub use manner::Manner;
pub use message::Message;
pub use metrics::{Change, Metrics};
pub use port::{refusing_address, stop_listening};
pub use process::passes_in_own_process;
pub use random::{Seeds, seeds};
pub use rejection::rejection;
pub use time::{MS, NS, SECOND, runtime};
