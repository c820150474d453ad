//! The events that a test logs.

use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Mutex};

use tracing::field::{Field, Visit};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry::{LookupSpan, Registry};

/// Records the events of this thread until it is dropped.
#[derive(Debug)]
pub struct Events {
    log: Log,
    _default: DefaultGuard,
    _second: Dispatch,
}

/// One event.
#[derive(Clone, Debug)]
pub struct Line {
    /// Its level.
    pub level: Level,
    /// The name of the innermost span.
    pub span: &'static str,
    /// Its fields, as `name=value` with spaces between them.
    pub fields: String,
}

#[derive(Clone, Debug, Default)]
struct Log(Arc<Mutex<Vec<Line>>>);

impl Events {
    /// Begins to record.
    pub fn capture() -> Self {
        let log = Log::default();
        // With a single subscriber, tracing disables an event for the whole process if a thread
        // without a subscriber reaches it first.
        let second = Dispatch::new(Registry::default());
        let subscriber = Registry::default().with(log.clone());
        Self {
            log,
            _default: tracing::subscriber::set_default(subscriber),
            _second: second,
        }
    }

    /// Returns all events so far.
    pub fn lines(&self) -> Vec<Line> {
        self.log.0.lock().unwrap().clone()
    }

    /// Returns the fields of the warnings that contain `text`.
    pub fn warnings_with(&self, text: &str) -> Vec<String> {
        let lines = self.lines().into_iter();
        let found = lines.filter(|line| line.level == Level::WARN && line.fields.contains(text));
        found.map(|line| line.fields).collect()
    }

    /// Returns the fields of all events so far.
    pub fn fields(&self) -> Vec<String> {
        self.lines().into_iter().map(|line| line.fields).collect()
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, cx: Context<'_, S>) {
        let mut fields = Fields(String::new());
        event.record(&mut fields);
        let line = Line {
            level: *event.metadata().level(),
            span: cx.lookup_current().map_or("", |span| span.name()),
            fields: fields.0.trim_end().to_owned(),
        };
        self.0.lock().unwrap().push(line);
    }
}

struct Fields(String);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        write!(self.0, "{field}={value:?} ").unwrap();
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        write!(self.0, "{field}={value} ").unwrap();
    }
}
