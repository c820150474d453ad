//! The lines that explain an incident at info level: their texts and their volume.

#[path = "../support/mod.rs"]
pub mod support;

mod advice;
mod circuits;
#[path = "../support/connection.rs"]
mod connection;
mod deadlines;
mod elections;
mod fencing;
mod fixtures;
mod keys;
mod kinds;
mod limits;
mod retries;
mod volume;
