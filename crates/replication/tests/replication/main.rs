//! Tests of the public API.

mod causality;
#[path = "../../../../tests/coordination/linearizable/checker.rs"]
mod checker;
mod clocks;
mod fixtures;
mod forms;
mod history;
mod linearizable;
mod register;
mod repair;
mod simulation;
mod warnings;
