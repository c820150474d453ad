//! Parses a cron expression, and explains the syntax of other schedulers.

use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule, Year};

/// Parses an expression with one space between its fields. The error is the cause, for the user.
pub(super) fn parse(expression: &str) -> Result<Cron, String> {
    let fields: Vec<_> = expression.split(' ').map(without_steps_of_one).collect();
    let fields: Vec<_> = fields.iter().map(String::as_str).collect();
    parse_fields(&fields).map_err(|error| cause(&fields).unwrap_or_else(|| error.to_string()))
}

/// croner takes `*/1` for a list of all days, so `0 9 */1 * MON` would run on each of them.
fn without_steps_of_one(field: &str) -> String {
    let entries = field.split(',').map(|entry| match entry.split_once('/') {
        Some((wildcard @ ("*" | "?"), step)) if step.trim_start_matches('0') == "1" => wildcard,
        _ => entry,
    });
    entries.collect::<Vec<_>>().join(",")
}

fn parse_fields(fields: &[&str]) -> Result<Cron, CronError> {
    // With croner's default rule, `0 2,14 * * *` would lose a run in spring.
    let parser = CronParser::builder()
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .year(Year::Disallowed)
        .build();
    parser.parse(&fields.join(" "))
}

/// Returns the cause of an error, where croner's own text would mislead.
fn cause(fields: &[&str]) -> Option<String> {
    let first = fields.first()?.to_ascii_uppercase();
    if first == "@EVERY" {
        return Some("`@every` is not supported; use `Schedule::every`".into());
    }
    if let Some((name @ ("CRON_TZ" | "TZ"), _)) = first.split_once('=') {
        return Some(format!(
            "`{name}=` is not supported; the zone is the second argument of `Schedule::cron`"
        ));
    }
    let range = backward_range(fields)?;
    Some(format!(
        "the range `{range}` runs backwards; split it in two, as in `FRI-SAT,SUN-MON`"
    ))
}

/// Returns the first range that is valid only if its ends change places.
fn backward_range<'a>(fields: &[&'a str]) -> Option<&'a str> {
    // A long text is no expression, and each of its ranges would be parsed again.
    if fields.len() > 6 {
        return None;
    }
    fields.iter().enumerate().find_map(|(position, field)| {
        let is_valid = |range: &str| {
            let alone = (0..fields.len()).map(|it| if it == position { range } else { "*" });
            parse_fields(&alone.collect::<Vec<_>>()).is_ok()
        };
        field.split([',', '/']).find(|range| {
            let reversed = range
                .split_once('-')
                .map(|(from, to)| format!("{to}-{from}"));
            reversed.is_some_and(|reversed| is_valid(&reversed) && !is_valid(range))
        })
    })
}
