//! Stacks from the builder, the registry and per-key stacks, and their settings from a file.

#[path = "../support/mod.rs"]
pub mod support;

mod advice;
mod builder;
mod deadlines;
mod defaults;
mod effects;
mod effects_of_files;
mod file;
mod file_errors;
mod file_forms;
mod file_generated;
mod file_late;
mod file_reloads;
mod file_sample;
mod file_sources;
mod file_watch;
mod jobs;
mod layers;
mod overrides;
mod parts;
mod per_key;
mod per_key_settings;
mod places;
mod registry;
mod replaced;
mod resend;
mod shortcuts;
mod situations;
mod subsets;
mod trial;
mod trial_twins;
