//! Lists every place that puts an extension on a request, with its effect on a cache.
//!
//! A cache without a scope is bypassed by a request with an unknown extension, because that may
//! identify a user. So a new extension of ours would turn the cache off silently.

use crate::Fault;
use crate::source::{Source, Token, Tree, follows, group};

/// The file that lists the extensions which identify no user.
const IDENTITY: &str = "src/http/cache/identity.rs";

#[derive(Clone, Copy)]
enum Cache {
    /// [`IDENTITY`] lists this type.
    Ignores(&'static str),
    /// The extension bypasses a cache inside its layer, for this reason.
    IsBypassed(&'static str),
    /// No cache can meet a new type here, for this reason.
    SeesNothing(&'static str),
}

use Cache::{Ignores, IsBypassed, SeesNothing};

const FORWARDS: Cache = SeesNothing("it stores the value of another place in this list");

/// The file, a word of the call's arguments, and the effect.
#[rustfmt::skip]
const PLACES: &[(&str, &str, Cache)] = &[
    ("src/bulkhead/layer.rs", "true", SeesNothing("it is a setter")),
    ("src/bulkhead/service.rs", "SharedPermit", IsBypassed("the permit belongs to one caller")),
    ("src/coordination/fencing/service.rs", "permit", IsBypassed("the response may depend on the term")),
    ("src/coordination/leader/service.rs", "term", IsBypassed("the response may depend on the term")),
    ("src/deadline/message.rs", "deadline", Ignores("Deadline")),
    ("src/deadline/server/service.rs", "priority", Ignores("Priority")),
    ("src/http/body/replay_body.rs", "extensions_mut", Ignores("Deadline")),
    ("src/http/body/replay_body.rs", "recording_ref", IsBypassed("the request has a body")),
    ("src/http/body/replay_body.rs", "RecordingRef", IsBypassed("the request has a body")),
    ("src/http/cache/exchange.rs", "Detached", SeesNothing("the cache adds it to its own fetch")),
    ("src/http/carrier.rs", "value", FORWARDS),
    ("src/http/drain/layer.rs", "HasDrain", Ignores("HasDrain")),
    ("src/http/idempotency/key_header.rs", "execution", IsBypassed("the request has a key")),
    ("src/http/keyed_request.rs", "key", Ignores("ReceivedKey")),
    ("src/http/keyed_request.rs", "ReceivedNoKey", Ignores("ReceivedNoKey")),
    ("src/http/request_context.rs", "value", FORWARDS),
    ("src/http/request_context.rs", "attempt", Ignores("Attempt")),
    ("src/http/request_context.rs", "effective", Ignores("Deadline")),
    ("src/http/respond/replayed.rs", "ReplayedRejection", SeesNothing("it marks a response")),
    ("src/http/respond/unread_keys.rs", "Watched", Ignores("Watched")),
    ("src/idempotency/client.rs", "CalleeChecksKeys", Ignores("CalleeChecksKeys")),
    ("src/idempotency/client.rs", "GeneratedKey", IsBypassed("a new key never repeats")),
    ("src/idempotency/client.rs", "only_attempt", Ignores("Attempt")),
    ("src/idempotency/execution/run.rs", "execution", FORWARDS),
    ("src/stack/keyed_writes.rs", "KeyedWrite", IsBypassed("the request is a write")),
    ("src/stack/reqwest/client_info.rs", "ClientIdentity", Ignores("ClientIdentity")),
    ("src/trace/client.rs", "root", Ignores("TraceContext")),
    ("src/trace/server/service.rs", "context", Ignores("TraceContext")),
    ("src/trace/server/service.rs", "baggage", IsBypassed("baggage may identify a user")),
];

/// The calls that add an extension, up to their opening bracket.
const CALLS: [&str; 4] = [
    "extensions . insert (",
    "extensions_mut ( ) . insert (",
    ". attach (",
    ". attach_value (",
];

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults = Vec::new();
    for file in tree.product().filter(|it| !it.is_test_module()) {
        for arguments in insertions(file) {
            let is_listed =
                |(path, word, _): &(&str, &str, Cache)| *path == file.path && has(arguments, word);
            if !PLACES.iter().any(is_listed) {
                let what = "this request extension turns off a cache without a scope".to_owned();
                let remedy = "if it identifies no user, add it to `hidden_identity` in \
                              src/http/cache/identity.rs; list it in tests/lints/extensions.rs";
                faults.push(Fault::new(&file.path, arguments[0].line, what, remedy));
            }
        }
    }
    faults
}

/// Returns the arguments of each call that adds an extension, unless it names a `response`.
fn insertions(file: &Source) -> Vec<&[Token]> {
    let tokens = file.untested();
    let arguments_at = |at: usize| {
        let call = CALLS.iter().find(|it| follows(&tokens[at..], it))?;
        let is_response = follows(&tokens[at.saturating_sub(2)..], "response .");
        let rest = &tokens[at + call.split(' ').count() - 1..];
        (!is_response).then(|| &rest[..group(rest)])
    };
    (0..tokens.len()).filter_map(arguments_at).collect()
}

fn has(tokens: &[Token], word: &str) -> bool {
    tokens.iter().any(|it| it.word() == Some(word))
}

#[test]
fn cache_ignores_each_extension_that_is_listed_so() {
    let tree = Tree::read(std::path::Path::new(env!("CARGO_MANIFEST_DIR")));
    let file = |path| tree.product().find(|it| it.path == path).expect(path);
    for &(path, word, effect) in PLACES {
        let exists = insertions(file(path)).iter().any(|it| has(it, word));
        assert!(exists, "{path} no longer adds `{word}`");
        match effect {
            Ignores(name) => {
                let lookup = format!("extensions.get::<{name}>()");
                assert!(
                    file(IDENTITY).text.contains(&lookup),
                    "{IDENTITY} lacks {name}"
                );
            }
            IsBypassed(reason) | SeesNothing(reason) => assert!(!reason.is_empty(), "{path}"),
        }
    }
}

#[test]
fn new_request_extension_is_a_fault() {
    for (code, count) in [
        ("request.extensions_mut().insert(Hint);", 1),
        ("parts.extensions.insert(Hint);", 1),
        ("request.attach(Hint);", 1),
        ("context.attach_value(request, Hint);", 1),
        ("response.extensions_mut().insert(Hint);", 0),
        ("request.extensions_mut().insert(HasDrain);", 0),
    ] {
        let mut tree = Tree::default();
        tree.add(
            "src/http/drain/layer.rs",
            &format!("fn call() {{ {code} }}"),
        );
        assert_eq!(check(&tree).len(), count, "{code}");
    }
}
