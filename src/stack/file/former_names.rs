//! The former names of settings, which stored files may still have.

/// Renamed settings, as `(former name, current name)`.
const RENAMED_SETTINGS: &[(&str, &str)] = &[
    ("base", "base_delay"),
    ("delay_max", "max_delay"),
    ("elapsed_max", "max_elapsed"),
    ("volume_min", "min_calls"),
    ("wait_max", "max_wait"),
];

/// Returns the current name of a setting.
pub(super) fn current_name(name: &str) -> &str {
    let renamed = RENAMED_SETTINGS.iter().find(|(former, _)| *former == name);
    renamed.map_or(name, |(_, current)| current)
}
