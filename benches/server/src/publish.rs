//! Writes a table into the docs.

use std::fs;
use std::path::Path;

const PAGE: &str = "../../docs/measurements/server.md";
const END: &str = "<!-- end -->";

/// Prints a table. With `writes`, also replaces the text after the page's marker `name`, if any.
pub fn table(name: &str, text: &str, writes: bool) {
    let marker = format!("<!-- {name} -->");
    println!("{marker}\n{text}");
    if !writes {
        return;
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
    let page = fs::read_to_string(&path).expect("the page exists");
    if let Some((head, rest)) = page.split_once(&marker) {
        let (_, tail) = rest.split_once(END).expect("the table has an end");
        let page = format!("{head}{marker}\n\n{text}\n{END}{tail}");
        fs::write(&path, page).expect("it can be written");
    }
}
