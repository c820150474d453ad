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
pub use policy::{ResultPolicy, Verdict};
pub(crate) use policy::{StatusClass, StoragePolicy, Verdicts};
pub use record_response::RecordResponse;
