//! Copies the Rust blocks of each page into a file that the tests include.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PAGES: [(&str, &str); 1] = [("merging.rs", "../../crates/replication/docs/merging.md")];

/// Each section and subsection of these pages is a program of its own. Its file has the name of its
/// heading, after the page's prefix.
const PAGES_BY_SECTION: [(&str, &str); 17] = [
    ("outages-", "../../docs/outages.md"),
    ("clients-", "../../docs/clients.md"),
    ("errors-", "../../docs/errors.md"),
    ("first-steps-", "../../docs/first-steps.md"),
    ("functions-", "../../docs/functions.md"),
    ("grpc-", "../../docs/grpc.md"),
    ("idempotency-", "../../docs/idempotency.md"),
    ("limits-", "../../docs/limits.md"),
    ("migrating-", "../../docs/migrating.md"),
    ("middleware-", "../../docs/middleware.md"),
    ("readme-", "../../README.md"),
    ("retry-", "../../docs/retry.md"),
    ("scheduled-jobs-", "../../docs/scheduled-jobs.md"),
    ("servers-", "../../docs/servers.md"),
    ("status-", "../../docs/status.md"),
    ("testing-", "../../docs/testing.md"),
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

const FALLBACK_PAGE: &str = "../../docs/degradation.md";

/// Gives the program of a second service the test's servers, and secrets for the first service.
const FALLBACK_CHANGES: [(&str, &str); 5] = [
    (
        "let client = reqwest::Client::new()",
        "let client = tests::client_with_secret()",
    ),
    (
        "reqwest::Client::new()",
        "reqwest::Client::builder().no_proxy().build()?",
    ),
    (
        r#"client.get("http://127.0.0.1:3000/rate")"#,
        "tests::failing_request_with_secrets(&client).await",
    ),
    (
        r#"http::Uri::from_static("http://127.0.0.1:3001/rate")"#,
        "tests::second_uri()",
    ),
    ("#[tokio::main]", ""),
];

const SDK_PAGE: &str = "../../docs/functions.md";

/// Gives the complete client an SDK that is slow or fails when a test asks for it.
const SDK_CHANGES: [(&str, &str); 3] = [
    (
        "if item == 7 {",
        "super::tests::reach_shop().await?; if item == 7 {",
    ),
    (
        "Err(Error::Unavailable)",
        "super::tests::reach_shop().await?; Err(Error::Unavailable)",
    ),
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
    let saga = changed_program(SAGA_PAGE, "# ", &SAGA_CHANGES)?;
    fs::write(folder.join("saga.rs"), saga)?;
    let fallback = changed_program(FALLBACK_PAGE, "### A second service", &FALLBACK_CHANGES)?;
    fs::write(folder.join("second-service.rs"), fallback)?;
    let client = changed_program(SDK_PAGE, "## A complete client", &SDK_CHANGES)?;
    fs::write(folder.join("sdk-client.rs"), client)?;
    Ok(())
}

/// Returns the code between `heading` and the next section, with `changes` applied.
fn changed_program(
    page: &str,
    heading: &str,
    changes: &[(&str, &str)],
) -> Result<String, Box<dyn Error>> {
    println!("cargo::rerun-if-changed={page}");
    let text = fs::read_to_string(page)?;
    let (_, rest) = text.split_once(heading).unwrap_or_default();
    let mut program = code(rest.split("\n## ").next().unwrap_or_default());
    for (old, new) in changes {
        if !program.contains(old) {
            return Err(format!("{page} no longer contains {old}").into());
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
