//! Keeps the six main layers readable alone: only the listed files use a private signal or a guess.

use crate::Fault;
use crate::levels::named;
use crate::source::Tree;

const LAYERS: [&str; 6] = [
    "timeout",
    "retry",
    "breaker",
    "bulkhead",
    "idempotency",
    "trace",
];

const MAY_USE_SIGNALS: &[&str] = &[
    "src/breaker/future.rs",
    "src/bulkhead/permit.rs",
    "src/bulkhead/service.rs",
    "src/bulkhead/shared_permit.rs",
    "src/bulkhead/shedder.rs",
    "src/idempotency/client.rs",
    "src/idempotency/execution/caller.rs",
    "src/idempotency/execution/handler.rs",
    "src/idempotency/execution/permits.rs",
    "src/idempotency/execution/running.rs",
    "src/idempotency/execution/tenants.rs",
    "src/idempotency/process.rs",
    "src/idempotency/service.rs",
    "src/retry/keyed.rs",
    "src/retry/protocols.rs",
    "src/retry/retrier.rs",
    "src/retry/safety.rs",
    "src/retry/service.rs",
    "src/timeout/future.rs",
];

const MAY_USE_GUESSES: &[&str] = &["src/idempotency/layer.rs", "src/retry/consent.rs"];

const MODULES: [(&str, &[&str]); 2] = [("signal", MAY_USE_SIGNALS), ("guess", MAY_USE_GUESSES)];

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    let mut faults = Vec::new();
    for file in tree.product().filter(|it| LAYERS.contains(&it.module())) {
        for (line, used) in named(file) {
            let list = MODULES.iter().find(|(module, _)| *module == used);
            if list.is_some_and(|(_, files)| !files.contains(&&*file.path)) {
                let what = format!("`{}` uses `crate::{used}` in a new file", file.module());
                let remedy = "pass it a plain value from a file of tests/lints/signals.rs";
                faults.push(Fault::new(&file.path, line, what, remedy));
            }
        }
    }
    faults
}

#[test]
fn each_listed_file_uses_its_module() {
    let tree = Tree::read(std::path::Path::new(env!("CARGO_MANIFEST_DIR")));
    for (module, files) in MODULES {
        for path in files {
            let file = tree.product().find(|it| it.path == *path).expect(path);
            assert!(named(file).iter().any(|(_, it)| it == module), "{path}");
        }
    }
}

#[test]
fn signal_or_guess_in_another_file_of_a_layer_is_a_fault() {
    for (path, code, count) in [
        ("src/retry/policy.rs", "use crate::signal::A;", 1),
        (
            "src/trace/client.rs",
            "use crate::{guess::a, signal::A};",
            2,
        ),
        ("src/retry/keyed.rs", "use crate::signal::A;", 0),
        ("src/retry/keyed.rs", "use crate::guess::a;", 1),
        ("src/http/replay.rs", "use crate::signal::A;", 0),
    ] {
        let mut tree = Tree::default();
        tree.add(path, code);
        assert_eq!(check(&tree).len(), count, "{path}: {code}");
    }
}
