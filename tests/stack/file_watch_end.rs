//! A watch that has ended with its runtime causes a warning, but only if its stacks are still used.

use std::convert::Infallible;

use http::{Request, Response};
use mainstay::stack::{FileWatch, FunctionStack, PerKeyLayer, Registry, Stack};
use test_support::{Events, runtime};
use tokio::runtime::Runtime;
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::file::Folder;

struct App {
    events: Events,
    folder: Folder,
    registry: Registry,
}

impl App {
    fn new() -> Self {
        Self {
            events: Events::capture(),
            folder: Folder::new(),
            registry: Registry::new(),
        }
    }

    fn stack(&self) -> FunctionStack {
        let stack = Stack::plain_client("db").registry(&self.registry);
        stack.build().unwrap().into()
    }

    fn watch(&self, runtime: &Runtime) -> FileWatch {
        let _entered = runtime.enter();
        self.registry.watch(self.folder.write("# no settings\n"))
    }

    fn warnings(&self) -> usize {
        self.events.warnings_with("no longer reloaded").len()
    }
}

async fn call(stack: &FunctionStack) {
    stack.run(async || std::io::Result::Ok(())).await.unwrap();
}

#[test]
fn calls_on_a_later_runtime_warn_once() {
    let app = App::new();
    let stacks = [app.stack(), app.stack()];
    let _watch = app.watch(&runtime());
    assert_eq!(app.warnings(), 0, "so far, this is a clean shutdown");
    for stack in &stacks {
        runtime().block_on(call(stack));
        assert_eq!(app.warnings(), 1);
    }
}

#[test]
fn stack_that_is_built_later_warns() {
    let app = App::new();
    let _watch = app.watch(&runtime());
    runtime().block_on(call(&app.stack()));
    assert_eq!(app.warnings(), 1);
}

#[test]
fn stack_of_an_old_or_a_new_key_warns() {
    for later_url in ["http://old/", "http://new/"] {
        let app = App::new();
        let hosts = PerKeyLayer::per_host("hooks", |host| Stack::client(host).build());
        let ok = async |_: Request<String>| Ok::<_, Infallible>(Response::new(String::new()));
        let client = hosts.unwrap().registry(&app.registry).layer(service_fn(ok));
        let get = |url| {
            client
                .clone()
                .oneshot(Request::get(url).body(String::new()).unwrap())
        };
        runtime().block_on(get("http://old/")).unwrap();
        let _watch = app.watch(&runtime());
        runtime().block_on(get(later_url)).unwrap();
        assert_eq!(app.warnings(), 1, "{later_url}");
    }
}

#[test]
fn dropped_or_restarted_watch_does_not_warn() {
    let app = App::new();
    let stack = app.stack();
    let dropped = app.watch(&runtime());
    drop(dropped);
    runtime().block_on(call(&stack));

    let later = runtime();
    let _ended = app.watch(&runtime());
    let _restarted = app.watch(&later);
    let _spare = app.watch(&runtime());
    later.block_on(call(&stack));
    assert_eq!(app.warnings(), 0);
}

#[test]
fn call_during_the_shutdown_of_the_runtime_does_not_warn() {
    let app = App::new();
    let stack = app.stack();
    let runtime = runtime();
    let _watch = app.watch(&runtime);
    let handle = runtime.handle().clone();
    drop(runtime);
    handle.block_on(call(&stack));
    assert_eq!(app.warnings(), 0);
}
