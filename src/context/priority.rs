//! The importance of a call.

use super::{Carrier, Field, Scope};

/// The importance of a call, for layers that reject some of the calls under overload.
///
/// It travels with the call: attached to the request, or set for the task with
/// [`scope`](Self::scope). Between processes it travels in the field [`FIELD`](Self::FIELD).
///
/// ```
/// use mainstay::context::Priority;
///
/// # futures::executor::block_on(async {
/// let current = Priority::Critical.scope(async { Priority::current() }).await;
/// assert_eq!(current, Some(Priority::Critical));
/// # });
/// assert!(Priority::Critical > Priority::default());
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// No user waits for the result, as with a nightly report.
    Background,
    /// The caller can do without the result, such as a recommendation on a page.
    Low,
    /// The default.
    #[default]
    Normal,
    /// The calls for which the service exists, such as a payment.
    Critical,
}

impl Priority {
    /// The field that carries the priority: `x-request-priority`.
    ///
    /// Its value is `critical`, `normal`, `low` or `background`.
    pub const FIELD: Field = Field::known("x-request-priority");

    /// All levels, the lowest first.
    pub(crate) const ALL: [Self; 4] = [Self::Background, Self::Low, Self::Normal, Self::Critical];

    /// Returns the priority of the running code, if one is set.
    pub fn current() -> Option<Self> {
        super::ambient::priority()
    }

    /// Sets this priority for the calls that `future` makes.
    ///
    /// A spawned task starts without a priority.
    pub const fn scope<F: Future>(self, future: F) -> Scope<F, Self> {
        Scope::new(self, future)
    }

    /// Reads the priority from the fields of a message. Returns `None` if there is no such field.
    ///
    /// An unknown value, or more than one value, gives the default priority. A server must not read
    /// the field of callers that it does not trust.
    pub fn read(carrier: &impl Carrier) -> Option<Self> {
        let mut values = carrier.get_all(Self::FIELD);
        let value = values.next()?;
        let is_single = values.next().is_none();
        let mut levels = Self::ALL.into_iter();
        let level = levels.find(|level| is_single && level.name().as_bytes() == value);
        Some(level.unwrap_or_default())
    }

    /// Writes the priority to the fields of a message, and replaces the one that is there.
    pub fn write(self, carrier: &mut impl Carrier) {
        carrier.set(Self::FIELD, self.name().as_bytes());
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Background => "background",
            Self::Low => "low",
            Self::Normal => "normal",
            Self::Critical => "critical",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Message(Vec<Vec<u8>>);

    impl Carrier for Message {
        fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
            assert_eq!(field.name(), "x-request-priority");
            self.0.iter().map(Vec::as_slice)
        }

        fn set(&mut self, _field: Field, value: &[u8]) {
            self.0 = vec![value.to_vec()];
        }

        fn remove(&mut self, _field: Field) {
            self.0.clear();
        }
    }

    #[test]
    fn each_priority_is_read_as_it_was_written() {
        let mut message = Message(vec![b"low".to_vec(), b"low".to_vec()]);
        for level in Priority::ALL {
            level.write(&mut message);
            assert_eq!(message.0.len(), 1);
            assert_eq!(Priority::read(&message), Some(level));
        }
    }

    #[test]
    fn unknown_value_is_read_as_the_default_priority() {
        assert_eq!(Priority::read(&Message(vec![])), None);
        let long = "critical".repeat(1000);
        for value in [
            "",
            "Critical",
            " critical",
            "critical ",
            "critical,low",
            "criticall",
            "0",
            "\0",
            "é",
            &long,
        ] {
            let message = Message(vec![value.into()]);
            assert_eq!(Priority::read(&message), Some(Priority::Normal), "{value}");
        }
        let twice = Message(vec![b"critical".to_vec(), b"critical".to_vec()]);
        assert_eq!(Priority::read(&twice), Some(Priority::Normal));
    }

    #[test]
    fn priorities_are_ordered_by_importance() {
        assert!(Priority::ALL.is_sorted());
        assert_eq!(Priority::default(), Priority::Normal);
    }
}
