//! This crate's layers, in both of its builds.

#![expect(
    clippy::duplicate_mod,
    reason = "the same cases are compiled for two sets of features"
)]

/// The build with the default features.
#[path = "."]
pub mod plain {
    use ::mainstay as subject;

    pub mod grow;
    pub mod keys;
    pub mod layers;
    pub mod stacks;
}

/// The build with every feature.
#[allow(dead_code, reason = "some rows are of one build only")]
#[path = "."]
pub mod full {
    use ::mainstay_full as subject;

    pub mod grow;
    pub mod keys;
    pub mod layers;
    pub mod stacks;
}
