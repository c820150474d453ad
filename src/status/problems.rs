//! The list at the top of the page: each problem, its start and its reason.

use std::fmt::{self, Display, Formatter};

use super::health::Readiness;
use super::overview::{Overview, StackView};
use super::page::Headline;
use super::results::Verdict;
use super::traffic::Traffic;
use super::units::Share;

const STACKS_MAX: usize = 10;
const KEYS_MAX: usize = 3;

pub(super) struct Problems<'a>(pub(super) &'a Overview);

impl Problems<'_> {
    pub(super) fn exist(&self) -> bool {
        let (mut checks, mut sources) = (self.0.checks.iter(), self.0.sources.iter());
        self.0.stacks_degraded > 0
            || checks.any(|check| check.verdict == Verdict::Fails)
            || sources.any(|source| source.error.is_some())
    }
}

impl Display for Problems<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(overview) = self;
        f.write_str(r#"<ul class="problems">"#)?;
        let checks = overview.checks.iter();
        for check in checks.filter(|check| check.verdict == Verdict::Fails) {
            let class = Headline::of_check(check).class;
            write!(f, r#"<li class="{class}">{check}</li>"#)?;
        }
        let listed = overview.stacks_degraded.min(STACKS_MAX);
        for stack in overview.worst_first().into_iter().take(listed) {
            let class = Headline::of_stack(stack.state).class;
            write!(f, r#"<li class="{class}"><strong>{}</strong>:"#, stack.name)?;
            explain(f, stack)?;
            f.write_str("</li>")?;
        }
        if let more @ 1.. = overview.stacks_degraded.saturating_sub(listed) {
            write!(f, r#"<li class="warn">More degraded stacks: {more}</li>"#)?;
        }
        for source in overview.sources.iter().filter(|it| it.error.is_some()) {
            write!(f, r#"<li class="warn">{source}</li>"#)?;
        }
        f.write_str("</ul>")?;
        if overview.status == Readiness::Ready {
            f.write_str("<p>This instance still gets requests: ")?;
            f.write_str("only an essential check takes it out of service.</p>")?;
        }
        Ok(())
    }
}

/// Writes the problems of a stack or of a key as sentences.
fn explain(f: &mut Formatter<'_>, stack: &StackView) -> fmt::Result {
    let limits = stack.parts.iter().filter(|part| part.degraded);
    for figures in limits.filter_map(|part| part.figures.as_ref()) {
        write!(f, " {figures}.")?;
    }
    if let Some(traffic) = &stack.recent {
        let mut parts = stack.parts.iter();
        let is_open = parts.any(|part| part.degraded && part.kind == "breaker");
        explain_calls(f, traffic, is_open)?;
    }
    let Some(keys) = stack.keys.as_ref().filter(|keys| keys.degraded > 0) else {
        return Ok(());
    };
    write!(f, " {} of {} keys degraded: ", keys.degraded, keys.total)?;
    let named = || keys.listed.iter().take(keys.degraded.min(KEYS_MAX));
    for (at, key) in named().enumerate() {
        write!(f, "{}{}", if at == 0 { "" } else { ", " }, key.name)?;
    }
    f.write_str("<ul>")?;
    for key in named() {
        write!(f, "<li>{}:", key.name)?;
        explain(f, key)?;
        f.write_str("</li>")?;
    }
    f.write_str("</ul>")
}

fn explain_calls(f: &mut Formatter<'_>, traffic: &Traffic, is_open: bool) -> fmt::Result {
    if let Some(since) = traffic.failing {
        write!(f, " Failing {since}. Last minute: {}.", Reasons(traffic))?;
        if let Some(age) = traffic.recovered {
            write!(f, " No failure for {age}.")?;
        }
    }
    if let Some(why) = traffic.last_attempt_failure.filter(|_| is_open) {
        write!(f, " Last failed attempts: {why}.")?;
    }
    if let Some(slow) = &traffic.slow {
        write!(f, " Slow {}: p50 is {}, ", slow.since, slow.median)?;
        write!(f, "and p99 was {} before.", slow.usual_p99)?;
    }
    Ok(())
}

/// The shares of the calls that did not succeed, by reason.
pub(super) struct Reasons<'a>(pub(super) &'a Traffic);

impl Display for Reasons<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (at, (why, calls)) in self.0.reasons.iter().enumerate() {
            let share = Share(*calls, self.0.calls);
            write!(f, "{}{share} {why}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}
