//! Elections over a scripted lease store.

mod campaigns;
mod endings;
mod exits;
mod guards;
mod jobs;
mod kit;
mod model;
mod seals;
mod telemetry;
mod terms;
mod threads;
