//! Reads idempotency keys from requests, and stores and replays responses.

mod fingerprint;
mod key;
mod key_header;
mod multipart;
mod policy;
mod record;
mod record_response;
mod recorder;
mod stored_headers;

use crate::http::ReadBody;

pub use key_header::{KeyHeader, PostAndPatch};
pub(crate) use policy::{Ending, Judge, Verdicts};
pub use policy::{ResultPolicy, Verdict};
pub use record_response::RecordResponse;
