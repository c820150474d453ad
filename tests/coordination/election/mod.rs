//! Elections over a scripted lease store.

mod campaigns;
mod exits;
mod fixtures;
mod guards;
mod jobs;
mod model;
mod seals;
mod stopping;
mod telemetry;
mod terms;
mod threads;
