//! Runs the programs of `docs/frameworks.md`.

mod jsonrpsee;
mod lambda;
mod poem;
