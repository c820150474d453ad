//! Comments have short lines. Comments and pages have plain words.

use crate::Fault;
use crate::source::{Page, Source, Tree};

/// Words that often replace the noun of a sentence.
const EVASIVE: &[&str] = &["what", "who", "whose", "said", "told", "nobody"];

/// How many of them a file may have for each 1,000 words of its prose, besides the first.
const PER_THOUSAND: usize = 3;

const COLUMNS: usize = 100;

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults: Vec<_> = tree.sources.iter().flat_map(long_lines).collect();
    let (sources, pages) = (tree.sources.iter(), tree.pages.iter());
    faults.extend(sources.filter_map(|file| evasive_words(&file.path, comments(file))));
    faults.extend(pages.filter_map(|page| evasive_words(&page.path, paragraphs(page))));
    faults
}

fn comments(file: &Source) -> impl Iterator<Item = (usize, &str)> {
    let lines = file.text.lines().zip(1..);
    let lines = lines.filter(|(text, _)| text.trim_start().starts_with("//"));
    lines.map(|(text, line)| (line, text))
}

/// The lines outside tables and blocks of code. Those have no whole sentences.
fn paragraphs(page: &Page) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    let lines = (1..).zip(page.text.lines());
    lines.filter(move |(_, text)| {
        is_code ^= text.trim_start().starts_with("```");
        !is_code && !text.starts_with('|')
    })
}

/// Tables and links cannot be wrapped.
fn long_lines(file: &Source) -> Vec<Fault> {
    let is_long = |text: &str| text.chars().count() > COLUMNS;
    let is_whole =
        |text: &str| text.contains("//! |") || text.contains("/// |") || text.contains("](");
    comments(file)
        .filter(|(_, text)| is_long(text) && !is_whole(text))
        .map(|(line, _)| {
            let what = format!("a comment longer than {COLUMNS} columns");
            Fault::new(&file.path, line, what, "wrap the paragraph again")
        })
        .collect()
}

fn evasive_words<'a>(path: &str, prose: impl Iterator<Item = (usize, &'a str)>) -> Option<Fault> {
    let (mut words, mut evasive) = (0, Vec::new());
    for (line, text) in prose {
        for word in text.split(|letter: char| !letter.is_alphabetic()) {
            words += usize::from(!word.is_empty());
            if EVASIVE.contains(&word.to_lowercase().as_str()) {
                evasive.push(line);
            }
        }
    }
    let first_too_many = evasive.get(1 + words * PER_THOUSAND / 1000)?;
    let what = format!("{} of {EVASIVE:?} in {words} words", evasive.len());
    let remedy = "name the thing or the person: start the sentence with its noun";
    Some(Fault::new(path, *first_too_many, what, remedy))
}
