//! The card of one stack on the page.

use std::fmt::{self, Display, Formatter};

use serde_json::Value;

use crate::layer::{DryRunCounts, LayerStats};

use super::chart::charts;
use super::overview::{Keys, StackView};
use super::page::Headline;
use super::part::PartView;
use super::problems::{KEYS_MAX, reasons};
use super::text::Escaped;
use super::traffic::Traffic;
use super::units::{Latency, Share, amount};

impl Display for StackView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (name, headline) = (&self.name, Headline::of_stack(self.state));
        let role = self.role.unwrap_or_default();
        write!(
            f,
            "<h3><span>{name} <small>{role}</small></span> {headline}</h3>"
        )?;
        self.write_dry_runs(f)?;
        let has_switch = self.parts.iter().any(|part| part.table == "switch");
        match &self.recent {
            Some(traffic) if has_switch && traffic.calls == 0 && traffic.chart.is_empty() => {
                f.write_str("<p>No call that the switch let pass has ended in 5 minutes.</p>")?;
            }
            Some(traffic) => traffic.fmt(f)?,
            None => {}
        }
        self.write_rows(f)?;
        let id = Escaped(name.as_str());
        if let Some(keys) = &self.keys {
            write_key_lists(f, keys, &id)?;
        }
        write!(f, r#"<details data-id="settings {id}">"#)?;
        f.write_str("<summary>Settings</summary>")?;
        for part in &self.parts {
            write_settings(f, &part.table, &part.settings)?;
        }
        f.write_str("</details>")
    }
}

impl StackView {
    /// Writes a box for each layer that is in a dry run.
    fn write_dry_runs(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for part in &self.parts {
            let Some(DryRunCounts {
                calls,
                would_reject,
            }) = part.dry_run
            else {
                continue;
            };
            write!(
                f,
                r#"<p class="trial"><b>Trial</b> of <i>{}</i>: "#,
                part.table
            )?;
            if calls == 0 {
                f.write_str("no calls in the last minute.")?;
            } else {
                let share = Share(would_reject, calls);
                write!(f, "would have rejected {share} in the last minute ")?;
                write!(f, "({would_reject} of {calls} calls).")?;
            }
            f.write_str(" It lets all calls pass.</p>")?;
        }
        Ok(())
    }

    /// Writes a row for the reasons of failures, and one for each layer.
    fn write_rows(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("<dl>")?;
        let traffic = self.recent.as_ref();
        if let Some(traffic) = traffic.filter(|traffic| !traffic.reasons.is_empty()) {
            write!(f, "<dt>reasons</dt><dd>{}</dd>", reasons(traffic))?;
        }
        // For a `PerKeyLayer`, `parts` has the layers of the stack that all keys beyond its
        // capacity share.
        if self.keys.is_none() {
            for row in self.stats() {
                write!(f, "<dt>{}</dt><dd>{}", row.label, Escaped(&row.text))?;
                for line in &row.details {
                    write!(f, "<br><small>{}</small>", Escaped(line))?;
                }
                f.write_str("</dd>")?;
            }
        } else if self.stats().iter().any(|stats| stats.has_calls) {
            f.write_str("<dt>other keys</dt><dd>")?;
            self.write_stats_line(f)?;
            f.write_str("</dd>")?;
        }
        for part in self.parts.iter().filter(|part| part.stats.is_none()) {
            write_time_limits(f, part, traffic.and_then(|traffic| traffic.attempt_p99))?;
        }
        f.write_str("</dl>")
    }

    /// Writes the stats of all layers on one line.
    fn write_stats_line(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (at, stats) in self.stats().into_iter().enumerate() {
            write!(f, "{}{stats}", if at == 0 { "" } else { "; " })?;
        }
        Ok(())
    }

    /// Returns the stats of the layers, sorted by label, which puts the circuit first.
    fn stats(&self) -> Vec<&LayerStats> {
        let parts = self.parts.iter();
        let mut all: Vec<_> = parts.filter_map(|part| part.stats.as_ref()).collect();
        all.sort_by_key(|stats| stats.label);
        all
    }
}

/// Writes the row of a layer that has no stats. The row shows the layer's time limits.
fn write_time_limits(
    f: &mut Formatter<'_>,
    part: &PartView,
    attempt_p99: Option<Latency>,
) -> fmt::Result {
    let (label, names, otherwise): (_, &[_], _) = match part.kind {
        "timeout" => ("timeout", &["limit"], "no limit"),
        "deadline" => ("deadline", &["total"], "no limit"),
        "deadline_server" => ("deadline", &["default_time", "max"], "as callers send it"),
        "body_timeout" => ("body", &["first", "idle", "total"], "no limit"),
        "request_body" => ("uploads", &["idle"], "no limit"),
        "deadline_client" => ("time left", &[], "sent with each attempt"),
        kind => (kind, &[], "on"),
    };
    write!(f, "<dt>{label}</dt><dd>")?;
    if part.settings.get("enabled") == Some(&Value::Bool(false)) {
        return f.write_str("off</dd>");
    }
    let value = |name: &str| {
        part.settings
            .get(name)?
            .as_str()
            .filter(|it| *it != "never")
    };
    let values = names.iter().filter_map(|name| Some((name, value(name)?)));
    let values = values.map(|(name, value)| format!("{} {value}", name.replace('_', " ")));
    match values.collect::<Vec<_>>().join(", ") {
        text if text.is_empty() => f.write_str(otherwise)?,
        text => Escaped(&text).fmt(f)?,
    }
    if let Some(p99) = attempt_p99.filter(|_| part.kind == "timeout") {
        write!(f, "; attempts: p99 {p99}")?;
        let limit = value("limit").and_then(|limit| humantime::parse_duration(limit).ok());
        if limit.is_some_and(|limit| p99.0.saturating_mul(4) >= limit.saturating_mul(3)) {
            f.write_str(r#", <b class="warn">near the limit</b>"#)?;
        }
    }
    f.write_str("</dd>")
}

impl Display for Traffic {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.calls == 0 && self.chart.is_empty() {
            return f.write_str("<p>No call has ended in the last 5 minutes.</p>");
        }
        let latency = |of: Option<Latency>| of.map_or_else(|| "–".to_owned(), |it| it.to_string());
        let class = |is_problem: bool, class| if is_problem { class } else { "" };
        let (failed, slow) = (self.failing.is_some(), self.slow.is_some());
        let share = Share(self.failed, self.calls);
        f.write_str(r#"<ul class="figures">"#)?;
        for (class, value, label) in [
            ("", amount(self.calls_per_second).to_string(), "calls/s"),
            (class(failed, "bad"), share.to_string(), "failed"),
            (class(slow, "warn"), latency(self.p50), "p50"),
            (class(slow, "warn"), latency(self.p99), "p99"),
        ] {
            write!(
                f,
                r#"<li><b class="{class}">{value}</b> <small>{label}</small></li>"#
            )?;
        }
        write!(f, "</ul>{}", charts(&self.chart))
    }
}

/// Writes the first few degraded keys, and an expandable list of the others.
fn write_key_lists(f: &mut Formatter<'_>, keys: &Keys, id: &Escaped<'_>) -> fmt::Result {
    let shown = keys.degraded.min(KEYS_MAX);
    write_key_list(f, keys.listed.iter().take(shown))?;
    let others @ 1.. = keys.total.saturating_sub(shown) else {
        return Ok(());
    };
    let label = if shown == 0 { "Keys" } else { "More keys" };
    write!(f, r#"<details data-id="keys {id}">"#)?;
    write!(f, "<summary>{label}: {others}</summary>")?;
    write_key_list(f, keys.listed.iter().skip(shown))?;
    if let more @ 1.. = keys.total.saturating_sub(keys.listed.len()) {
        write!(f, "<p>{more} more keys</p>")?;
    }
    f.write_str("</details>")
}

fn write_key_list<'a>(
    f: &mut Formatter<'_>,
    keys: impl Iterator<Item = &'a StackView>,
) -> fmt::Result {
    f.write_str(r#"<ul class="keys">"#)?;
    for key in keys {
        let headline = Headline::of_stack(key.state);
        write!(f, "<li><h4>{} {headline}</h4><p>", key.name)?;
        if let Some(traffic) = &key.recent {
            let rate = amount(traffic.calls_per_second);
            let failed = Share(traffic.failed, traffic.calls);
            write!(f, "{rate} calls/s, {failed} failed")?;
            if let Some(p99) = traffic.p99 {
                write!(f, ", p99 {p99}")?;
            }
            f.write_str("<br>")?;
        }
        key.write_stats_line(f)?;
        f.write_str("</p>")?;
        key.write_dry_runs(f)?;
        f.write_str("</li>")?;
    }
    f.write_str("</ul>")
}

impl Display for LayerStats {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.label, Escaped(&self.text))
    }
}

/// Writes settings with dotted names, as they can be written in a settings file.
fn write_settings(f: &mut Formatter<'_>, name: &str, value: &Value) -> fmt::Result {
    let Value::Object(fields) = value else {
        let line = format!("{name} = {value}");
        return write!(f, "<code>{}</code>", Escaped(&line));
    };
    for (field, value) in fields {
        write_settings(f, &format!("{name}.{field}"), value)?;
    }
    Ok(())
}
