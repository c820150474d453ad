//! The lines that explain an incident at info level: their texts and their volume.

mod advice;
mod circuits;
mod deadlines;
mod elections;
mod fencing;
mod fixtures;
mod keys;
mod kinds;
mod limits;
mod retries;
mod volume;
