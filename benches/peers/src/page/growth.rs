//! The growth of the cost, the memory, and the cost of a build.

use std::fmt::Write;
use std::fs;

use super::number;
use crate::driver::{Times, kept};
use crate::{builds, cases};

pub fn add(page: &mut String, times: &Times) {
    line!(page, "\n## Growth of the cost\n");
    line!(
        page,
        "Nanoseconds of one call on one thread, for growing numbers of the things that the row names. The cost of a layer"
    );
    line!(
        page,
        "should not grow. The small growth that remains comes from the processor's caches."
    );
    let all = cases::all();
    let mut last = ("", Vec::new());
    for case in all.iter().filter(|case| case.at.is_some()) {
        let same = all
            .iter()
            .filter(|other| other.row == case.row && other.library == case.library);
        let at: Vec<u64> = same.clone().filter_map(|other| other.at).collect();
        if case.at != at.first().copied() {
            continue;
        }
        if last != (case.row, at.clone()) {
            let heads: Vec<_> = at.iter().map(u64::to_string).collect();
            line!(
                page,
                "\n| {} | {} |",
                case.row.trim_start_matches("grow: "),
                heads.join(" | ")
            );
            line!(page, "|---|{}", "--:|".repeat(at.len()));
        }
        let cells = same.map(|case| number(times.median(&case.name(), |sample| sample.median)));
        line!(
            page,
            "| {} | {} |",
            case.library,
            cells.collect::<Vec<_>>().join(" | ")
        );
        last = (case.row, at);
    }
}

pub fn memory(page: &mut String) {
    line!(page, "\n## Memory\n");
    line!(
        page,
        "Bytes on the heap for a layer and its first service; the size of a service, which is the least that a clone"
    );
    line!(
        page,
        "takes; and the bytes of one more call in flight, with its boxed future and everything that it owns. The inner"
    );
    line!(page, "services never respond.\n");
    line!(page, "| Subject | crate | layer | service | one more |");
    line!(page, "|---|---|--:|--:|--:|");
    let text = fs::read_to_string(kept("memory.tsv")).unwrap_or_default();
    for entry in text.lines() {
        line!(page, "| {} |", entry.replace('\t', " | "));
    }
}

pub fn builds(page: &mut String) {
    line!(page, "\n## Cost of a build\n");
    line!(
        page,
        "The number of crates that a clean build compiles on this machine, including those for build scripts and macros,"
    );
    line!(
        page,
        "and its time in seconds (`cargo build --release`, one run, with dependencies fetched before).\n"
    );
    line!(page, "| Build | crates | s |");
    line!(page, "|---|--:|--:|");
    let builds = builds::read();
    for build in &builds {
        line!(
            page,
            "| {} | {} | {:.1} |",
            build.what,
            build.crates,
            build.seconds
        );
    }
}
