//! The list at the top of the page: each problem, its start and its reason.

use std::fmt::{self, Display, Formatter};

use super::health::Readiness;
use super::overview::{Keys, Overview, StackView, State};
use super::page::Headline;
use super::results::HealthState;
use super::text::Escaped;
use super::traffic::Traffic;
use super::units::Share;

const STACKS_MAX: usize = 10;
pub(super) const KEYS_MAX: usize = 3;

pub(super) struct Problems<'a>(pub(super) &'a Overview);

impl Problems<'_> {
    pub(super) fn exist(&self) -> bool {
        let (mut checks, mut sources) = (self.0.checks.iter(), self.0.sources.iter());
        self.0.stacks_degraded > 0
            || checks.any(|check| check.health_state == HealthState::Fails)
            || sources.any(|source| source.error.is_some())
    }
}

impl Display for Problems<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(overview) = self;
        f.write_str(r#"<ul class="problems">"#)?;
        let checks = overview.checks.iter();
        for check in checks.filter(|check| check.health_state == HealthState::Fails) {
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

/// Writes the problems of a stack or of a key on one line, and their reasons on a second one.
fn explain(f: &mut Formatter<'_>, stack: &StackView) -> fmt::Result {
    let mut is_open = false;
    for part in stack.parts.iter().filter(|part| part.degraded) {
        is_open |= part.kind == "breaker";
        match &part.stats {
            // Show only the circuit's state. Its counts are on the stack's card.
            Some(circuit) if part.kind == "breaker" => {
                let state = circuit.text.split([',', ';']).next().unwrap_or_default();
                write!(f, " circuit {}.", Escaped(state))?;
            }
            Some(stats) => write!(f, " {stats}.")?,
            None => {}
        }
    }
    let keys = stack.keys.as_ref().filter(|keys| keys.degraded > 0);
    // The stack's totals include the calls of a failing key, so do not report those failures twice.
    let worst_key = keys.and_then(|keys| keys.listed.first());
    let is_explained = worst_key.is_some_and(|key| key.state == State::Failing);
    if let Some(traffic) = stack.recent.as_ref().filter(|_| !is_explained) {
        explain_calls(f, traffic, is_open)?;
    }
    keys.map_or(Ok(()), |keys| explain_keys(f, keys))
}

fn explain_calls(f: &mut Formatter<'_>, traffic: &Traffic, is_open: bool) -> fmt::Result {
    if let Some(since) = traffic.failing {
        write!(f, " Failing {since}.")?;
    }
    if let Some(slow) = &traffic.slow {
        write!(f, " Slow {}.", slow.since)?;
    }
    f.write_str(r#"<small class="why">"#)?;
    if traffic.failing.is_some() {
        write!(f, " Last minute: {}.", reasons(traffic))?;
    }
    if let Some(age) = traffic.failing.and(traffic.recovered) {
        write!(f, " No failure for {age}.")?;
    }
    if let Some(reason) = traffic.last_attempt_failure.filter(|_| is_open) {
        write!(f, " Last failed attempts: {reason}.")?;
    }
    if let Some(slow) = &traffic.slow {
        let (median, baseline) = (slow.median, slow.baseline_p99);
        write!(f, " p50 is {median}, and p99 was {baseline} before.")?;
    }
    f.write_str("</small>")
}

fn explain_keys(f: &mut Formatter<'_>, keys: &Keys) -> fmt::Result {
    write!(f, " {} of {} keys degraded: ", keys.degraded, keys.total)?;
    let named = keys.listed.iter().take(keys.degraded.min(KEYS_MAX));
    for (at, key) in named.enumerate() {
        write!(f, "{}{}:", if at == 0 { "" } else { " " }, key.name)?;
        explain(f, key)?;
    }
    Ok(())
}

/// Shows the shares of the calls that did not succeed, by reason.
pub(super) fn reasons(traffic: &Traffic) -> impl Display {
    fmt::from_fn(|f| {
        for (at, (reason, calls)) in traffic.reasons.iter().enumerate() {
            let share = Share(*calls, traffic.calls);
            write!(f, "{}{share} {reason}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    })
}
