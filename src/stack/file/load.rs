//! Applies settings to the stacks of a registry, and reports the result.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::stack::registry::Contents;
use crate::stack::{Registry, StackHandle};
use crate::telemetry::{Scope, event};
use crate::value::Name;

use super::document::Document;
use super::plan::plan;
use super::text;
use super::{FileWatch, SettingsError};

/// Settings from a file; needs the feature `stack-file`.
impl Registry {
    /// Applies a TOML file to the listed stacks. Build the stacks first.
    ///
    /// Each table has the name of a stack, and contains a table for each part. `docs/stacks.toml`
    /// in the repository has every setting with its default. `docs/stacks.schema.json` describes
    /// the file to editors.
    ///
    /// - **A setting that the file leaves out has its value from the code.** When a setting is
    ///   removed from the file, that value returns. For a [`PerKeyLayer`](crate::stack::PerKeyLayer),
    ///   each key has its own value. Settings that are set nowhere
    ///   [follow](crate::stack#defaults) those of the file.
    /// - `preset` replaces the settings of the parts that the [`Preset`](crate::stack::Preset)
    ///   names. It skips parts that the stack does not have.
    /// - The whole file is checked before anything changes. Then the settings change in place:
    ///   calls in flight continue, and no state is reset.
    ///
    /// ```
    /// use mainstay::stack::{Registry, Stack};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let registry = Registry::new();
    /// let payments = Stack::client("payments").registry(&registry).build()?;
    ///
    /// # let path = std::env::temp_dir().join(format!("stacks-{}.toml", std::process::id()));
    /// std::fs::write(&path, "[payments.retry]\nattempts = 4\n")?;
    /// registry.load(&path)?;
    ///
    /// std::fs::write(&path, "[payments.retry]\nattemps = 4\n")?;
    /// let error = registry.load(&path).unwrap_err();
    /// assert_eq!((error.line(), error.field()), (Some(2), Some("payments.retry.attemps")));
    /// assert!(error.to_string().ends_with("did you mean `attempts`?"));
    /// # std::fs::remove_file(&path)?;
    /// # drop(payments);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the file cannot be read, or if a setting is wrong. Then nothing has changed.
    pub fn load(&self, path: impl AsRef<Path>) -> Result<(), SettingsError> {
        let path = path.as_ref();
        self.change_to(path, text::read(path))
    }

    /// Applies settings from any source that serde can write, such as JSON or YAML. They have the
    /// same structure as the file of [`load`](Self::load), and replace its settings.
    ///
    /// # Errors
    /// If a setting is wrong. Then nothing has changed.
    pub fn apply(&self, settings: impl Serialize) -> Result<(), SettingsError> {
        let text = toml::to_string(&settings).map_err(|error| {
            let why = "these settings have no form in TOML; write \"off\" instead of null";
            SettingsError::unreadable(format!("{why}: {error}"))
        });
        let applying = self.file.lock();
        let result = self.change(text);
        drop(applying);
        let result = result.map_err(SettingsError::without_place);
        report("settings", &result);
        result
    }

    /// Applies the file whenever it changes. Reads it every 5 s, because file events miss some
    /// changes, such as those of mounted Kubernetes volumes.
    ///
    /// A file that is rejected changes nothing. It is reported once, as an event and in
    /// `mainstay_reloads_total`. The next change is tried again.
    ///
    /// Stacks that were built after the file was loaded get its settings too.
    ///
    /// ```no_run
    /// # fn main() -> Result<(), mainstay::stack::SettingsError> {
    /// # let registry = mainstay::stack::Registry::new();
    /// registry.load("stacks.toml")?;
    /// let watch = registry.watch("stacks.toml"); // until it is dropped
    /// # drop(watch);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn watch(&self, path: impl Into<PathBuf>) -> FileWatch {
        FileWatch::start(self.clone(), path.into())
    }

    /// Applies the contents of a file, and remembers them.
    pub(super) fn change_to(&self, path: &Path, contents: Contents) -> Result<(), SettingsError> {
        let mut last = self.file.lock();
        let text = match &contents {
            Ok(bytes) => text::decode(bytes),
            Err(why) => Err(SettingsError::unreadable(why)),
        };
        let result = self.change(text);
        *last = Some(contents);
        drop(last);
        let result = result.map_err(|error| error.in_file(path));
        report(&path.display().to_string(), &result);
        result
    }

    /// Returns true if these contents were the last ones, and no stack was built since.
    pub(super) fn has_seen(&self, contents: &Contents) -> bool {
        let is_new = |stack: &StackHandle| stack.sources.lock().before_file.is_none();
        self.file.lock().as_ref() == Some(contents) && !self.stacks().iter().any(is_new)
    }

    fn change(&self, text: Result<String, SettingsError>) -> Result<(), SettingsError> {
        let stacks = self.stacks();
        for stack in &stacks {
            stack.sources.lock().before_file.get_or_insert_default();
        }
        let text = text?;
        let document = Document::parse(&text)?;
        for change in plan(&document, stacks)? {
            change.apply(&document);
        }
        Ok(())
    }
}

/// Counts and logs a change of the settings. `source` is the path of the file.
fn report(source: &str, result: &Result<(), SettingsError>) {
    let scope = Scope::new("registry", Name::from(source));
    let count = |outcome| {
        scope.counter_by(
            "mainstay_reloads_total",
            "Changes of settings from a file, by outcome.",
            &[("outcome", outcome)],
        )
    };
    // Both, so that each has a series from the start.
    let (applied, rejected) = (count("applied"), count("rejected"));
    match result {
        Ok(()) => {
            applied.increment(1);
            event(&scope, "applied settings", format_args!("{source}"));
        }
        Err(error) => {
            rejected.increment(1);
            event(&scope, "rejected settings", format_args!("{error}"));
        }
    }
}
