//! The breaker of a stack, a quiet load of settings, and lists of pairs as carriers.

use mainstay::Kind;
use mainstay::context::{Carrier, Field};
use mainstay::stack::{Registry, Stack};
use mainstay::switch::Switch;
use mainstay::trace::TraceContext;
use test_support::{Events, rejection};
use tower::{BoxError, ServiceExt as _, service_fn};
use tracing::Level;

use crate::defaults::value;
use crate::file::Folder;

#[tokio::test(start_paused = true)]
async fn breaker_of_a_handle_is_that_of_its_calls() -> Result<(), BoxError> {
    let stack = Stack::plain_client("a").build()?;
    stack.handle().breaker().unwrap().force_open();
    let service = stack.service(service_fn(async |()| Ok::<_, BoxError>(())));
    assert_eq!(
        rejection(service.oneshot(()).await).kind(),
        Kind::CircuitOpen
    );

    let without = Stack::plain_client("a").without_breaker().build()?;
    assert!(without.handle().breaker().is_none());
    assert!(Stack::server("a").build()?.handle().breaker().is_none());
    Ok(())
}

#[test]
fn quiet_load_applies_the_file_and_logs_only_its_problems() -> Result<(), BoxError> {
    let (registry, folder, switch) = (Registry::new(), Folder::new(), Switch::new("a", true));
    let stack = Stack::client("a").switch(switch.layer());
    let stack = stack.registry(&registry).build()?;
    let levels = |text: &str, is_quiet: bool| {
        let (events, path) = (Events::capture(), folder.write(text));
        let result = if is_quiet {
            registry.load_quietly(path)
        } else {
            registry.load(path)
        };
        let levels = events.lines().into_iter().map(|line| line.level);
        (result.is_ok(), levels.collect::<Vec<_>>())
    };
    let file = "[a]\nretry = 5\nswitch = 'off'\n";
    assert_eq!(levels(file, true), (true, vec![Level::DEBUG]));
    assert_eq!(value(stack.handle(), "retry.attempts"), 5);
    assert!(!switch.is_on_for("user"));

    assert_eq!(levels("a.retry = 0", true), (false, vec![Level::WARN]));
    let unused = (true, vec![Level::DEBUG, Level::WARN]);
    assert_eq!(levels("reports.retry = 2", true), unused);
    assert_eq!(levels(file, false), (true, vec![Level::INFO; 3]));
    Ok(())
}

#[test]
fn lists_of_pairs_keep_other_fields_and_ignore_case() -> Result<(), BoxError> {
    fn check<V: From<&'static str> + PartialEq + std::fmt::Debug>(field: Field)
    where
        Vec<(String, V)>: Carrier,
    {
        let pair = |(name, value): (&str, &'static str)| (name.to_owned(), V::from(value));
        let mut list = Vec::from([("ID", "1"), ("other", "2"), ("id", "3")].map(pair));
        assert!(list.get_all(field).eq([b"1", b"3"]));
        list.set(field, b"4");
        assert_eq!(list, [("other", "2"), ("id", "4")].map(pair));
        Carrier::remove(&mut list, field);
        // The method of `Vec` still comes first.
        assert_eq!(list.remove(0), pair(("other", "2")));
        assert_eq!(list, [] as [(String, V); 0]);
    }
    let field = Field::new("id")?;
    check::<String>(field);
    check::<Vec<u8>>(field);

    let mut texts = vec![("id".to_owned(), "1".to_owned())];
    texts.set(field, b"\xff");
    assert_eq!(texts, [] as [(String, String); 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn list_of_pairs_is_a_request_with_a_trace() -> Result<(), BoxError> {
    let stack = Stack::plain_client("a").trace().build()?;
    let echo = service_fn(async |pairs: Vec<(String, String)>| Ok::<_, BoxError>(pairs));
    let sent = stack.service(echo).oneshot(Vec::new()).await.unwrap();
    assert!(TraceContext::extract(&sent).is_some(), "{sent:?}");
    Ok(())
}
