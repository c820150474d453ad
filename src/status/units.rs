//! Formats times, rates, percentages and failure reasons for the page and for JSON.

use std::fmt::{self, Display, Formatter};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Serialize, Serializer};

use crate::telemetry::Reason;
use crate::time::Age;

/// The date and time of day. Only for display.
#[derive(Clone, Copy, Debug)]
pub(super) struct Date(SystemTime);

impl Date {
    #[expect(clippy::disallowed_methods, reason = "people compare it with logs")]
    pub(super) fn now() -> Self {
        Self(SystemTime::now().max(UNIX_EPOCH))
    }

    /// Returns the moment that was `age` before this one.
    pub(super) fn before(self, age: Duration) -> Since {
        let date = self.0.checked_sub(age).unwrap_or(UNIX_EPOCH);
        Since(Self(date.max(UNIX_EPOCH)), Age(age))
    }

    fn rfc3339(self) -> String {
        humantime::format_rfc3339_seconds(self.0).to_string()
    }
}

/// Prints as `2025-01-31 23:59:00 UTC`. The alternate form leaves the date out.
impl Display for Date {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = self.rfc3339();
        let (day, time) = text.split_once('T').unwrap_or_default();
        if !f.alternate() {
            write!(f, "{day} ")?;
        }
        write!(f, "{} UTC", time.trim_end_matches('Z'))
    }
}

impl Serialize for Date {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.rfc3339())
    }
}

/// The moment at which a state, such as failing, began. It serializes as its age in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Since(Date, pub(super) Age);

impl Display for Since {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(date, age) = self;
        if age.0 < Duration::from_hours(12) {
            write!(f, "for {age} (since {date:#})")
        } else {
            write!(f, "for {age} (since {date})")
        }
    }
}

impl Serialize for Since {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.1.serialize(to)
    }
}

/// The duration of calls. It serializes as seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Latency(pub(super) Duration);

impl Display for Latency {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0.as_secs_f64() {
            seconds @ ..1.0 => write!(f, "{} ms", amount(1000.0 * seconds)),
            seconds => write!(f, "{} s", amount(seconds)),
        }
    }
}

impl Serialize for Latency {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_f64(self.0.as_secs_f64())
    }
}

/// Shows a number with two decimals below 1, one decimal below 10, and otherwise none.
pub(super) fn amount(number: f64) -> impl Display {
    fmt::from_fn(move |f| match number {
        ..=0.0 => f.write_str("0"),
        ..0.995 => write!(f, "{number:.2}"),
        ..9.95 => write!(f, "{number:.1}"),
        _ => write!(f, "{number:.0}"),
    })
}

/// A count and a total, printed as a percentage. Rounding never gives 0 % or 100 %.
pub(super) struct Share(pub(super) u32, pub(super) u32);

impl Display for Share {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(part, whole) = *self;
        match 100.0 * f64::from(part) / f64::from(whole) {
            _ if part == 0 => f.write_str("0 %"),
            _ if part >= whole => f.write_str("100 %"),
            ..0.1 => f.write_str("&lt; 0.1 %"),
            percent @ ..0.95 => write!(f, "{percent:.1} %"),
            percent => write!(f, "{:.0} %", percent.min(99.0)),
        }
    }
}

/// The reason of a failure as a label: `circuit_open`, `status_500`. The page shows it with spaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReasonLabel(pub(super) Reason);

impl ReasonLabel {
    pub(super) fn label(self) -> String {
        match self.0 {
            Reason::Rejected(kind) => kind.label().to_owned(),
            Reason::Response(Some(status)) if status.get() >= 100 => format!("status_{status}"),
            Reason::Response(Some(code)) => format!("grpc_status_{code}"),
            Reason::Response(None) => "failed_response".to_owned(),
            Reason::NoConnection => "no_connection".to_owned(),
            Reason::Error => "error".to_owned(),
            Reason::Cancelled => "cancelled".to_owned(),
            Reason::Panicked => "panicked".to_owned(),
        }
    }
}

impl Display for ReasonLabel {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Reason::Cancelled => f.write_str("given up by the caller"),
            _ => f.write_str(&self.label().replace('_', " ")),
        }
    }
}

impl Serialize for ReasonLabel {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.label())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_is_never_rounded_to_0_or_100() {
        let shares = [0, 1, 50, 5_000, 9_999, 10_000].map(|part| Share(part, 10_000).to_string());
        assert_eq!(
            shares.join(", "),
            "0 %, &lt; 0.1 %, 0.5 %, 50 %, 99 %, 100 %"
        );
    }

    #[test]
    fn old_state_is_shown_with_its_date() {
        let now = Date(UNIX_EPOCH + Duration::from_secs(100_000));
        let since = |seconds| now.before(Duration::from_secs(seconds)).to_string();
        assert_eq!(since(40), "for 40 s (since 03:46:00 UTC)");
        assert_eq!(since(200_000), "for 2 days (since 1970-01-01 00:00:00 UTC)");
    }
}
