//! The schema and the layers in `docs/settings.toml` are generated from `docs/stacks.toml`.
//!
//! The sample gives the names, defaults and descriptions. The forms that a setting accepts are
//! found by trying them. After a change, run this test with `MAINSTAY_OVERWRITE=1`.

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

use mainstay::stack::{PartConfig, Preset};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::file_sample::UNSET;

/// The sections of `docs/settings.toml` after this line are generated.
const MARK: &str =
    "# The layers. These sections are generated from stacks.toml: change them there.\n";

const ENABLED: &str = "false: calls pass through, as if the layer were not there";

/// The table of one layer in the sample.
pub(crate) struct Table {
    pub(crate) kind: String,
    comment: String,
    pub(crate) settings: Vec<Setting>,
}

pub(crate) struct Setting {
    pub(crate) name: String,
    /// The value as it is written.
    text: String,
    comment: String,
}

/// Returns the layers of the sample, in its order.
pub(crate) fn tables() -> Vec<Table> {
    let mut tables: Vec<Table> = Vec::new();
    for line in read("stacks.toml").lines() {
        let (code, comment) = line.split_once(" # ").unwrap_or((line, ""));
        let header = code.strip_prefix('[').and_then(|code| code.split_once('.'));
        let setting = code.trim_start_matches("# ").split_once(" = ");
        let setting = setting.filter(|(name, _)| !name.contains(' '));
        if let Some((_, kind)) = header {
            assert!(!comment.is_empty(), "{line} has no comment");
            tables.push(Table {
                kind: kind.trim_end_matches(']').to_owned(),
                comment: comment.to_owned(),
                settings: Vec::new(),
            });
        } else if let (Some((name, text)), Some(table)) = (setting, tables.last_mut()) {
            let has_comment = !comment.is_empty();
            assert!(has_comment || name == "enabled", "{line} has no comment");
            table.settings.push(Setting {
                name: name.to_owned(),
                text: text.to_owned(),
                comment: if has_comment { comment } else { ENABLED }.to_owned(),
            });
        }
    }
    tables
}

/// Reads one value in the form of TOML.
pub(crate) fn parse(text: &str) -> Option<Value> {
    let mut table: Map<_, _> = toml::from_str(&format!("value = {text}")).ok()?;
    table.remove("value")
}

fn schema(tables: &[Table]) -> Value {
    let presets = names(&Preset::deserialize(json!("?")).unwrap_err());
    let mut parts = json!({
        "preset": { "description": "Replaces the settings of timeout, retry, breaker and deadline.", "enum": presets },
        "optional": { "description": "The stack or its parts may be built later, or not at all.", "type": "boolean" },
        "keys": { "description": "A table for each key of a `PerKeyLayer`.", "type": "object", "additionalProperties": refer("stack") },
    });
    for table in tables {
        let settings = table.settings.iter();
        let settings = settings.map(|setting| (setting.name.clone(), describe(table, setting)));
        parts[&table.kind] = json!({
            "description": sentence(&table.comment),
            "additionalProperties": false,
            "properties": settings.collect::<Map<_, _>>(),
        });
    }
    let count = json!({ "type": "integer", "minimum": 1, "maximum": u32::MAX });
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "$comment": "Generated from stacks.toml by tests/stack/file_generated.rs.",
        "title": "Settings of stacks",
        "description": "Each table has the name of a stack. A setting that is left out stays as the code has it.",
        "type": "object",
        "additionalProperties": refer("stack"),
        "definitions": {
            "stack": { "type": "object", "additionalProperties": false, "properties": parts },
            "rate": {
                "type": "object",
                "additionalProperties": false,
                "required": ["count", "period"],
                "properties": { "count": count, "period": refer("duration"), "burst": count },
            },
            "duration": {
                "description": "Such as \"250ms\" or \"1m 30s\"; \"never\" is no limit.",
                "type": "string",
                "pattern": r"^\s*([Nn][Ee][Vv][Ee][Rr]|([0-9.]+\s*[A-Za-zµ]+\s*)+)$",
            },
            "ratio": {
                "description": "Such as 0.2 or \"20%\".",
                "type": ["number", "string"],
                "minimum": 0,
                "maximum": 1,
                "pattern": r"^\s*[0-9.]+\s*%$",
            },
        },
    })
}

/// Returns the schema of one setting.
fn describe(table: &Table, setting: &Setting) -> Value {
    let read =
        |value: Value| PartConfig::deserialize(json!({ &table.kind: { &setting.name: value } }));
    let accepts = |value: Value| read(value).is_ok();
    let mut forms = Vec::new();
    for (example, form) in [
        (json!(true), json!({ "type": "boolean" })),
        (json!("1s"), refer("duration")),
        (json!("20%"), refer("ratio")),
        (json!("off"), json!({ "const": "off" })),
    ] {
        forms.extend(accepts(example).then_some(form));
    }
    if accepts(json!(2.5)) {
        forms.push(json!({ "type": "number", "minimum": 1 }));
    } else if accepts(json!(2)) {
        let is_valid = |number: u32| read(json!(number)).is_ok_and(|read| read.validate().is_ok());
        let (largest, config) = [u32::MAX, u16::MAX.into(), u8::MAX.into()]
            .into_iter()
            .find_map(|largest| Some((largest, read(json!(largest)).ok()?)))
            .expect(&setting.name);
        let range = config.validate().err().map(|error| error.allowed());
        let stated =
            range.and_then(|range| range.split_once("..= ")?.1.replace('_', "").parse().ok());
        let (minimum, maximum) = (u32::from(!is_valid(0)), stated.unwrap_or(largest));
        forms.push(json!({ "type": "integer", "minimum": minimum, "maximum": maximum }));
    }
    if accepts(json!([{ "count": 1, "period": "1s" }])) {
        let mut rates = vec![refer("rate")];
        rates.extend(accepts(json!(["1/s"])).then(|| json!({ "type": "string" })));
        forms.push(json!({ "type": "array", "maxItems": 4, "items": { "anyOf": rates } }));
        forms.extend(rates);
    }
    if setting.text == "[]" && accepts(json!([402])) {
        forms.push(json!({ "type": "array", "items": { "type": "integer" } }));
    }
    if accepts(json!({ "any name": 0 })) {
        let count = json!({ "type": "integer", "minimum": 0 });
        forms.push(json!({ "type": "object", "additionalProperties": count }));
    }
    let mut choices = names(&read(json!("?")).unwrap_err());
    choices.retain(|name| accepts(json!(name)));
    forms.extend((!choices.is_empty()).then(|| json!({ "enum": choices })));
    let examples = [&setting.text, &setting.comment].map(|text| inline_tables(text));
    let examples = examples.into_iter().flatten();
    let examples =
        examples.filter(|example| !setting.text.starts_with('[') && accepts(example.clone()));
    let examples = examples.filter(|example| *example != json!({}));
    forms.extend(examples.map(|example| shape(&example)));

    assert!(!forms.is_empty(), "no form of {} is known", setting.name);
    // Beside `$ref`, all other keys would be ignored.
    let mut schema = match &forms[..] {
        [form] if form.get("$ref").is_none() => form.clone(),
        _ => json!({ "anyOf": forms }),
    };
    schema["description"] = sentence(&setting.comment).into();
    if !UNSET.contains(&setting.name.as_str()) {
        schema["default"] = parse(&setting.text).expect(&setting.name);
    }
    schema
}

/// Returns the names in serde's message about an unknown choice.
fn names(error: &serde_json::Error) -> Vec<String> {
    let message = error.to_string();
    let known = message.strip_prefix("unknown variant `?`").unwrap_or("");
    let names = known.split('`').skip(1).step_by(2);
    names.map(str::to_owned).collect()
}

/// Returns the tables in a text, such as `{ count = { calls = 100 } }`.
fn inline_tables(text: &str) -> Vec<Value> {
    let starts = text.match_indices('{').map(|(start, _)| &text[start..]);
    let table = |rest: &str| {
        rest.match_indices('}')
            .find_map(|(end, _)| parse(&rest[..=end]))
    };
    starts.filter_map(table).collect()
}

/// Returns the schema of values that look like this one.
fn shape(example: &Value) -> Value {
    match example {
        Value::Object(keys) => {
            let shapes = keys.iter().map(|(key, value)| (key.clone(), shape(value)));
            json!({
                "type": "object",
                "additionalProperties": false,
                "required": keys.keys().collect::<Vec<_>>(),
                "properties": shapes.collect::<Map<_, _>>(),
            })
        }
        Value::String(_) => refer("duration"),
        number if number.is_f64() => refer("ratio"),
        _ => json!({ "type": "integer", "minimum": 1 }),
    }
}

fn refer(definition: &str) -> Value {
    json!({ "$ref": format!("#/definitions/{definition}") })
}

fn sentence(comment: &str) -> String {
    let is_value = comment.starts_with("true") || comment.starts_with("false");
    let (first, rest) = comment.split_at(usize::from(!is_value));
    format!("{}{rest}.", first.to_uppercase())
}

/// Writes JSON with one line for each setting, so that a change is easy to review.
fn layout(value: &Value, depth: usize) -> String {
    match value {
        Value::Object(keys) if depth < 6 && (depth < 2 || value.to_string().len() > 200) => {
            let mut keys: Vec<_> = keys.iter().collect();
            keys.sort_by_key(|(key, _)| *key);
            let indent = "  ".repeat(depth);
            let line = |(key, value)| format!("{indent}  \"{key}\": {}", layout(value, depth + 1));
            let lines: Vec<_> = keys.into_iter().map(line).collect();
            format!("{{\n{}\n{indent}}}", lines.join(",\n"))
        }
        other => other.to_string(),
    }
}

/// Returns the sections of single layers. Their defaults are not derived from each other.
fn sections(tables: &[Table]) -> String {
    let mut text = String::new();
    for Table { kind, settings, .. } in tables {
        writeln!(text, "\n[{kind}]").unwrap();
        let default = PartConfig::deserialize(json!({ kind: {} })).expect(kind);
        for setting in settings {
            let (name, value) = (&setting.name, parse(&setting.text));
            let read = PartConfig::deserialize(json!({ kind: { name: value } })).expect(name);
            let own = json!(default)[kind].get(name).cloned();
            let value = match own {
                Some(own) if read != default => own.to_string(),
                _ => setting.text.clone(),
            };
            if !UNSET.contains(&name.as_str()) {
                let shown = PartConfig::deserialize(json!({ kind: { name: parse(&value) } }));
                assert_eq!(shown.expect(name), default, "{kind}.{name}");
            }
            let clauses = setting.comment.split("; ");
            let clauses = clauses.filter(|clause| !clause.starts_with("follows "));
            let comment = clauses.collect::<Vec<_>>().join("; ");
            if setting.comment != ENABLED {
                writeln!(text, "# {name} = {value} # {comment}").unwrap();
            }
        }
    }
    text
}

fn path(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("docs")
        .join(name)
}

fn read(name: &str) -> String {
    let text = fs::read_to_string(path(name)).expect(name);
    text.replace("\r\n", "\n")
}

fn assert_fresh(name: &str, is_fresh: bool, generated: String) {
    if env::var_os("MAINSTAY_OVERWRITE").is_some() {
        fs::write(path(name), generated).unwrap();
    } else {
        let command = "MAINSTAY_OVERWRITE=1 cargo test --test stack file_generated";
        assert!(is_fresh, "docs/{name} is stale; run `{command}`");
    }
}

#[test]
fn schema_follows_the_sample_and_the_code() {
    let (name, schema) = ("stacks.schema.json", schema(&tables()));
    let is_fresh = serde_json::from_str(&read(name)).is_ok_and(|old: Value| old == schema);
    assert_fresh(name, is_fresh, layout(&schema, 0) + "\n");
}

#[test]
fn sample_of_single_layers_follows_the_sample_of_stacks() {
    let old = read("settings.toml");
    let (by_hand, _) = old.split_once(MARK).expect("the mark");
    let new = format!("{by_hand}{MARK}{}", sections(&tables()));
    assert_fresh("settings.toml", new == old, new);
}
