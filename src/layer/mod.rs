//! Code that all layers are built from.

mod admission;
mod changes;
mod figures;
mod handle;
mod ready;
mod stack_deadline;
mod tables;
mod trial;

pub(crate) use crate::accessors::accessors;
pub(crate) use admission::{Admission, Claim, Counted};
pub(crate) use changes::log_change;
pub(crate) use figures::{Figure, Figures};
pub(crate) use handle::{Phase, SettingsOnly, Steer, Validate, handle, reconfigure};
pub(crate) use ready::{CallIfReady, call_if_ready};
pub(crate) use stack_deadline::{Cutoff, Duties, StackDeadline, TotalTime};
pub(crate) use tables::{Tables, follow_table};
pub(crate) use trial::{Trial, TrialCounts};
