//! Copies the program and the tables of the page on webhooks into files.

#[path = "../recipes/blocks.rs"]
mod blocks;

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PAGE: &str = "../../stores/postgres/docs/webhooks.md";
/// The only text of the program that changes.
const SLOTS: &str = ".concurrency(SLOTS)";
const CHOSEN_SLOTS: &str = ".concurrency(crate::slots()?.unwrap_or(SLOTS))";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={PAGE}");
    let page = fs::read_to_string(PAGE)?;
    let program = blocks::in_place(&page, "rust");
    if program.matches(SLOTS).count() != 1 {
        return Err(format!("the program must contain this text once: {SLOTS}").into());
    }
    let program = program.replace(SLOTS, CHOSEN_SLOTS);
    let folder = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(folder.join("program.rs"), program)?;
    fs::write(folder.join("tables.sql"), blocks::in_place(&page, "sql"))?;
    Ok(())
}
