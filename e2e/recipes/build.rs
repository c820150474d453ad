//! Copies the Rust blocks of each page into a file that the tests include.

mod blocks;

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

/// All blocks of each of these pages form one program.
const PAGES: [(&str, &str); 2] = [
    ("axum-service.rs", "../../docs/guide/4-axum.md"),
    ("merging.rs", "../../crates/replication/docs/merging.md"),
];

/// Each section and subsection of these pages is a program of its own. Its file has the name of its
/// heading, after the page's prefix.
const PAGES_BY_SECTION: [(&str, &str); 16] = [
    ("outages-", "../../docs/outages.md"),
    ("clients-", "../../docs/clients.md"),
    ("errors-", "../../docs/errors.md"),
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

/// The code between a heading and the next section, as the tests need it.
struct Program {
    file: &'static str,
    page: &'static str,
    heading: &'static str,
    /// Texts of the program, and their replacements.
    changes: &'static [(&'static str, &'static str)],
}

/// Lets the test run `main` in its own runtime.
const ASYNC_MAIN: (&str, &str) = ("#[tokio::main]", "");
const SHARED_MAIN: (&str, &str) = ("#[tokio::main]\nasync fn", "\npub(super) async fn");

const PROGRAMS: [Program; 13] = [
    Program {
        file: "stack.rs",
        page: "docs/guide/1-stack.md",
        heading: "## The program",
        changes: &[ASYNC_MAIN],
    },
    Program {
        file: "http-client.rs",
        page: "docs/guide/2-http-client.md",
        heading: "## The program",
        changes: &[("Client::builder()", "Client::builder().no_proxy()")],
    },
    // The SDK is slow or fails when a test asks for it, and keeps a ledger.
    Program {
        file: "sdk-client.rs",
        page: "docs/guide/3-sdk.md",
        heading: "## The program",
        changes: &[
            (
                "if item == 7 {",
                "super::supplier::read().await?; if item == 7 {",
            ),
            (
                "7 => Ok(()),",
                "7 => super::supplier::buy(reference).await,",
            ),
            ("_reference", "reference"),
            ("    Ok(false)\n", "super::supplier::has(reference).await\n"),
            ASYNC_MAIN,
        ],
    },
    Program {
        file: "three-behaviours.rs",
        page: "docs/guide/6-outages.md",
        heading: "## Three behaviours",
        changes: &[],
    },
    Program {
        file: "tonic-server.rs",
        page: "docs/guide/8-tonic.md",
        heading: "## The server",
        changes: &[
            (r#".add_service(health.grpc(&["shop.v1.Stock"]))"#, ""),
            (
                r#"TcpIncoming::bind("127.0.0.1:50051".parse()?)"#,
                "super::tests::bind()",
            ),
            ("{Server, server::TcpIncoming}", "Server"),
            (
                "Shutdown::new(",
                "Shutdown::on(super::tests::SIGNAL.notified(), ",
            ),
            SHARED_MAIN,
        ],
    },
    Program {
        file: "require-key.rs",
        page: "docs/guide/8-tonic.md",
        heading: "## Require a key",
        changes: &[],
    },
    Program {
        file: "forwarded-charge.rs",
        page: "docs/idempotency.md",
        heading: "### A handler that calls another service",
        changes: &[("Client::builder()", "Client::builder().no_proxy()")],
    },
    Program {
        file: "blocking-work.rs",
        page: "docs/coordination.md",
        heading: "### A blocked executor",
        changes: &[(r#"println!("sent {invoice}")"#, "tests::send(invoice)")],
    },
    Program {
        file: "tonic-client.rs",
        page: "docs/guide/8-tonic.md",
        heading: "## The client",
        changes: &[
            (
                r#"from_static("http://127.0.0.1:50051")"#,
                "from_shared(super::tests::url())?",
            ),
            SHARED_MAIN,
        ],
    },
    Program {
        file: "smallest-server.rs",
        page: "docs/servers.md",
        heading: "## The smallest server",
        changes: &[],
    },
    Program {
        file: "failing-route.rs",
        page: "docs/servers.md",
        heading: "## Single layers",
        changes: &[(r#""in stock""#, "http::StatusCode::INTERNAL_SERVER_ERROR")],
    },
    // The saga gets a step that can fail, and a signal.
    Program {
        file: "saga.rs",
        page: "crates/saga/README.md",
        heading: "# ",
        changes: &[
            (
                "// After any error from `?`, the step is retried.",
                "tests::call_bank(&context).await?;",
            ),
            ("Shutdown::new(", "Shutdown::on(tests::signal(), "),
            ASYNC_MAIN,
        ],
    },
    // The program gets the test's servers, and secrets for the first service.
    Program {
        file: "second-service.rs",
        page: "docs/degradation.md",
        heading: "### A second service",
        changes: &[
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
            ASYNC_MAIN,
        ],
    },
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
    for program in PROGRAMS {
        fs::write(folder.join(program.file), changed_code(&program)?)?;
    }
    Ok(())
}

fn changed_code(program: &Program) -> Result<String, Box<dyn Error>> {
    let Program { page, heading, .. } = program;
    println!("cargo::rerun-if-changed=../../{page}");
    let text = fs::read_to_string(format!("../../{page}"))?;
    let (_, rest) = text
        .split_once(heading)
        .ok_or(format!("{page} has no heading {heading}"))?;
    let mut changed = code(rest.split("\n## ").next().unwrap_or_default());
    for (old, new) in program.changes {
        if !changed.contains(old) {
            return Err(format!("{page} no longer contains {old}").into());
        }
        changed = changed.replace(old, new);
    }
    Ok(changed)
}

fn code(page: &str) -> String {
    blocks::in_place(page, "rust")
}
