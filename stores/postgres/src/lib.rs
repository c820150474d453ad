#![cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[examples/orders/src/postgres.rs]: mainstay::guide::elsewhere#examples-orders-src-postgres-rs",
    doc = "[mainstay]: mainstay",
    doc = "[measurements/stores.md#coming-back-after-a-fault]: mainstay::guide::elsewhere#docs-measurements-stores-md",
    doc = "[measurements/stores.md#postgresql]: mainstay::guide::elsewhere#docs-measurements-stores-md",
    doc = "[postgres/drivers.md]: crate::Call",
    doc = "[postgres/outbox.md]: crate::outbox",
    cfg_attr(
        not(feature = "replication"),
        doc = "[postgres/register.md]: mainstay::guide::features"
    ),
    doc = "[postgres/register.md]: crate::register",
    doc = "[postgres/replicas.md]: crate::replicas",
    cfg_attr(
        not(feature = "saga"),
        doc = "[postgres/sagas.md]: mainstay::guide::features"
    ),
    doc = "[postgres/sagas.md]: crate::saga",
    doc = "[postgres/sql]: mainstay::guide::elsewhere#stores-postgres-sql",
    doc = "[stability.md#pin-a-commit]: mainstay::guide::stability#pin-a-commit",
    doc = ""
)]
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::indexing_slicing
)]
#![warn(clippy::panic, clippy::string_slice, clippy::unwrap_used)]
#![cfg_attr(
    test,
    allow(
        clippy::arithmetic_side_effects,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::unwrap_used,
        reason = "a test may panic"
    )
)]

mod call;
mod connection;
mod database;
mod driver;
mod error;
mod group;
mod idempotency;
mod lease;
mod lookout;
mod migrations;
mod operation;
pub mod outbox;
#[cfg(feature = "replication")]
pub mod register;
pub mod replicas;
#[cfg(feature = "saga")]
pub mod saga;
mod server;
mod settings;
mod tables;
mod telemetry;

pub use call::Call;
pub use database::Database;
pub use driver::{Borrowed, Driver, Pool};
pub use error::Error;
pub use idempotency::PostgresStore;
pub use lease::{Fence, PostgresLease};
pub use tables::Tables;
