#![cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[measurements/stores.md#sagas]: mainstay::guide::elsewhere#docs-measurements-stores-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/sagas.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/saga/index.html"
    ),
    doc = "[postgres/sagas.md]: mainstay::guide::elsewhere#stores-postgres-docs-sagas-md",
    doc = "[stability.md#pin-a-commit]: mainstay::guide::stability#pin-a-commit",
    doc = ""
)]
#![doc = include_str!("../README.md")]
#![warn(clippy::arithmetic_side_effects, clippy::indexing_slicing)]
#![warn(clippy::expect_used, clippy::panic, clippy::unwrap_used)]
#![cfg_attr(
    test,
    allow(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        reason = "a test may panic"
    )
)]

mod claims;
mod command;
mod config;
mod error;
mod execution;
mod info;
pub mod log;
mod operator;
#[cfg(test)]
mod operator_tests;
#[cfg(test)]
mod participant_tests;
mod policy;
mod progress;
mod runner;
mod saga;
#[cfg(test)]
mod simulation_tests;
mod slots;
mod telemetry;
mod waiters;
mod worker;

pub use config::SagaConfig;
pub use error::{Cause, Error, StepError};
pub use info::{Revision, SagaInfo};
pub use log::Status;
pub use log::memory::MemoryLog;
pub use operator::Settled;
pub use runner::{Ended, Runner, Started};
pub use saga::{Saga, StepContext};
