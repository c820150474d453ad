//! Converts environment variables to TOML text, with one line for each variable.

use std::collections::BTreeMap;

use toml::Value;

use crate::stack::StackHandle;
use crate::value::normalize_name;

use super::SettingsError;
use super::document::{Document, Origin};
use super::nesting::too_deep_at;

/// Separates the prefix, the stack, the layer and the setting in a variable's name.
const SEPARATOR: &str = "__";

/// Reads the variables that start with `prefix`.
pub(super) fn document(
    prefix: &str,
    variables: &BTreeMap<String, String>,
    stacks: &[StackHandle],
) -> Result<Document, SettingsError> {
    let mut lines = Vec::new();
    let mut names = Vec::new();
    for (name, value) in variables {
        let rest = name.strip_prefix(prefix).unwrap_or_default();
        if let Some(path) = rest.strip_prefix(SEPARATOR) {
            let keys: Vec<_> = path
                .split(SEPARATOR)
                .map(|key| quoted(&normalize_name(key)))
                .collect();
            lines.push(format!("{} = {}\n", keys.join("."), to_toml(value)));
            names.push(name.clone());
        } else if rest.starts_with('_') && names_a_layer(&normalize_name(rest), stacks) {
            let why = format!(
                "write two underscores between the names, as in {prefix}__STACK__PART__SETTING"
            );
            return Err(SettingsError::unreadable(why).in_variable(name));
        }
    }
    Document::parse(
        &Origin::Environment(prefix.to_owned()),
        lines.concat(),
        names,
    )
}

fn names_a_layer(name: &str, stacks: &[StackHandle]) -> bool {
    stacks.iter().any(|stack| {
        let prefix = normalize_name(stack.name()) + "_";
        name.strip_prefix(&prefix).is_some_and(|rest| {
            stack
                .parts()
                .iter()
                .any(|part| rest.starts_with(part.kind()))
        })
    })
}

/// Formats a variable's value as one line of TOML. Quotes the value if it is not valid TOML
/// already.
fn to_toml(value: &str) -> String {
    let value = value.trim().replace(['\r', '\n'], " ");
    // Such a value must not be parsed. The document rejects it, and names its variable.
    let is_too_deep = too_deep_at(&format!("name = {value}")).is_some();
    if is_too_deep || value.parse::<Value>().is_ok() {
        value
    } else {
        quoted(&value)
    }
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deep_value_is_rejected_with_its_variable() {
        let deep = format!("{{{} = ", ["a"; 79].join(".")).repeat(79) + "1" + &"}".repeat(79);
        let variables = BTreeMap::from([("STACKS__SHOP".to_owned(), deep)]);
        let error = document("STACKS", &variables, &[]).unwrap_err().to_string();
        assert!(error.starts_with("STACKS__SHOP"), "{error}");
        assert!(error.contains("nest too deeply"), "{error}");
    }
}
