//! Copies the page's program, and adds one call to its stand-in work.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PAGE: &str = "../../docs/consumers.md";
const BOOK: &str = "async fn book(order: String) -> Result<(), BoxError> {";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={PAGE}");
    let page = fs::read_to_string(PAGE)?;
    let (_, rest) = page.split_once("```rust,ignore").ok_or("no program")?;
    let (code, _) = rest.split_once("```").ok_or("no end of the program")?;
    let (before, after) = code.split_once(BOOK).ok_or("no function `book`")?;
    let code = format!("{before}{BOOK}\n    dependency::call(&order).await?;{after}");
    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("page.rs"), code)?;
    Ok(())
}
