//! Copies the programs of `docs/databases.md` into files that the test `databases` includes.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PAGE: &str = "../../docs/databases.md";
const WAIT: &str = "const WAIT: Duration = Duration::from_secs(10);";
const SHORT_WAIT: &str = "const WAIT: Duration = Duration::from_secs(2);";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={PAGE}");
    let folder = PathBuf::from(env::var("OUT_DIR")?);
    let page = fs::read_to_string(PAGE)?;
    for driver in ["sqlx", "deadpool-postgres"] {
        let program = first_program(&page, &format!("\n## With {driver}\n"));
        let program = program.ok_or(format!("{PAGE} has no program for {driver}"))?;
        if !program.contains(WAIT) {
            return Err(format!("{PAGE} no longer contains {WAIT}").into());
        }
        fs::write(folder.join(format!("{driver}.rs")), program)?;
        let changed = program.replace(WAIT, SHORT_WAIT);
        fs::write(folder.join(format!("{driver}-short-wait.rs")), changed)?;
    }
    Ok(())
}

fn first_program<'a>(page: &'a str, heading: &str) -> Option<&'a str> {
    let (_, section) = page.split_once(heading)?;
    let (_, block) = section.split_once("```rust,no_run\n")?;
    Some(block.split_once("```")?.0)
}
