//! Finds the steps in the changelog. The suites of the companion crates use this file too.

const CHANGELOG: &str = include_str!("../../CHANGELOG.md");

/// A step: the last column of a table's row, or an item of the newest version's list.
#[derive(Clone, Copy)]
pub(crate) struct Row(&'static str);

impl Row {
    /// Returns the only item that has `change`, or the only row whose first column has it.
    #[track_caller]
    pub(crate) fn of(change: &str) -> Self {
        let rows = CHANGELOG.lines().filter_map(|line| {
            let (first, _) = line.split_once(" | ")?;
            let (_, last) = line.rsplit_once(" | ")?;
            first.contains(change).then_some(last)
        });
        let upgrade = CHANGELOG.split("\n### ").nth(1).unwrap();
        let items = upgrade.split("\n- ").skip(1);
        let items = items.filter_map(|item| item.split("\n\n").next());
        let rows: Vec<_> = rows.chain(items.filter(|it| it.contains(change))).collect();
        assert_eq!(rows.len(), 1, "rows of the changelog with {change:?}");
        Self(rows[0])
    }

    /// Asserts that one span of code in the step is `code`, apart from white space.
    #[track_caller]
    pub(crate) fn assert_code(self, code: &str) {
        let bare = |text: &str| text.replace([' ', '\n', '\\'], "");
        let mut spans = self.0.split('`').skip(1).step_by(2);
        let is_printed = spans.any(|span| bare(span) == bare(code));
        assert!(is_printed, "`{code}` is not in the step: {}", self.0);
    }

    /// Asserts that the step has these words.
    #[track_caller]
    pub(crate) fn assert_text(self, text: &str) {
        assert!(self.0.contains(text), "{text:?} is not in: {}", self.0);
    }
}
