//! Laws that every layer with a handle obeys, with random settings and in random traffic.
//!
//! | File | Law |
//! |---|---|
//! | `off`, `off_cases` | a layer that is off, or in a dry run, gives the same results as no layer |
//! | `changes` | a layer that is changed before its first call equals one that is built so. After later changes, no call hangs and the reports agree |
//! | `sharing` | stacks and keys that share a layer count each call once, and an idle key is evicted |
//! | `optional_parts` | workers complete about as many calls with a standby or a fallback as without it, or more |
//! | `effects` | the traffic makes each layer act, so that the other laws can fail |
//!
//! Each law lists its exceptions. To add a layer, give it a row in `kinds`, a function in
//! `settings`, and an arm in `subject` and `reports`.

mod cases;
mod changes;
mod effects;
mod in_order;
mod kinds;
mod off;
mod off_cases;
mod optional_parts;
mod recorder;
mod reports;
#[path = "../traffic/generated/rng.rs"]
mod rng;
mod service;
mod settings;
mod sharing;
mod streams;
mod subject;
mod traffic;
