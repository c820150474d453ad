//! The programs of `docs/scheduled-jobs.md` on three nodes, under faults.

mod in_memory;
mod trial;
mod unchanged;
mod with_postgres;
