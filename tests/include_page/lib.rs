//! Extracts the program of a page for a test.

use std::fs;
use std::path::Path;

use proc_macro::{TokenStream, TokenTree};

/// Expands to the first Rust block below a heading.
///
/// The arguments are string literals without escapes:
///
/// 1. The page, from the root of the repository. In a `.rs` file, the doc comments are the page.
/// 2. The start of the heading, with its `#` signs.
/// 3. Optionally, the first words of each item that the test leaves out.
///
/// # Panics
/// If the block is not Rust.
#[proc_macro]
pub fn include_page(arguments: TokenStream) -> TokenStream {
    let literals = arguments.into_iter().filter_map(|token| match token {
        TokenTree::Literal(text) => Some(text.to_string().trim_matches('"').to_owned()),
        _ => None,
    });
    let code = expand(&literals.collect::<Vec<_>>())
        .unwrap_or_else(|error| format!("compile_error!({error:?});"));
    code.parse()
        .unwrap_or_else(|error| panic!("the block is not Rust: {error}"))
}

fn expand(arguments: &[String]) -> Result<String, String> {
    let [page, heading, left_out @ ..] = arguments else {
        return Err("name a page and a heading".into());
    };
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(page);
    let text = fs::read_to_string(&path).map_err(|error| format!("{page}: {error}"))?;
    let lines = if path.extension().is_some_and(|it| it == "rs") {
        text.lines().filter_map(doc_comment).collect()
    } else {
        text.lines().collect()
    };
    let mut code =
        first_block(lines, heading).ok_or(format!("{page} has no Rust block below {heading}"))?;
    for start in left_out {
        remove_item(&mut code, start).ok_or(format!("{page} has no item `{start}`"))?;
    }
    // The constant makes cargo compile the test again after a change of the page.
    let path = path.to_string_lossy();
    let code = code.join("\n");
    Ok(format!("const _: &str = include_str!({path:?});\n{code}"))
}

fn doc_comment(line: &str) -> Option<&str> {
    let text = line.strip_prefix("///")?;
    Some(text.strip_prefix(' ').unwrap_or(text))
}

/// Returns the lines of the block. As in rustdoc, a block without a language is Rust.
fn first_block<'a>(page: Vec<&'a str>, heading: &str) -> Option<Vec<&'a str>> {
    let mut lines = page
        .into_iter()
        .skip_while(|line| !line.starts_with(heading));
    loop {
        let language = lines.find_map(|line| line.strip_prefix("```"))?;
        let block = lines.by_ref().take_while(|line| *line != "```").collect();
        if language.is_empty() || language.starts_with("rust") {
            return Some(block);
        }
    }
}

/// Removes an item with its doc comment. Only the item's first and last line have no indentation.
fn remove_item(code: &mut Vec<&str>, start: &str) -> Option<()> {
    let is_last = |line: &&str| !line.starts_with(' ') && line.ends_with([';', '}']);
    let first = code.iter().position(|line| line.starts_with(start))?;
    let last = first + code[first..].iter().position(is_last)?;
    let before = code[..first].iter().rev();
    let comment = before.take_while(|line| line.starts_with("///")).count();
    code.drain(first - comment..=last);
    Some(())
}
