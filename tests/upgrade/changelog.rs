//! Finds the newest upgrade steps in the changelog.

const CHANGELOG: &str = include_str!("../../CHANGELOG.md");

/// An item of the newest list of steps.
#[derive(Clone, Copy)]
pub(crate) struct Row(&'static str);

impl Row {
    /// Returns the only item that has `change`.
    #[track_caller]
    pub(crate) fn of(change: &str) -> Self {
        let mut sections = CHANGELOG.split("\n### ");
        let upgrade = sections.find(|it| it.starts_with("Upgrade\n")).unwrap();
        let items = upgrade.split("\n- ").skip(1);
        let items = items.filter_map(|item| item.split("\n\n").next());
        let found: Vec<_> = items.filter(|it| it.contains(change)).collect();
        assert_eq!(found.len(), 1, "steps of the changelog with {change:?}");
        Self(found[0])
    }

    /// Asserts that one span of code in the step is `code`, apart from white space.
    #[track_caller]
    pub(crate) fn assert_code(self, code: &str) {
        let bare = |text: &str| text.replace([' ', '\n', '\\'], "");
        let mut spans = self.0.split('`').skip(1).step_by(2);
        let is_printed = spans.any(|span| bare(span) == bare(code));
        assert!(is_printed, "`{code}` is not in the step: {}", self.0);
    }
}
