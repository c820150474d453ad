//! Two small charts of a stack's last five minutes, as inline SVG.

use std::fmt::{self, Display, Formatter};

use super::history::{CHART_SLOTS, Point, SLOT};
use super::units::{Latency, amount};

const HEIGHT: f64 = 30.0;

/// A series of bars: its CSS class, and a function that returns its value for a time slot.
type Bars = (&'static str, fn(&Point) -> f64);

/// Shows the charts of the calls and of their latency.
pub(super) fn charts(points: &[Point]) -> impl Display {
    fmt::from_fn(|f| {
        let calls = points.iter().map(|point| point.calls).max().unwrap_or(0);
        let p99 = points.iter().filter_map(|point| point.p99).max();
        let (calls, p99) = (f64::from(calls), p99.unwrap_or_default());
        f.write_str(r#"<div class="charts">"#)?;
        let bars: [Bars; 2] = [
            ("all", |point| point.calls.into()),
            ("failed", |point| point.failed.into()),
        ];
        write_chart(f, points, bars, calls)?;
        let rate = amount(calls / SLOT.as_secs_f64());
        write!(f, "<figcaption>calls/s, max {rate}</figcaption></figure>")?;
        let bars: [Bars; 2] = [
            ("all", |point| point.p99.unwrap_or_default().as_secs_f64()),
            ("p50", |point| point.p50.unwrap_or_default().as_secs_f64()),
        ];
        write_chart(f, points, bars, p99.as_secs_f64())?;
        let p99 = Latency(p99);
        write!(f, "<figcaption>p99, max {p99}</figcaption>")?;
        f.write_str("</figure></div>")
    })
}

/// Opens a `<figure>` and writes its chart. The second series of bars is in front of the first.
fn write_chart(f: &mut Formatter<'_>, points: &[Point], rows: [Bars; 2], top: f64) -> fmt::Result {
    write!(f, r#"<figure><svg viewBox="0 0 {CHART_SLOTS} {HEIGHT}" "#)?;
    f.write_str(r#"preserveAspectRatio="none" aria-hidden="true">"#)?;
    for (class, value) in rows {
        write!(f, r#"<path class="{class}" d=""#)?;
        for point in points.iter().filter(|point| value(point) > 0.0) {
            let height = (HEIGHT * value(point) / top).ceil();
            write!(f, "M{} {HEIGHT}v-{height}h1v{height}z", point.slot)?;
        }
        f.write_str(r#""/>"#)?;
    }
    f.write_str("</svg>")
}
