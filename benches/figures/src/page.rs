//! Writes tables into the pages of `docs/measurements`.

use std::fs;
use std::path::Path;

use crate::sim::Done;

const END: &str = "<!-- end -->";

/// A table in Markdown.
pub struct PageTable {
    text: String,
}

impl PageTable {
    /// `head` has the titles of the columns, with ` | ` between them.
    pub fn new(head: &str) -> Self {
        let rule = "---|".repeat(head.split('|').count());
        Self {
            text: format!("| {head} |\n|{rule}\n"),
        }
    }

    pub fn row(&mut self, name: &str, cells: impl IntoIterator<Item = String>) {
        let cells: Vec<_> = cells.into_iter().collect();
        self.text += &format!("| {name} | {} |\n", cells.join(" | "));
    }

    /// Replaces the table `name` in `figures.md`, which is beside the `folder` of the figures.
    pub fn write(&self, folder: &Path, name: &str) -> Done {
        self.write_into(&folder.with_file_name("figures.md"), name)
    }

    /// Replaces the text between the marker `name` and the next end marker.
    pub fn write_into(&self, page: &Path, name: &str) -> Done {
        let marker = format!("<!-- benches/figures: {name} -->");
        let path = page.display();
        let text = fs::read_to_string(page).map_err(|error| format!("{path}: {error}"))?;
        let missing = || format!("{path} needs the lines `{marker}` and `{END}`");
        let (before, rest) = text.split_once(&marker).ok_or_else(missing)?;
        let (_, after) = rest.split_once(END).ok_or_else(missing)?;
        let table = &self.text;
        fs::write(page, format!("{before}{marker}\n\n{table}\n{END}{after}"))?;
        Ok(())
    }
}
