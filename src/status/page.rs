//! The status page as HTML. [`Text`](super::text::Text) from users and peers escapes itself.

use std::fmt::{self, Display, Formatter};

use super::health::Readiness;
use super::overview::{Change, CheckView, Overview, SourceView, StackView, State};
use super::page_cache::Rendered;
use super::problems::Problems;
use super::results::HealthState;
use super::text::Escaped;

const TEMPLATE: &str = include_str!("page.html");
const EVENT_START: &str = "retry: 1000\ndata: ";

/// Returns the title of the page, and its content as a server-sent event.
pub(super) fn event(overview: &Overview) -> (String, String) {
    let service = Escaped(overview.identity.service.as_str());
    let title = format!("{service}: {}", Headline::of(overview).text);
    (title, format!("{EVENT_START}{overview}\n\n"))
}

/// Returns the whole page. `base` is the path from the page to the other routes.
pub(super) fn page(rendered: &Rendered, base: &str, nonce: &str) -> String {
    let event = String::from_utf8_lossy(&rendered.text);
    let content = event.trim_start_matches(EVENT_START).trim_end();
    let frame = TEMPLATE.replace("{nonce}", nonce);
    // A name in the content may look like a placeholder. With the replacements in this order, the
    // first match is always the template's own placeholder.
    frame
        .replacen("{base}", &Escaped(base).to_string(), 1)
        .replacen("{content}", content, 1)
        .replacen("{title}", &rendered.title, 1)
}

/// A health state, shown as a symbol and a word. Its colour adds no further information.
pub(super) struct Headline {
    pub(super) class: &'static str,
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
            Readiness::Ready if Problems(overview).exist() => {
                Self::new("warn", "!", "Ready, with problems")
            }
            Readiness::Ready => Self::new("good", "✓", "Ready"),
            Readiness::Starting => Self::new("", "…", "Not ready: starting"),
            Readiness::Failing => Self::new("bad", "✕", "Not ready: an essential check fails"),
            Readiness::Draining => Self::new("", "…", "Not ready: shutting down"),
        }
    }

    pub(super) const fn of_check(check: &CheckView) -> Self {
        match check.health_state {
            HealthState::Passes => Self::new("good", "✓", "Passes"),
            HealthState::Unknown => Self::new("", "…", "No result yet"),
            HealthState::Fails if check.essential => Self::new("bad", "✕", "Fails"),
            HealthState::Fails => Self::new("warn", "!", "Fails"),
        }
    }

    pub(super) const fn of_stack(state: State) -> Self {
        match state {
            State::Failing => Self::new("bad", "✕", "Failing"),
            State::Degraded => Self::new("warn", "!", "Degraded"),
            State::Healthy => Self::new("good", "✓", "OK"),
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
        let (headline, problems) = (Headline::of(self), Problems(self));
        let (service, instance) = (&self.identity.service, &self.identity.instance);
        write!(f, r#"<header><div role="status"><h1>{service} {headline}"#)?;
        write!(
            f,
            "</h1></div><p>{instance} · running for {} · ",
            self.uptime
        )?;
        write!(f, "<time>{}</time></p>", self.time)?;
        if problems.exist() {
            problems.fmt(f)?;
        }
        f.write_str("</header>")?;
        self.write_cards(f)?;
        write_section(f, "Checks", &self.checks)?;
        write_section(f, "Sources of settings", &self.sources)?;
        write_section(f, "Last changes", &self.changes)
    }
}

impl Overview {
    pub(super) fn worst_first(&self) -> Vec<&StackView> {
        let mut stacks: Vec<_> = self.stacks.iter().collect();
        stacks.sort_by_key(|stack| stack.state);
        stacks
    }

    fn write_cards(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.stacks.is_empty() {
            return Ok(());
        }
        f.write_str("<section><h2>Stacks <small>Figures of the last minute, charts of the ")?;
        f.write_str(r#"last five. Red: failed calls. Grey: p50.</small></h2><ul class="stacks">"#)?;
        for stack in self.worst_first() {
            write!(f, "<li>{stack}</li>")?;
        }
        f.write_str("</ul>")?;
        if let more @ 1.. = self.stacks_total.saturating_sub(self.stacks.len()) {
            write!(f, "<p>{more} more stacks</p>")?;
        }
        f.write_str("</section>")
    }
}

/// Writes a list under a heading, or nothing if it is empty.
fn write_section(f: &mut Formatter<'_>, title: &str, items: &[impl Display]) -> fmt::Result {
    if items.is_empty() {
        return Ok(());
    }
    write!(f, "<section><h2>{title}</h2><ul>")?;
    for item in items {
        write!(f, "<li>{item}</li>")?;
    }
    f.write_str("</ul></section>")
}

impl Display for CheckView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = if self.essential {
            "essential"
        } else {
            "informative"
        };
        let headline = Headline::of_check(self);
        write!(f, "<strong>{}</strong> {headline}", self.name)?;
        if let (HealthState::Fails, Some(since)) = (self.health_state, self.changed) {
            write!(f, " {since}")?;
        }
        if let Some(error) = &self.error {
            write!(f, ": {error}")?;
        }
        write!(f, " <small>{kind}</small>")
    }
}

impl Display for SourceView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "<strong>{}</strong>:", self.name)?;
        if let Some((since, error)) = self.rejected.zip(self.error.as_ref()) {
            write!(f, " Settings rejected {since}: {error}.")?;
        }
        match self.applied {
            Some(since) => write!(f, " Its last good settings apply {since}.")?,
            None => f.write_str(" None of its settings apply.")?,
        }
        for (at, table) in self.unused_tables.iter().enumerate() {
            let start = if at == 0 {
                " Tables without a stack:"
            } else {
                ","
            };
            write!(f, "{start} {table}")?;
        }
        Ok(())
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
