//! Rules for many layers at once.

mod mistakes;
mod orders;
mod runtime;
mod settings;
