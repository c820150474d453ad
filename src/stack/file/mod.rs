//! Settings of stacks from files, from values and from environment variables.
//!
//! A load has these steps. The first error aborts it before any setting has changed:
//!
//! 1. `text` reads a file and decodes it. `environment` writes variables as TOML text.
//! 2. `document` parses the text, and finds the line and the field of an error.
//! 3. `tables` checks the names of stacks and layers.
//! 4. `plan` merges the `section`s of all sources into the code's settings, and checks each stack.
//!    `reader` parses the values leniently.
//! 5. `sources` applies the plan and keeps the document, and `report` logs the result.

mod document;
mod environment;
mod error;
mod former_names;
mod load;
mod names;
mod nesting;
mod plan;
mod reader;
mod report;
mod section;
mod shared_layers;
mod sources;
mod tables;
mod text;
mod watch;

pub use error::SettingsError;
pub(super) use sources::SourceList;
pub use watch::FileWatch;
