//! Limits the nesting of settings, before they are parsed into tables.
//!
//! `toml` limits inline tables and the parts of a key to 80 each, but not their product. Its
//! recursion then overflows the stack, which aborts the process.

use toml_parser::decoder::Encoding;
use toml_parser::parser::{EventReceiver, parse_document};
use toml_parser::{ErrorSink, Source, Span};

/// The most names and lists around a value. Our deepest setting has fewer than 10.
pub(super) const MAX_DEPTH: usize = 32;

/// Returns the byte offset of the first name or list that is nested too deeply.
pub(super) fn too_deep_at(text: &str) -> Option<usize> {
    let mut nesting = Nesting::default();
    // `toml` reports the errors of syntax afterwards.
    parse_document(&Source::new(text).lex().into_vec(), &mut nesting, &mut ());
    nesting.too_deep_at
}

#[derive(Default)]
struct Nesting {
    depth: usize,
    /// The depth of the last `[header]`.
    header: usize,
    /// The depth of each inline table and list that is open.
    open: Vec<usize>,
    too_deep_at: Option<usize>,
}

impl Nesting {
    fn descend(&mut self, span: Span) {
        self.depth = self.depth.saturating_add(1);
        self.check(self.depth, span);
    }

    /// Returns false if the parser must skip the contents, so that its own recursion ends.
    fn enter(&mut self, span: Span) -> bool {
        self.open.push(self.depth);
        self.check(self.open.len(), span);
        self.too_deep_at.is_none()
    }

    fn check(&mut self, depth: usize, span: Span) {
        if depth > MAX_DEPTH {
            self.too_deep_at.get_or_insert(span.start());
        }
    }
}

impl EventReceiver for Nesting {
    fn std_table_open(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.depth = 0;
    }

    fn std_table_close(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.header = self.depth;
    }

    fn array_table_open(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.depth = 1;
    }

    fn array_table_close(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.header = self.depth;
    }

    fn inline_table_open(&mut self, span: Span, _: &mut dyn ErrorSink) -> bool {
        self.enter(span)
    }

    fn inline_table_close(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.open.pop();
    }

    fn array_open(&mut self, span: Span, _: &mut dyn ErrorSink) -> bool {
        self.descend(span);
        self.enter(span)
    }

    fn array_close(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.open.pop();
    }

    fn simple_key(&mut self, span: Span, _: Option<Encoding>, _: &mut dyn ErrorSink) {
        self.descend(span);
    }

    fn value_sep(&mut self, _: Span, _: &mut dyn ErrorSink) {
        self.depth = self.open.last().copied().unwrap_or(self.header);
    }

    fn newline(&mut self, _: Span, _: &mut dyn ErrorSink) {
        if self.open.is_empty() {
            self.depth = self.header;
        }
    }
}
