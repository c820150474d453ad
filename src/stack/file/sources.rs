//! The sources of a registry's settings, in their order.

use std::collections::BTreeSet;
use std::path::{self, PathBuf};
use std::sync::Arc;

use crate::layer::Phase;
use crate::stack::StackHandle;
use crate::stack::registry::SourceState;
use crate::time::{self, Instant};

use super::document::{Document, Origin};
use super::plan::Plan;
use super::report::{Applied, CountGauge, Differences, report};
use super::section::Section;
use super::text::{self, Contents};
use super::{SettingsError, tables};

/// The sources from the lowest priority to the highest: files, texts, the value of
/// `Registry::apply`, and environment variables. Files and texts are each in the order of their
/// first load.
#[derive(Debug, Default)]
pub(in crate::stack) struct SourceList(Vec<Source>);

#[derive(Debug)]
struct Source {
    origin: Origin,
    id: Id,
    /// The settings that currently apply, and the time of their load.
    current: Option<(Arc<Document>, Instant)>,
    /// The error of the last change, and the time of the first of consecutive errors.
    rejected: Option<(SettingsError, Instant)>,
    gauge: CountGauge,
    /// The last contents of a file.
    seen: Option<Contents>,
    /// True if the rejected contents should be tried again. A new stack, or a change of another
    /// source, may have made them valid.
    should_retry: bool,
}

/// The priority of a source's kind, and its name among the sources of that kind.
#[derive(Debug, PartialEq, Eq)]
struct Id {
    rank: u8,
    name: PathBuf,
}

impl Origin {
    fn id(&self) -> Id {
        let (rank, name) = match self {
            // Symbolic links are not resolved, because Kubernetes replaces them on each update.
            Self::File(path) => (0, path::absolute(path).unwrap_or_else(|_| path.clone())),
            Self::Text(name) => (1, name.into()),
            Self::Applied => (2, PathBuf::new()),
            Self::Environment(prefix) => (3, prefix.into()),
        };
        Id { rank, name }
    }
}

impl SourceList {
    /// Replaces the settings of one source.
    pub(super) fn load(
        &mut self,
        origin: &Origin,
        document: Result<Document, SettingsError>,
        stacks: &[StackHandle],
        phase: Phase,
    ) -> Result<Applied, SettingsError> {
        let id = origin.id();
        let is_new = self.get(origin).is_none();
        self.entry(origin);
        let result = document.and_then(|document| self.replace(&id, Some(document), stacks, phase));
        if is_new && result.is_err() {
            // The caller gets the error, and may go on without this source.
            self.0.retain(|source| source.id != id);
        } else {
            self.entry(origin).record(result.as_ref().err());
        }
        result
    }

    /// Replaces the settings of a file or a text.
    pub(super) fn load_contents(
        &mut self,
        origin: &Origin,
        contents: Contents,
        may_be_truncated: bool,
        stacks: &[StackHandle],
        phase: Phase,
    ) -> Result<Applied, SettingsError> {
        let source = self.get(origin).filter(|_| may_be_truncated);
        let document = text::decode(&contents)
            .and_then(|text| {
                if let Some(source) = source {
                    source.check_end(&text, &contents)?;
                }
                Ok(text)
            })
            .map_err(|error| match origin.path() {
                Some(path) => error.in_file(path),
                None => error,
            })
            .and_then(|text| Document::parse(origin, text, Vec::new()));
        let result = self.load(origin, document, stacks, phase);
        if self.get(origin).is_some() {
            let source = self.entry(origin);
            source.seen = Some(contents);
            source.should_retry = false;
        }
        result
    }

    /// Removes a source and its settings.
    pub(super) fn unload(
        &mut self,
        origin: &Origin,
        stacks: &[StackHandle],
    ) -> Result<Applied, SettingsError> {
        if self.get(origin).is_none() {
            return Err(SettingsError::unreadable(format!("{origin} is not loaded")));
        }
        let id = origin.id();
        let applied = self.replace(&id, None, stacks, Phase::Running)?;
        self.0.retain(|source| source.id != id);
        Ok(applied)
    }

    /// Reserves a file's position in the order of sources, before the file is read.
    pub(super) fn reserve(&mut self, origin: &Origin) {
        self.entry(origin);
    }

    /// Returns true if a load of these contents would have the same result as the last one.
    pub(super) fn has_seen(&self, origin: &Origin, contents: &Contents) -> bool {
        self.get(origin)
            .is_some_and(|source| !source.should_retry && source.seen.as_ref() == Some(contents))
    }

    /// Returns the error that these contents had at the last load.
    pub(super) fn known_error(&self, origin: &Origin, contents: &Contents) -> Option<String> {
        let source = self
            .get(origin)
            .filter(|source| source.seen.as_ref() == Some(contents))?;
        source.rejected.as_ref().map(|(error, _)| error.to_string())
    }

    /// Applies all sources to a new stack. If they contradict its code, it keeps the settings of
    /// the code. In that case, returns a closure that reports the error. Call it after releasing
    /// the lock.
    pub(in crate::stack) fn apply_to_new_stack(
        &mut self,
        stack: &StackHandle,
    ) -> Option<impl FnOnce() + use<>> {
        self.retry_rejected();
        let documents = self.documents();
        let named = Section::all(&documents, stack.name(), None);
        let last = named.last()?.document.origin.clone();
        let error = match Plan::new(&documents, stack) {
            Ok(plan) => {
                plan.apply(&mut Differences::default(), Phase::Running);
                return None;
            }
            Err(error) => error,
        };
        let origin = documents
            .iter()
            .map(|document| &document.origin)
            .find(|origin| error.path().is_some() && origin.path() == error.path())
            .cloned()
            .unwrap_or(last);
        self.entry(&origin).record(Some(&error));
        Some(move || drop(report(&origin, Err(error))))
    }

    pub(in crate::stack) fn states(&self) -> Vec<SourceState> {
        let state = |source: &Source| SourceState {
            name: source.origin.to_string(),
            applied: source.current.as_ref().map(|(_, at)| *at),
            rejected: (source.rejected.as_ref()).map(|(error, since)| (error.to_string(), *since)),
            unused: source
                .document()
                .map_or_else(Vec::new, |current| current.unused.names(true)),
        };
        self.0.iter().map(state).collect()
    }

    /// Checks the new document of a source together with all others, and then applies it. Only the
    /// stacks that it names, or that its last document named, are changed.
    fn replace(
        &mut self,
        id: &Id,
        new: Option<Document>,
        stacks: &[StackHandle],
        phase: Phase,
    ) -> Result<Applied, SettingsError> {
        let source = self.0.iter().find(|source| source.id == *id);
        let last = source.and_then(Source::document).cloned();
        let new = new.map(|new| Arc::new(with_change_times(new, last.as_deref())));
        let unused = match &new {
            Some(new) => tables::check(new, last.as_deref(), stacks)?,
            None => BTreeSet::new(),
        };

        let documents: Vec<_> = self
            .0
            .iter()
            .filter_map(|source| {
                if source.id == *id {
                    new.as_ref()
                } else {
                    source.document()
                }
            })
            .cloned()
            .collect();
        let both: Vec<_> = last.iter().chain(&new).cloned().collect();
        let plans = stacks
            .iter()
            .filter(|stack| !Section::all(&both, stack.name(), None).is_empty())
            .map(|stack| Plan::new(&documents, stack))
            .collect::<Result<Vec<_>, _>>()?;

        if let Some(new) = &new {
            new.unused.replace_all(unused);
        }
        let mut differences = Differences::default();
        for plan in plans {
            plan.apply(&mut differences, phase);
        }
        let unused = new
            .as_ref()
            .map_or_else(Vec::new, |new| new.unused.names(false));
        if let Some(source) = self.0.iter_mut().find(|source| source.id == *id) {
            source.current = new.map(|new| (new, time::now()));
        }
        self.retry_rejected();
        Ok(Applied {
            differences,
            unused,
            phase,
        })
    }

    /// Marks each source that was rejected because of a setting or a name, so that its next read
    /// tries again.
    fn retry_rejected(&mut self) {
        for source in &mut self.0 {
            let error = source.rejected.as_ref();
            source.should_retry |= error.is_some_and(|(error, _)| error.field().is_some());
        }
    }

    fn documents(&self) -> Vec<Arc<Document>> {
        self.0
            .iter()
            .filter_map(Source::document)
            .cloned()
            .collect()
    }

    fn get(&self, origin: &Origin) -> Option<&Source> {
        let id = origin.id();
        self.0.iter().find(|source| source.id == id)
    }

    /// Returns a source. A new one goes after the others of its rank.
    fn entry(&mut self, origin: &Origin) -> &mut Source {
        let id = origin.id();
        let known = self.0.iter().position(|source| source.id == id);
        let position = known.unwrap_or_else(|| {
            let position = self.0.partition_point(|source| source.id.rank <= id.rank);
            self.0.insert(position, Source::new(origin, id));
            position
        });
        self.0
            .get_mut(position)
            .unwrap_or_else(|| unreachable!("it was found or inserted"))
    }
}

impl Source {
    fn new(origin: &Origin, id: Id) -> Self {
        Self {
            gauge: CountGauge::of_rejection(origin),
            origin: origin.clone(),
            id,
            current: None,
            rejected: None,
            seen: None,
            should_retry: false,
        }
    }

    fn document(&self) -> Option<&Arc<Document>> {
        self.current.as_ref().map(|(document, _)| document)
    }

    fn record(&mut self, error: Option<&SettingsError>) {
        let since = self
            .rejected
            .take()
            .map_or_else(time::now, |(_, since)| since);
        self.rejected = error.map(|error| (error.clone(), since));
        self.gauge.set(error.is_some().into());
    }

    /// Rejects the text of a watched file if it was probably truncated. The first text is accepted
    /// without this check, as in `load`.
    fn check_end(&self, text: &str, contents: &Contents) -> Result<(), SettingsError> {
        let is_first = self.seen.as_ref().is_none_or(|seen| seen == contents);
        match self.document() {
            Some(last) => text::check_end(text, &last.text),
            None if is_first => Ok(()),
            None => text::check_end(text, "\n"),
        }
    }
}

/// Records when each `chaos` table last changed, so that its faults end at the same time in stacks
/// that are built later.
fn with_change_times(mut new: Document, last: Option<&Document>) -> Document {
    for (path, table) in Section::root(&new).chaos_tables() {
        let since = match last.and_then(|last| last.chaos_tables.get(&path)) {
            Some((before, since)) if *before == table => *since,
            _ => time::now(),
        };
        new.chaos_tables.insert(path, (table, since));
    }
    new
}
