//! The status page as HTML. [`Text`](super::text::Text) from users and peers escapes itself.

use std::fmt::{self, Display, Formatter};

use serde_json::Value;

use crate::layer::Figures;

use super::health::Readiness;
use super::overview::{Change, CheckView, Keys, Overview, StackView};
use super::results::Verdict;
use super::text::Escaped;

const TEMPLATE: &str = include_str!("page.html");

/// Returns the whole page. `base` is the path from the page to the other routes.
pub(super) fn page(overview: &Overview, base: &str, nonce: &str) -> String {
    let page = TEMPLATE
        .replace("{nonce}", nonce)
        .replace("{title}", Headline::of(overview).text)
        .replace("{base}", &Escaped(base).to_string());
    // Last, because names may contain the marks above.
    page.replacen("{content}", &overview.to_string(), 1)
}

/// A state as a symbol and a word. The colour only repeats them.
struct Headline {
    class: &'static str,
    symbol: &'static str,
    text: &'static str,
}

impl Headline {
    const fn new(class: &'static str, symbol: &'static str, text: &'static str) -> Self {
        Self {
            class,
            symbol,
            text,
        }
    }

    fn of(overview: &Overview) -> Self {
        match overview.status {
            Readiness::Ready if overview.has_problems() => {
                Self::new("warn", "!", "Ready, with problems")
            }
            Readiness::Ready => Self::new("good", "✓", "Ready"),
            Readiness::Starting => Self::new("", "…", "Not ready: starting"),
            Readiness::Failing => Self::new("bad", "✕", "Not ready: an essential check fails"),
            Readiness::Draining => Self::new("", "…", "Not ready: shutting down"),
        }
    }

    const fn of_check(check: &CheckView) -> Self {
        match check.verdict {
            Verdict::Passes => Self::new("good", "✓", "Passes"),
            Verdict::Unknown => Self::new("", "…", "No result yet"),
            Verdict::Fails if check.essential => Self::new("bad", "✕", "Fails"),
            Verdict::Fails => Self::new("warn", "!", "Fails"),
        }
    }

    const fn of_stack(is_degraded: bool) -> Self {
        if is_degraded {
            Self::new("warn", "!", "Degraded")
        } else {
            Self::new("good", "✓", "OK")
        }
    }
}

impl Display for Headline {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            class,
            symbol,
            text,
        } = self;
        write!(
            f,
            r#"<b class="{class}"><span aria-hidden="true">{symbol}</span> {text}</b>"#
        )
    }
}

impl Display for Overview {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let headline = Headline::of(self);
        write!(f, r#"<header><div role="status"><h1>{headline}</h1></div>"#)?;
        write!(f, "<p>Running for {}.</p>", self.uptime)?;
        if self.has_problems() {
            self.problems(f)?;
        }
        f.write_str("</header>")?;
        section(f, "Checks", "checks", &self.checks)?;
        section(f, "Stacks", "stacks", &self.stacks)?;
        section(f, "Last changes", "changes", &self.changes)
    }
}

impl Overview {
    fn has_problems(&self) -> bool {
        self.checks.iter().any(CheckView::fails) || self.stacks.iter().any(StackView::is_degraded)
    }

    fn problems(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(r#"<ul class="problems">"#)?;
        for check in self.checks.iter().filter(|check| check.fails()) {
            write!(f, "<li>{check}</li>")?;
        }
        for stack in &self.stacks {
            let degraded = stack.parts.iter().filter(|part| part.degraded);
            for part in degraded.filter_map(|part| part.figures.as_ref()) {
                write!(f, "<li><strong>{}</strong>: {part}</li>", stack.name)?;
            }
            if let Some(keys) = stack.keys.as_ref().filter(|keys| keys.degraded > 0) {
                write!(f, "<li><strong>{}</strong>: ", stack.name)?;
                write!(f, "{} of {} keys degraded", keys.degraded, keys.total)?;
                for (at, key) in keys.listed.iter().take(keys.degraded.min(3)).enumerate() {
                    write!(f, "{}{}", if at == 0 { ": " } else { ", " }, key.name)?;
                }
                f.write_str("</li>")?;
            }
        }
        f.write_str("</ul>")?;
        if self.status == Readiness::Ready {
            f.write_str(
                "<p>This instance still gets requests. If it left service because of a shared \
                 dependency, all others would leave with it.</p>",
            )?;
        }
        Ok(())
    }
}

/// Writes a list under a heading, or nothing if it is empty.
fn section(f: &mut Formatter<'_>, title: &str, class: &str, items: &[impl Display]) -> fmt::Result {
    if items.is_empty() {
        return Ok(());
    }
    write!(f, r#"<section><h2>{title}</h2><ul class="{class}">"#)?;
    for item in items {
        write!(f, "<li>{item}</li>")?;
    }
    f.write_str("</ul></section>")
}

impl CheckView {
    fn fails(&self) -> bool {
        self.verdict == Verdict::Fails
    }
}

impl Display for CheckView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = if self.essential {
            "essential"
        } else {
            "informative"
        };
        write!(
            f,
            "<strong>{}</strong> {}",
            self.name,
            Headline::of_check(self)
        )?;
        if let (true, Some(turned)) = (self.fails(), self.turned) {
            write!(f, " for {turned}")?;
        }
        if let Some(error) = &self.error {
            write!(f, ": {error}")?;
        }
        write!(f, " <small>{kind}</small>")
    }
}

impl Display for StackView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let headline = Headline::of_stack(self.is_degraded());
        write!(f, "<h3>{} {headline}</h3>", self.name)?;
        match &self.keys {
            None => self.figures(f)?,
            Some(keys) => {
                keys.fmt(f)?;
                // These are the parts of the keys without room.
                if self.shown().iter().any(|figures| figures.has_calls) {
                    f.write_str("<h4>All other keys</h4>")?;
                    self.figures(f)?;
                }
            }
        }
        f.write_str("<details><summary>Settings</summary>")?;
        for part in &self.parts {
            settings(f, part.kind, &part.settings)?;
        }
        f.write_str("</details>")
    }
}

impl StackView {
    fn figures(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("<dl>")?;
        for Figures { label, text, .. } in self.shown() {
            write!(f, "<dt>{label}</dt><dd>{}</dd>", Escaped(text))?;
        }
        f.write_str("</dl>")
    }

    /// Returns the figures of the parts, by name: the circuit is first.
    fn shown(&self) -> Vec<&Figures> {
        let parts = self.parts.iter();
        let mut shown: Vec<_> = parts.filter_map(|part| part.figures.as_ref()).collect();
        shown.sort_by_key(|figures| figures.label);
        shown
    }
}

impl Display for Keys {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(r#"<ul class="keys">"#)?;
        for key in &self.listed {
            let headline = Headline::of_stack(key.is_degraded());
            write!(f, "<li><h4>{} {headline}</h4><p>", key.name)?;
            for (at, part) in key.shown().into_iter().enumerate() {
                write!(f, "{}{part}", if at == 0 { "" } else { "; " })?;
            }
            f.write_str("</p></li>")?;
        }
        f.write_str("</ul>")?;
        match self.total.saturating_sub(self.listed.len()) {
            0 => Ok(()),
            more => write!(f, "<p>{more} more keys</p>"),
        }
    }
}

impl Display for Figures {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.label, Escaped(&self.text))
    }
}

impl Display for Change {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} ago: <strong>{}</strong>", self.age, self.name)?;
        if let Some(key) = &self.key {
            write!(f, " {key}")?;
        }
        write!(f, " {}", self.event)
    }
}

/// Writes settings with dotted names, as they may stand in a settings file.
fn settings(f: &mut Formatter<'_>, name: &str, value: &Value) -> fmt::Result {
    let Value::Object(fields) = value else {
        return write!(f, "<code>{name} = {}</code>", Escaped(&value.to_string()));
    };
    for (field, value) in fields {
        settings(f, &format!("{name}.{field}"), value)?;
    }
    Ok(())
}
