//! Elections over a scripted lease store.

mod campaigns;
mod exits;
mod fixtures;
mod guards;
mod in_process;
mod jobs;
mod losses;
mod model;
mod resigning;
mod seals;
mod stalls;
mod stopping;
mod telemetry;
mod terms;
mod threads;
mod tries;
mod unanswered;
