//! Shows the measurements in `docs/benchmarks.md`.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::lane::{self, Cost};
use crate::subjects::Subject;
use crate::{instructions, rounds};

const BEGIN: &str = "<!-- measured by benches/server from here on -->\n";
const END: &str = "<!-- measured by benches/server down to here -->\n";

/// The costs of one subject: of each handler on one thread, then on two.
pub struct Row {
    name: &'static str,
    times: [Cost; 4],
    allocations: Cost,
    bytes: Cost,
    instructions: Option<f64>,
}

pub fn measure(subjects: &[Subject], each: Duration) -> Vec<Row> {
    let allocations = rounds::count(subjects, lane::allocations);
    let bytes = rounds::count(subjects, lane::bytes);
    let one = rounds::times(subjects, 1, each);
    let two = rounds::times(subjects, 2, each);
    let mut rows = Vec::new();
    for (index, subject) in subjects.iter().enumerate() {
        let ([a, b], [c, d]) = (one[index], two[index]);
        rows.push(Row {
            name: subject.name,
            times: [a, b, c, d],
            allocations: allocations[index],
            bytes: bytes[index],
            instructions: None,
        });
    }
    rows
}

pub fn add_instructions(rows: &mut [Row], side: &str) {
    for (index, row) in rows.iter_mut().enumerate() {
        row.instructions = instructions::count(side, index);
    }
}

pub fn tables(servers: &[Row], clients: &[Row]) -> String {
    let mut text = String::new();
    table(&mut text, "Server", servers, |cost| cost.server);
    text.push('\n');
    table(&mut text, "Client", clients, |cost| cost.client);
    text
}

fn table(text: &mut String, title: &str, rows: &[Row], part: fn(&Cost) -> f64) {
    let _ = writeln!(
        text,
        "| {title} | ready | pending | 2 threads, ready | 2 threads, pending | allocations | bytes | instructions |\n\
         |---|--:|--:|--:|--:|--:|--:|--:|"
    );
    let bare = &rows[0];
    for row in rows {
        let _ = write!(text, "| {} |", row.name);
        for (time, bare) in row.times.iter().zip(&bare.times) {
            let (time, bare) = (part(time), part(bare));
            let more = (time / bare - 1.0) * 100.0;
            let _ = write!(text, " {time:.1} µs, {more:+.0} % |");
        }
        let counts = |row: &Row| {
            [
                Some(part(&row.allocations)),
                Some(part(&row.bytes)),
                row.instructions,
            ]
        };
        for (count, bare) in counts(row).into_iter().zip(counts(bare)) {
            let _ = match count.zip(bare) {
                Some((count, bare)) => write!(text, " {count:.0}, {:+.0} |", count - bare),
                None => write!(text, " — |"),
            };
        }
        text.push('\n');
    }
}

/// Replaces the text between the two markers.
pub fn write(text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/benchmarks.md");
    let page = fs::read_to_string(&path).expect("the page exists");
    let (head, rest) = page
        .split_once(BEGIN)
        .expect("the page has the first marker");
    let (_, tail) = rest
        .split_once(END)
        .expect("the page has the second marker");
    fs::write(&path, format!("{head}{BEGIN}\n{text}\n{END}{tail}")).expect("it can be written");
}
