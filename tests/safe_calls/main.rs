//! By default, a write runs at most once, and no caller gets the response of another.

mod backend;
mod builders;
mod bursts;
mod cache;
mod callers_keys;
mod clients;
mod deadlines;
mod disabled_breakers;
mod duplicates;
mod fallbacks;
mod generated;
mod held_writes;
mod history;
mod law;
mod layers_from_new;
mod once;
mod plain_stacks;
mod raised_statuses;
mod redirects;
mod shared_layers;
mod tiers;
mod ways_in;
mod workflows;
mod wrapped;
mod wrappers;
