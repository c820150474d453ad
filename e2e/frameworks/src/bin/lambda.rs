//! The Lambda function of `docs/frameworks.md`.

include_page::include_page!("docs/frameworks.md", "## Lambda");
