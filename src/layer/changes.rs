//! Describes a change of settings for the log, such as `attempts: 3 -> 4`.
//!
//! The values come from the `Debug` text of the config, because serde is an optional feature.

use std::fmt::Debug;
use std::time::Duration;

use crate::telemetry::{Labels, event};

/// The indentation of a struct's own fields in the text of `{:#?}`.
const INDENT: &str = "    ";

/// One field of a config.
struct Setting {
    name: String,
    value: String,
}

/// Logs the settings that differ between two configs of a layer.
pub(crate) fn log_change<C: Debug>(labels: &Labels, old: &C, new: &C) {
    let changes = describe(old, new);
    event(
        labels,
        "the layer was reconfigured",
        format_args!("{changes}"),
    );
}

fn describe(old: &dyn Debug, new: &dyn Debug) -> String {
    let changes: Vec<_> = settings(old)
        .into_iter()
        .zip(settings(new))
        .filter(|(old, new)| old.value != new.value)
        .map(|(old, new)| format!("{}: {} -> {}", new.name, old.value, new.value))
        .collect();
    if changes.is_empty() {
        return "no setting changed".to_owned();
    }
    changes.join("; ")
}

/// Returns the fields of a struct, each with its value on one line.
fn settings(config: &dyn Debug) -> Vec<Setting> {
    let text = format!("{config:#?}");
    let mut settings: Vec<Setting> = Vec::new();
    for line in text.lines().filter_map(|line| line.strip_prefix(INDENT)) {
        let field = line.split_once(": ").filter(|_| !line.starts_with(' '));
        if let Some((name, value)) = field {
            settings.push(Setting {
                name: name.to_owned(),
                value: value.to_owned(),
            });
        } else if let Some(setting) = settings.last_mut() {
            setting.value.push(' ');
            setting.value.push_str(line.trim_start());
        }
    }
    for setting in &mut settings {
        setting.value = plain(&setting.value);
    }
    settings
}

/// Makes the `{:#?}` text of a value readable on one line. Removes trailing commas and `Some`, and
/// writes `None` and `Duration::MAX` as words.
fn plain(value: &str) -> String {
    let value = value
        .trim_end_matches(',')
        .replace("( ", "(")
        .replace("[ ", "[")
        .replace(", )", ")")
        .replace(", ]", "]")
        .replace(", }", " }")
        .replace(&format!("{:?}", Duration::MAX), "never");
    if value == "None" {
        return "not set".to_owned();
    }
    let inside = value
        .strip_prefix("Some(")
        .and_then(|rest| rest.strip_suffix(')'));
    inside.unwrap_or(&value).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default)]
    #[expect(dead_code, reason = "only `Debug` reads the fields")]
    struct Config {
        attempts: u32,
        limit: Duration,
        ramp: Option<Duration>,
        windows: Vec<Window>,
    }

    #[derive(Debug)]
    #[expect(dead_code, reason = "only `Debug` reads the fields")]
    struct Window {
        calls: u32,
        buckets: u32,
    }

    #[test]
    fn only_changed_settings_are_named() {
        let old = Config::default();
        let new = Config {
            attempts: 4,
            ..Config::default()
        };
        assert_eq!(describe(&old, &new), "attempts: 0 -> 4");
        assert_eq!(describe(&old, &old), "no setting changed");
    }

    #[test]
    fn nested_values_are_plain_and_on_one_line() {
        let new = Config {
            attempts: 0,
            limit: Duration::MAX,
            ramp: Some(Duration::from_secs(2)),
            windows: vec![Window {
                calls: 9,
                buckets: 3,
            }],
        };
        assert_eq!(
            describe(&Config::default(), &new),
            "limit: 0ns -> never; ramp: not set -> 2s; \
             windows: [] -> [Window { calls: 9, buckets: 3 }]"
        );
    }
}
