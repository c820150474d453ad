//! Copies the program, the statements and the command of the chapter on payments into files.
//! Also repairs the shop of 0.5.0, with the code that the changelog prints.

#[path = "../recipes/blocks.rs"]
mod blocks;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

const PAGE: &str = "../../docs/guide/5-payment.md";
const CHANGELOG: &str = "../../CHANGELOG.md";
const RELEASED_SHOP: &str = "../recipes/released/shop.rs";

/// Texts of the program, and their replacements. `is` selects a `Variant` when the program runs.
const VARIANTS: [(&str, &str); 13] = [
    // The changes that the chapter describes.
    (
        "_ => return Err(StatusCode::UNAUTHORIZED),",
        r#"Some(token) if token == "Bearer beta-token" => User("beta".into()),
        _ => return Err(StatusCode::UNAUTHORIZED),"#,
    ),
    (
        "// Reserve stock or a balance here. Returning `Unavailable` rolls back.",
        r#"let reserve = "UPDATE stock SET count = count - 1 WHERE count > 0";
        if is(Variant::Reserves) && transaction.execute(reserve, &[]).await? == 0 {
            return Ok(Saved::Unavailable);
        }"#,
    ),
    (
        "// Release the reservation here.",
        r#"transaction.execute("UPDATE stock SET count = count + 1", &[]).await?;"#,
    ),
    (
        r#".header("idempotency-key", id)"#,
        r#".header(if is(Variant::NoKeys) { "x-unused" } else { "idempotency-key" }, id)"#,
    ),
    (
        ">= MAX_TASKS",
        ">= if is(Variant::TenTasks) { 10 } else { MAX_TASKS }",
    ),
    // The naive changes.
    (
        "Policy::limited(0)",
        "Policy::limited(if is(Variant::TrustsStatus) { 10 } else { 0 })",
    ),
    (
        "200..300 | 402 =>",
        "200 if is(Variant::TrustsStatus) => Ok(Outcome::Paid),
        400 if is(Variant::DeclinesUnknownCard) => Ok(Outcome::Declined),
        401..500 if is(Variant::DeclinesAtErrors) => Ok(Outcome::Declined),
        200..300 | 402 =>",
    ),
    (
        "_ => resend(",
        "(Ok([]), None) if is(Variant::DeclinesIfNotFound) => Ok(Outcome::Declined),
        _ if is(Variant::SendsForEver) => charge(&shop, &order, &shop.resends).await,
        _ => resend(",
    ),
    (
        "let mut tasks =",
        "if is(Variant::NoLoop) { return std::future::pending().await; }
        let mut tasks =",
    ),
    (
        r#"it["reference"] == order.id"#,
        r#"it["reference"] == order.id || is(Variant::TrustsSearch)"#,
    ),
    (
        "is_none_or(String::is_empty)",
        "is_none_or(String::is_empty) || is(Variant::ReadsOnePage)",
    ),
    (
        "RecyclingMethod::Verified",
        "if is(Variant::PlainPool) { RecyclingMethod::Fast } else { RecyclingMethod::Verified }",
    ),
    (
        ".wait_timeout(Some(WAIT))",
        ".wait_timeout((!is(Variant::NoWaitLimit)).then_some(WAIT))",
    ),
];

fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::var("OUT_DIR")?);
    copy_chapter(&folder)?;
    repair_released_shop(&folder)
}

fn copy_chapter(folder: &Path) -> Result<(), Box<dyn Error>> {
    let page = read(PAGE)?;
    let (head, tail) = page
        .split_once("\n## The shop\n")
        .ok_or(format!("{PAGE} has no section on the shop"))?;
    fs::write(folder.join("tables.sql"), blocks::in_place(head, "sql"))?;
    fs::write(folder.join("verdict.sql"), blocks::in_place(tail, "sql"))?;
    fs::write(folder.join("order.sh"), blocks::in_place(tail, "sh"))?;
    let program = blocks::in_place(&page, "rust");
    fs::write(folder.join("shop.rs"), &program)?;
    let variants = changed(program, &VARIANTS)?;
    Ok(fs::write(folder.join("variants.rs"), variants)?)
}

fn repair_released_shop(folder: &Path) -> Result<(), Box<dyn Error>> {
    let changelog = read(CHANGELOG)?;
    let entry = between(&changelog, "The guide's shop issued goods", "\n- ")?;
    let client = between(entry, "caller, with `", "`")?;
    let field = between(entry, "Save `", "`")?;
    let new_match = between(entry, "```rust,ignore\n", "```")?;

    let migration = between(entry, "```sql\n", "```")?;
    fs::write(folder.join("repair.sql"), migration)?;

    let program = read(RELEASED_SHOP)?;
    let old_match = between(&program, "\"idempotency-key\", key);\n", "// In a database")?;
    let changes = [
        ("reqwest::Client::new()", client),
        ("is_paid: bool,", &format!("is_paid: bool, {field},")),
        (
            "is_paid: false",
            "is_paid: false, created: SystemTime::now()",
        ),
        ("time::Duration}", "time::{Duration, SystemTime}}"),
        (old_match, new_match),
        // These two fit the shop to the test's bank. The item is the card.
        ("Client::builder()", "Client::builder().no_proxy()"),
        (
            ".body(order.cents.to_string())",
            r#".bearer_auth(test_support::bank::TOKEN)
            .json(&serde_json::json!({ "reference": key, "card": item, "cents": order.cents }))"#,
        ),
    ];
    let repaired = changed(program.clone(), &changes)?;
    Ok(fs::write(folder.join("repaired-shop.rs"), repaired)?)
}

fn read(file: &str) -> std::io::Result<String> {
    println!("cargo::rerun-if-changed={file}");
    fs::read_to_string(file)
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Result<&'a str, String> {
    let rest = text.split_once(start).map(|(_, rest)| rest);
    let found = rest.and_then(|rest| rest.split_once(end));
    let (found, _) = found.ok_or(format!("no text stands between {start:?} and {end:?}"))?;
    Ok(found)
}

fn changed(mut program: String, changes: &[(&str, &str)]) -> Result<String, String> {
    for (old, new) in changes {
        if program.matches(old).count() != 1 {
            return Err(format!("the program must contain this text once: {old}"));
        }
        program = program.replace(old, new);
    }
    Ok(program)
}
