//! Copies the Rust blocks of each page into a file that the tests include.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PAGES: [(&str, &str); 3] = [
    ("batching.rs", "../../docs/batching.md"),
    ("scatter.rs", "../../docs/scatter.md"),
    ("merging.rs", "../../crates/replication/docs/merging.md"),
];

/// Each section and subsection of these pages is a program of its own. Its file has the name of its
/// heading, after the page's prefix.
const PAGES_BY_SECTION: [(&str, &str); 8] = [
    ("", "../../docs/recipes.md"),
    ("clients-", "../../docs/clients.md"),
    ("first-steps-", "../../docs/first-steps.md"),
    ("grpc-", "../../docs/grpc.md"),
    ("migrating-", "../../docs/migrating.md"),
    ("servers-", "../../docs/servers.md"),
    ("status-", "../../docs/status.md"),
    ("tracing-", "../../docs/tracing.md"),
];

const SAGA_PAGE: &str = "../../crates/saga/README.md";

/// Gives the first saga program a step that can fail, a signal, and the test's paused clock.
const SAGA_CHANGES: [(&str, &str); 3] = [
    (
        "// After any error from `?`, the step is retried.",
        "tests::call_bank(&context).await?;",
    ),
    ("Shutdown::new(", "Shutdown::on(tests::signal(), "),
    ("#[tokio::main]", ""),
];

fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::var("OUT_DIR")?);
    for (file, page) in PAGES {
        println!("cargo::rerun-if-changed={page}");
        fs::write(folder.join(file), code(&fs::read_to_string(page)?))?;
    }
    for (prefix, page) in PAGES_BY_SECTION {
        println!("cargo::rerun-if-changed={page}");
        for section in fs::read_to_string(page)?.split("\n## ").skip(1) {
            for part in section.split("\n### ").skip(1).chain([section]) {
                let heading = part.lines().next().unwrap_or_default();
                let file = format!("{prefix}{}.rs", heading.to_lowercase().replace(' ', "-"));
                fs::write(folder.join(file), code(part))?;
            }
        }
    }
    println!("cargo::rerun-if-changed={SAGA_PAGE}");
    fs::write(folder.join("saga.rs"), first_saga_program()?)?;
    Ok(())
}

fn first_saga_program() -> Result<String, Box<dyn Error>> {
    let page = fs::read_to_string(SAGA_PAGE)?;
    let mut program = code(page.split("\n## ").next().unwrap_or_default());
    for (old, new) in SAGA_CHANGES {
        if !program.contains(old) {
            return Err(format!("{SAGA_PAGE} no longer contains {old}").into());
        }
        program = program.replace(old, new);
    }
    Ok(program)
}

/// Replaces all other lines with empty ones, so that the compiler reports the page's line numbers.
fn code(page: &str) -> String {
    let (mut code, mut is_rust) = (String::new(), false);
    for line in page.lines() {
        if line.starts_with("```") {
            is_rust = line.starts_with("```rust");
        } else if is_rust {
            code.push_str(line);
        }
        code.push('\n');
    }
    code
}
