//! Draws the run as an SVG: the successful calls of both clients, and the load on their upstreams.

use std::fmt::{Result, Write as _};

use crate::PHASES;
use crate::record::{Record, STEPS, Span};

const LEFT: usize = 55;
/// The width of a second.
const SECOND: usize = 15;
const HEIGHT: f64 = 110.0;
const CLIENTS: [(&str, &str); 2] = [
    ("a timeout and three retries", "#d55e00"),
    ("with mainstay", "#0072b2"),
];

struct Panel {
    title: &'static str,
    top: f64,
    /// The value at the top.
    most: f64,
    ticks: &'static [(f64, &'static str)],
    value: fn(&Span) -> f64,
}

const PANELS: [Panel; 2] = [
    Panel {
        title: "Successful responses, as a share of the calls",
        top: 55.0,
        most: 1.1,
        ticks: &[(0.0, "0"), (0.5, "50 %"), (1.0, "100 %")],
        value: Span::goodput,
    },
    Panel {
        title: "Requests at the service, for each call",
        top: 200.0,
        most: 8.0,
        ticks: &[(0.0, "0"), (1.0, "1"), (4.0, "4"), (8.0, "8")],
        value: Span::amplification,
    },
];

pub(crate) fn draw(svg: &mut String, records: [&Record; 2]) -> Result {
    let seconds: usize = PHASES.iter().map(|(_, _, seconds)| seconds).sum();
    let right = LEFT + seconds * SECOND;
    let width = right + 15;
    writeln!(
        svg,
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="355" font-family="sans-serif" font-size="13">
<rect width="100%" height="100%" fill="white"/>"#
    )?;
    for ((client, colour), x) in CLIENTS.into_iter().zip([LEFT, LEFT + 230]) {
        writeln!(
            svg,
            r#"<text x="{x}" y="20" fill="{colour}">━ {client}</text>"#
        )?;
    }
    let mut second = 0;
    for (phase, _, length) in PHASES {
        let x = LEFT + second * SECOND;
        writeln!(
            svg,
            r#"<path d="M{x} 55v110m0 35v110" stroke="silver"/>
<text x="{x}" y="328" fill="gray">{second} s</text><text x="{x}" y="345">{phase}</text>"#
        )?;
        second += length;
    }
    for panel in PANELS {
        let y = |value: f64| panel.top + HEIGHT * (1.0 - (value / panel.most).min(1.0));
        let title = panel.title;
        let above = panel.top - 8.0;
        let label = LEFT - 6;
        writeln!(
            svg,
            r#"<text x="{LEFT}" y="{above}" font-weight="bold">{title}</text>"#
        )?;
        for &(value, text) in panel.ticks {
            let y = y(value);
            writeln!(
                svg,
                r#"<path d="M{LEFT} {y:.0}H{right}" stroke="gainsboro"/>
<text x="{label}" y="{y:.0}" dy="4" text-anchor="end" fill="gray">{text}</text>"#
            )?;
        }
        for (record, (_, colour)) in records.into_iter().zip(CLIENTS) {
            write!(
                svg,
                r#"<polyline fill="none" stroke="{colour}" stroke-width="2" points=""#
            )?;
            for second in 0..seconds {
                let span = record.span(second * STEPS, (second + 1) * STEPS);
                let x = LEFT + second * SECOND + SECOND / 2;
                write!(svg, "{x},{:.0} ", y((panel.value)(&span)))?;
            }
            writeln!(svg, r#""/>"#)?;
        }
    }
    writeln!(svg, "</svg>")
}
