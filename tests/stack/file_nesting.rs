//! Settings that nest too deeply are rejected, however they nest.

use mainstay::stack::{Part, Registry, Stack};

use crate::file::Folder;

const TOO_DEEP: &str = "the settings nest too deeply; the limit is 32 levels";

fn dotted(names: usize) -> String {
    vec!["a"; names].join(".")
}

/// Returns lines that have a value inside of `depth` names and lists.
fn forms(depth: usize) -> [String; 6] {
    let inner = depth - 1;
    [
        format!("{} = 1", dotted(depth)),
        format!("[{}]", dotted(depth)),
        format!("[[{}]]", dotted(inner)),
        format!("a = {}1{}", "{ a = ".repeat(inner), " }".repeat(inner)),
        format!("a = {}1{}", "[".repeat(inner), "]".repeat(inner)),
        format!("[a]\nb = {{ c.d = 1, {} = 1 }}", dotted(depth - 2)),
    ]
}

fn is_too_deep(text: &str) -> bool {
    let folder = Folder::new();
    let result = Registry::new().load(folder.write(text));
    result.is_err_and(|error| error.to_string().contains(TOO_DEEP))
}

#[test]
fn limit_is_32_levels_in_every_form() {
    for (depth, expected) in [(3, false), (32, false), (33, true), (50_000, true)] {
        for (number, text) in forms(depth).iter().enumerate() {
            assert_eq!(is_too_deep(text), expected, "form {number}, depth {depth}");
        }
    }
}

#[test]
fn strings_comments_and_siblings_are_no_levels() {
    let brackets = "[{a.".repeat(100);
    let siblings = (0..100).map(|number| format!("b{number}.c = [[1], {{ d = 1 }}]"));
    let siblings: Vec<_> = siblings.collect();
    for text in [
        format!("# {brackets}\na.b = '{brackets}'\na.c = \"\"\"\n{brackets}\"\"\""),
        format!("a = {{ {} }}", siblings.join(", ")),
        format!("[a]\n{}", siblings.join("\n")),
    ] {
        assert!(!is_too_deep(&text), "{text}");
    }
}

/// Each of these overflowed the stack, also with a syntax error.
#[test]
fn deep_file_names_its_place_and_changes_nothing() {
    let registry = Registry::new();
    let stack = Stack::client("payments").registry(&registry).build();
    let stack = stack.unwrap();
    let settings = || -> Vec<_> { stack.handle().parts().iter().map(Part::config).collect() };
    let before = settings();
    for ends in ["}".repeat(79), "]".repeat(79), String::new()] {
        let deep = format!("{{{} = ", dotted(79)).repeat(79);
        let folder = Folder::new();
        let path = folder.write(format!("payments.retry.attempts = 7\na = {deep}1{ends}\n"));
        let error = registry.load(path).unwrap_err().to_string();
        assert!(error.ends_with(&format!(":2:68: {TOO_DEEP}")), "{error}");
        assert_eq!(settings(), before);
    }
}
