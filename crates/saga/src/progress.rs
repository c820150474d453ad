//! The stored form of a saga: its progress, its state and its keys.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use mainstay::context::{TraceContext, TraceState};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use sha2::{Digest as _, Sha256};

use crate::Cause;
use crate::error::shorten;

/// The version of [`Progress`]. `tests/saga/first_release.json` is a sample.
const FORMAT: u32 = 1;

/// The entry of [`Progress::earlier`] that has the trace. No step can have this name. A field of
/// its own would make the saga stuck on a runner of the first release.
const TRACE: &str = "$trace";

/// The user's state as JSON.
pub(crate) type State = Box<RawValue>;

/// The content of [`Record::data`](crate::log::Record::data).
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Progress {
    format: u32,
    /// The steps that may have an effect, in order. The last one runs or is undone next.
    pub(crate) steps: Vec<String>,
    /// Set when the saga starts to undo, and never cleared. It must be present, also as `null`.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(crate) undoing: Option<Cause>,
    /// An attempt of the last step had an unknown outcome.
    pub(crate) unsure: bool,
    /// The failed attempts of the last step or of its undo, and the time since the first began.
    pub(crate) failures: u32,
    pub(crate) failing_millis: u64,
    /// The results of steps that can still be undone, where a later step has changed the state.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) earlier: BTreeMap<String, State>,
    pub(crate) state: State,
}

impl Progress {
    pub(crate) fn new(steps: Vec<String>, state: State) -> Self {
        Self {
            format: FORMAT,
            steps,
            undoing: None,
            unsure: false,
            failures: 0,
            failing_millis: 0,
            earlier: BTreeMap::new(),
            state,
        }
    }

    pub(crate) fn read(data: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let unreadable = |error| shorten(&format!("the stored progress cannot be read: {error}"));
        let Head { format } = serde_json::from_slice(data).map_err(unreadable)?;
        if format != FORMAT {
            return Err(format!(
                "the stored progress has format {format}, and this release reads format {FORMAT}"
            ));
        }
        serde_json::from_slice(data).map_err(unreadable)
    }

    /// Returns the index of the step that runs or is undone next.
    pub(crate) fn step(&self) -> usize {
        self.steps.len().saturating_sub(1)
    }

    pub(crate) fn forget_results(&mut self) {
        self.earlier.retain(|name, _| name == TRACE);
    }

    pub(crate) fn set_trace(&mut self, trace: &TraceContext) {
        if let Ok(fields) = to_raw_value(&(trace.to_string(), trace.state().as_str())) {
            self.earlier.insert(TRACE.to_owned(), fields);
        }
    }

    /// Returns the trace in which the saga was started. An invalid one is ignored.
    pub(crate) fn trace(&self) -> Option<TraceContext> {
        let (parent, state): (String, String) = decode(self.earlier.get(TRACE)?).ok()?;
        let state = TraceState::parse(state.as_bytes()).unwrap_or_default();
        Some(parent.parse::<TraceContext>().ok()?.with_state(state))
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_else(|_| unreachable!("all fields have a JSON form"))
    }
}

/// Converts a state to JSON, if it can be read back. For example, NaN cannot.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(
    state: &T,
    max_bytes: usize,
) -> Result<State, String> {
    let json = to_raw_value(state);
    let json = json.map_err(|error| shorten(&format!("the state cannot be written: {error}")))?;
    let bytes = json.get().len();
    if bytes > max_bytes {
        return Err(format!(
            "the state has {bytes} bytes, and `max_state_bytes` is {max_bytes}"
        ));
    }
    decode::<T>(&json).map(|_| json)
}

pub(crate) fn decode<T: DeserializeOwned>(state: &RawValue) -> Result<T, String> {
    let state = serde_json::from_str(state.get());
    state.map_err(|error| shorten(&format!("the state cannot be read: {error}")))
}

/// Returns a hash of the input that does not depend on the order of a map's entries.
pub(crate) fn fingerprint(input: &RawValue) -> Result<String, String> {
    // This limits the depth, and with it the recursion below.
    decode::<serde_json::Value>(input)?;
    Ok(hash(&[sorted(input)?.get()]))
}

/// Sorts the entries of all maps. Numbers keep their text, because `Value` rounds large ones.
fn sorted(json: &RawValue) -> Result<State, String> {
    let sorted = if json.get().starts_with('{') {
        let mut entries: BTreeMap<String, State> = decode(json)?;
        for value in entries.values_mut() {
            *value = sorted(value)?;
        }
        to_raw_value(&entries)
    } else if json.get().starts_with('[') {
        let items: Vec<State> = decode(json)?;
        let items: Result<Vec<_>, _> = items.iter().map(|item| sorted(item)).collect();
        to_raw_value(&items?)
    } else {
        Ok(json.to_owned())
    };
    sorted.map_err(|error| error.to_string())
}

/// Returns 128 bits of SHA-256 in hexadecimal. No part has a NUL. Keys must never change.
pub(crate) fn hash(parts: &[&str]) -> String {
    let mut text = String::new();
    for byte in Sha256::digest(parts.join("\0")).iter().take(16) {
        // Writing to a string does not fail.
        write!(text, "{byte:02x}").ok();
    }
    text
}
