#![cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[measurements/stores.md#reads-from-replicas]: mainstay::guide::elsewhere#docs-measurements-stores-md",
    doc = "[postgres/README.md#tenants]: crate#tenants",
    doc = ""
)]
#![doc = include_str!("../../docs/replicas.md")]

mod cancelled;
mod config;
mod driver;
mod handle;
mod lag;
mod loan;
mod policy;
mod position;
mod primary;
mod search;
mod status;
mod telemetry;

pub use config::ReplicasConfig;
pub use driver::ReplicaDriver;
pub use handle::Replicas;
pub use position::{ParsePositionError, Position};
