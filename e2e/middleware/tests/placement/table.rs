//! The table in `docs/middleware.md` and the tests have the same rows.
//!
//! A comment `// Row: <first column>` applies to the tests up to the next such comment.

use std::collections::BTreeSet;
use std::fs::read_to_string;

#[test]
fn each_row_has_tests_for_both_sides() {
    assert_eq!(
        documented_rows(),
        tested_rows(),
        "each row needs a comment `// Row: <first column>` above its tests"
    );
}

fn documented_rows() -> BTreeSet<String> {
    let page = read_to_string("../../docs/middleware.md").unwrap();
    page.lines()
        .skip_while(|line| *line != "### Your other middleware")
        .skip_while(|line| !line.starts_with("|-"))
        .skip(1)
        .take_while(|line| line.starts_with('|'))
        .map(|row| row.split('|').nth(1).unwrap().trim().to_owned())
        .collect()
}

fn tested_rows() -> BTreeSet<String> {
    let modules = include_str!("main.rs")
        .lines()
        .filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));

    let mut rows = BTreeSet::new();
    for module in modules {
        let source = read_to_string(format!("tests/placement/{module}.rs")).unwrap();
        for tests in source.split("\n// Row: ").skip(1) {
            let row = tests.lines().next().unwrap();
            for side in ["Side::Inside", "Side::Outside"] {
                assert!(tests.contains(side), "no test of `{row}` uses {side}");
            }
            rows.insert(row.to_owned());
        }
    }
    rows
}
