//! Formats the measurements as the tables of the docs.

use crate::instructions::Count;
use crate::rounds::{Times, percentile};
use crate::tables::Table;
use crate::{HAS_METRICS, publish};

/// A run is cut into so many parts, and their differences show its noise.
const PARTS: usize = 5;

/// Shows the time that each row adds to the first in the same round, on one thread and on two. A
/// cell has the median of the rounds. Its noise is half the range of the medians of the parts.
pub fn times(table: &Table, by_threads: &[Times; 2]) -> String {
    let loads = table.loads.iter();
    let titles = loads.flat_map(|load| [load.name.to_owned(), "on two threads".to_owned()]);
    let cell = |threads: u8, row: usize, load: usize| {
        let times = &by_threads[usize::from(threads) - 1];
        let micros = |sums| percentile(sums, 50) / f64::from(threads);
        if row == 0 {
            return format!("{:.1}", micros(times[0][load].clone()));
        }
        let pairs = || times[row][load].iter().zip(&times[0][load]);
        let added = micros(pairs().map(|(time, bare)| time - bare).collect());
        let shares = pairs().map(|(time, bare)| (time / bare - 1.0) * 100.0);
        let shares: Vec<_> = shares.collect();
        let parts = shares.chunks(shares.len().div_ceil(PARTS));
        let parts: Vec<_> = parts.map(|part| percentile(part.to_vec(), 50)).collect();
        let [least, most] = [0, 99].map(|percent| percentile(parts.clone(), percent));
        let (share, noise) = (percentile(shares, 50), (most - least) / 2.0);
        format!("{added:+.2} ({share:.0} ± {noise:.0} %)")
    };
    markdown(table, "Microseconds", titles.collect(), 0, |row| {
        let of_load = |load| [1, 2].map(|threads| cell(threads, row, load));
        (0..table.loads.len()).flat_map(of_load).collect()
    })
}

/// Shows the counts that each row adds to the first.
pub fn counts(table: &Table, counts: &[Vec<Count>]) -> String {
    let loads = table.loads.iter().map(|load| load.name);
    let titles = loads
        .chain(["locked operations", "allocations"])
        .map(str::to_owned);
    let added = |row: usize, load: usize, of: fn(&Count) -> f64| match row {
        0 => of(&counts[0][load]),
        _ => of(&counts[row][load]) - of(&counts[0][load]),
    };
    let first = usize::from(!table.compares);
    markdown(table, "Instructions", titles.collect(), first, |row| {
        let sign = if row == 0 { "" } else { "+" };
        let instructions = (0..table.loads.len()).map(|load| {
            let of = |row| added(row, load, |count| count.instructions);
            if table.compares && row > 1 {
                format!("{sign}{:.0} ({:.2} ×)", of(row), of(row) / of(1))
            } else {
                format!("{sign}{:.0}", of(row))
            }
        });
        let others = [
            added(row, 0, |it| it.locked),
            added(row, 0, |it| it.allocations),
        ];
        let others = others.map(|count| format!("{sign}{:.0}", count.round() + 0.0));
        instructions.chain(others).collect()
    })
}

fn markdown(
    table: &Table,
    corner: &str,
    titles: Vec<String>,
    first: usize,
    cells: impl Fn(usize) -> Vec<String>,
) -> String {
    let rule = "--:|".repeat(titles.len());
    let mut text = format!("| {corner} | {} |\n|---|{rule}\n", titles.join(" | "));
    for (row, subject) in (table.subjects)().iter().enumerate().skip(first) {
        text += &format!("| {} | {} |\n", subject.name, cells(row).join(" | "));
    }
    text
}

/// Prints a table, and replaces the text after its marker if the page has that marker.
pub fn publish(name: &str, text: &str, writes: bool) {
    let metrics = if HAS_METRICS { "" } else { ", no metrics" };
    publish::table(&format!("benches/server: {name}{metrics}"), text, writes);
}
