//! The names of the tables.

use std::fmt::Write as _;

use mainstay::ConfigError;

use crate::migrations;

/// How SQL in this crate begins the name of a table.
const SCHEMA: &str = "mainstay.";
/// PostgreSQL cuts longer names off.
const LONGEST: usize = 63;
/// The longest prefix, which leaves enough bytes for the name of a table.
const LONGEST_PREFIX: usize = 32;

/// The schema of this crate's tables, and a prefix of their names.
///
/// The default is the schema `mainstay` and no prefix. Services that share a database may share the
/// tables too, if their layers, leases and [outboxes](crate::outbox::Outbox::named) have different
/// names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tables {
    schema: String,
    prefix: String,
}

impl Default for Tables {
    fn default() -> Self {
        Self {
            schema: "mainstay".to_owned(),
            prefix: String::new(),
        }
    }
}

impl Tables {
    /// Names the schema and the prefix. They are quoted, so that all characters except NUL are
    /// allowed and upper case counts.
    ///
    /// # Errors
    /// Returns an error if a name has a NUL, if the schema is empty or longer than 63 bytes, or if
    /// the prefix is longer than 32 bytes.
    pub fn new(schema: impl Into<String>, prefix: impl Into<String>) -> Result<Self, ConfigError> {
        let (schema, prefix) = (schema.into(), prefix.into());
        let is_valid = |name: &str, longest| name.len() <= longest && !name.contains('\0');
        if schema.is_empty() || !is_valid(&schema, LONGEST) {
            let allowed = "1 to 63 bytes without NUL";
            return Err(ConfigError::new("schema", schema.escape_debug(), allowed));
        }
        if !is_valid(&prefix, LONGEST_PREFIX) {
            let allowed = "up to 32 bytes without NUL";
            return Err(ConfigError::new("prefix", prefix.escape_debug(), allowed));
        }
        Ok(Self { schema, prefix })
    }

    /// Returns the SQL that [`Database::migrate`](crate::Database::migrate) runs, for an
    /// administrator or a tool for migrations. It creates only the things that are missing, so it
    /// fits an empty database and the tables of every release. Run it in one transaction.
    ///
    /// If the migration for [logical replication](crate::operations#logical-replication) fails, the
    /// script only raises a warning. Unlike `migrate`, it waits only once for that table's lock.
    pub fn script(&self) -> String {
        migrations::script(self, &migrations::BASE)
    }

    /// Returns the quoted name of the schema.
    pub(crate) fn schema(&self) -> String {
        identifier(&self.schema)
    }

    /// Returns the name of the schema as a string of SQL.
    pub(crate) fn schema_literal(&self) -> String {
        literal(&self.schema)
    }

    /// Returns the full name of a table or a function as a string of SQL, for `to_regclass` and
    /// `to_regprocedure`. `arguments` is empty for a table.
    pub(crate) fn literal(&self, name: &str, arguments: &str) -> String {
        let name = quoted(&format!("{}{name}", self.prefix));
        literal(&format!("{}.{name}{arguments}", quoted(&self.schema)))
    }

    /// Returns `sql` with the names of these tables: `mainstay.leases` becomes
    /// `"schema"."prefix_leases"`.
    pub(crate) fn sql(&self, sql: &str) -> String {
        let mut parts = sql.split(SCHEMA);
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part.find(|c: char| !c.is_ascii_lowercase() && c != '_');
            let (table, rest) = part.split_at(end.unwrap_or(part.len()));
            let table = identifier(&format!("{}{table}", self.prefix));
            // Writing to a string does not fail.
            write!(filled, "{}.{table}{rest}", self.schema()).ok();
        }
        filled
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a name. A dollar sign is escaped, because it could end the body of a function.
fn identifier(name: &str) -> String {
    if name.contains('$') {
        let escaped = name.replace('\\', r"\\").replace('$', r"\0024");
        format!("U&{}", quoted(&escaped))
    } else {
        quoted(name)
    }
}

/// Quotes a string literal. A dollar sign is escaped, as in [`identifier`].
pub(crate) fn literal(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('$', r"\044");
    format!("E'{}'", escaped.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_name_in_a_statement_is_quoted() {
        let sql = "SELECT l.token FROM mainstay.leases l, mainstay.outbox_rows";
        let tables = Tables::new("My \"own\"", "a.").unwrap();
        let expected =
            r#"SELECT l.token FROM "My ""own"""."a.leases" l, "My ""own"""."a.outbox_rows""#;
        assert_eq!(tables.sql(sql), expected);
        assert_eq!(Tables::default().sql("mainstay.a;"), r#""mainstay"."a";"#);
    }

    #[test]
    fn names_that_would_be_cut_are_rejected() {
        assert!(Tables::new("s".repeat(63), "p".repeat(32)).is_ok());
        assert!(Tables::new("s".repeat(64), "").is_err());
        assert!(Tables::new("s", "p".repeat(33)).is_err());
        assert!(Tables::new("", "").is_err());
        assert!(Tables::new("a\0", "").is_err());
        assert!(Tables::new("a", "\0").is_err());
    }
}
