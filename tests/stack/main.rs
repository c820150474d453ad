//! Stacks from the builder, the registry and per-key stacks, and their settings from a file.

#[path = "../support/mod.rs"]
pub mod support;

mod advice;
mod batch_mode;
mod batch_stalls;
mod builder;
mod custom_layers;
mod deadlines;
mod defaults;
mod dependent_ranges;
mod dry_run;
mod dry_run_comparison;
mod durations;
mod effects;
mod effects_of_files;
mod every_layer;
mod file;
mod file_errors;
mod file_forms;
mod file_generated;
mod file_late;
mod file_nesting;
mod file_reloads;
mod file_sample;
mod file_sources;
mod file_watch;
mod file_watch_end;
mod layers;
mod overrides;
mod per_key;
mod per_key_logs;
mod per_key_settings;
mod per_key_sharing;
mod registry;
mod replaced;
mod resend;
mod scenarios;
mod setters;
mod shortcuts;
mod subsets;
