//! The code of `examples/recipes/batching.rs`.

use std::sync::Mutex;

use mainstay::context::TraceContext;
use mainstay::{Deadline, Kind, Rejection, Rng, StackError as _};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument as _, Subscriber, span::Id};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;

use super::catalog::{BAD, CRASHES, MISSING, PANICS};
use crate::ms;

use super::*;

type Found = Result<Option<String>, BoxError>;

fn loader() -> (Api, Names) {
    let api = Api::default();
    (api.clone(), Names::new(api).unwrap())
}

fn token(user: &str) -> Token {
    Token(user.into())
}

fn spawn(names: &Names, user: &str, id: u64) -> JoinHandle<Found> {
    let (names, token) = (names.clone(), token(user));
    tokio::spawn(async move { names.get(&token, id).await })
}

async fn results(tasks: impl IntoIterator<Item = JoinHandle<Found>>) -> Vec<Found> {
    let ended = join_all(tasks).await;
    ended.into_iter().map(Result::unwrap).collect()
}

async fn get_all(names: &Names, ids: impl IntoIterator<Item = u64>) -> Vec<Found> {
    results(ids.into_iter().map(|id| spawn(names, "ann", id))).await
}

#[track_caller]
fn assert_named(found: &Found, user: &str, id: u64) {
    assert_eq!(found.as_ref().unwrap(), &Some(format!("{user}:{id}")));
}

fn kind(found: &Found) -> Option<Kind> {
    found.as_ref().err()?.rejection().map(Rejection::kind)
}

fn sizes(api: &Api) -> Vec<usize> {
    let catalog = api.catalog();
    catalog.requests.iter().map(|sent| sent.ids.len()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_thousand_lookups_take_ten_requests_and_52_ms() {
    for are_tasks in [true, false] {
        let ((api, names), ann, start) = (loader(), token("ann"), Instant::now());
        let found = if are_tasks {
            get_all(&names, 0..1000).await
        } else {
            join_all((0..1000).map(|id| names.get(&ann, id))).await
        };
        assert_eq!((sizes(&api), start.elapsed()), (vec![100; 10], ms(52)));
        for (id, found) in (0..).zip(&found) {
            assert_named(found, "ann", id);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_has_at_most_a_hundred_items() {
    let cases: [(u64, &[usize]); 4] = [(0, &[]), (1, &[1]), (100, &[100]), (101, &[100, 1])];
    for (lookups, expected) in cases {
        let (api, names) = loader();
        get_all(&names, 0..lookups).await;
        assert_eq!(sizes(&api), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn missing_and_duplicate_keys_get_their_own_results() {
    let (api, names) = loader();
    let found = get_all(&names, [7, MISSING, 7]).await;
    assert_named(&found[0], "ann", 7);
    assert_eq!(found[1].as_ref().unwrap(), &None);
    assert_named(&found[2], "ann", 7);
    assert_eq!(sizes(&api), [3]);
}

#[tokio::test(start_paused = true)]
async fn cancelled_callers_harm_no_other_caller() {
    // The first caller starts the batch, and the last one fills it.
    for (after, sent) in [(1, 98), (20, 100)] {
        let (api, names) = loader();
        let mut tasks: Vec<_> = (0..100).map(|id| spawn(&names, "ann", id)).collect();
        sleep(ms(after)).await;
        tasks.remove(0).abort();
        tasks.pop().unwrap().abort();
        for (id, found) in (1..).zip(results(tasks).await) {
            assert_named(&found, "ann", id);
        }
        assert_eq!(sizes(&api), [sent]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_item_or_a_panic_fails_only_its_caller() {
    for (bad, place) in [(BAD, 0), (BAD, 99), (PANICS, 0), (PANICS, 42)] {
        let (api, names) = loader();
        let ids = (0..100).map(|id| if id == place { bad } else { id });
        for (id, found) in (0..).zip(get_all(&names, ids).await) {
            if id == place {
                assert_eq!(found.unwrap_err().to_string(), "BadItem");
            } else {
                assert_named(&found, "ann", id);
            }
        }
        assert!(sizes(&api).len() <= 15);
    }
}

#[tokio::test(start_paused = true)]
async fn only_bad_items_take_199_requests_and_open_no_circuit() {
    let (api, names) = loader();
    let found = get_all(&names, BAD..BAD + 100).await;
    assert!(found.iter().all(Result::is_err));
    assert_eq!(sizes(&api).len(), 199);
    assert_named(&names.get(&token("bob"), 1).await, "bob", 1);
}

#[tokio::test(start_paused = true)]
async fn one_users_failures_open_no_circuit_for_another_user() {
    let (_, names) = loader();
    for _ in 0..2 {
        let found = get_all(&names, vec![CRASHES; 2000]).await;
        assert!(found.iter().all(Result::is_err));
        assert_named(&names.get(&token("bob"), 1).await, "bob", 1);
    }
}

#[tokio::test(start_paused = true)]
async fn halving_ends_with_the_last_waiter() {
    let (api, names) = loader();
    api.catalog().delay = ms(400);
    get_all(&names, BAD..BAD + 100).await;
    sleep(ms(10)).await;
    assert_eq!(Arc::strong_count(&api.catalog().running), 1);
}

#[tokio::test(start_paused = true)]
async fn bad_items_of_four_users_leave_room_for_another_user() {
    let (api, names) = loader();
    let bad = (0..8000).map(|id| spawn(&names, &(id % 4).to_string(), BAD + id));
    let _bad: Vec<_> = bad.collect();
    for id in 0..20 {
        let start = Instant::now();
        assert_named(&names.get(&token("bob"), id).await, "bob", id);
        assert_eq!(start.elapsed(), ms(52));
    }
    let most_running = api.catalog().most_running;
    assert!(most_running <= 4 * 100 + 1, "{most_running}");
}

#[tokio::test(start_paused = true)]
async fn a_transient_failure_retries_the_whole_batch() {
    let (api, names) = loader();
    api.catalog().failures = 1;
    assert!(get_all(&names, 0..100).await.iter().all(Result::is_ok));
    assert_eq!(sizes(&api), [100, 100]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_splits_no_batch() {
    let (api, names) = loader();
    api.catalog().failures = usize::MAX;
    assert!(get_all(&names, 0..100).await.iter().all(Result::is_err));
    assert_eq!(sizes(&api), [100; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_hung_service_blocks_no_later_lookup() {
    let ((api, names), start) = (loader(), Instant::now());
    api.catalog().hangs = true;
    assert!(get_all(&names, 0..2000).await.iter().all(Result::is_err));
    assert!(start.elapsed() <= ms(2000));
    api.catalog().hangs = false;
    sleep(ms(3000)).await;
    assert_eq!(Arc::strong_count(&api.catalog().running), 1);
    assert_named(&names.get(&token("ann"), 1).await, "ann", 1);
}

#[tokio::test(start_paused = true)]
async fn users_share_no_batch_and_no_failure() {
    let (api, names) = loader();
    let user = |id: u64| ["ann", "bob", "expired"][usize::try_from(id % 3).unwrap()];
    let found = results((0..300).map(|id| spawn(&names, user(id), id))).await;
    for (id, found) in (0..).zip(found) {
        match user(id) {
            "expired" => assert_eq!(found.unwrap_err().to_string(), "Denied"),
            user => assert_named(&found, user, id),
        }
    }
    assert_eq!(sizes(&api), [100; 3]);
    for request in &api.catalog().requests {
        assert!(request.ids.iter().all(|id| user(*id) == request.user));
    }
}

#[tokio::test(start_paused = true)]
async fn one_users_flood_is_rejected_and_delays_no_other_user() {
    let ((api, names), start) = (loader(), Instant::now());
    let flood: Vec<_> = (0..2001).map(|id| spawn(&names, "ann", id)).collect();
    assert_named(&spawn(&names, "bob", 1).await.unwrap(), "bob", 1);
    assert_eq!(start.elapsed(), ms(52));
    let found = results(flood).await;
    assert_eq!(found.iter().filter(|found| found.is_ok()).count(), 2000);
    assert_eq!(api.catalog().most_running, 10 + 1);
}

#[tokio::test(start_paused = true)]
async fn waiters_of_all_users_are_bounded() {
    let (_, names) = loader();
    let tasks = (0..10_001).map(|id| spawn(&names, &(id % 10).to_string(), id));
    let found = results(tasks).await;
    let failed = found.iter().filter(|found| found.is_err());
    let kinds: Vec<_> = failed.map(kind).collect();
    assert_eq!(kinds, [Some(Kind::BulkheadFull)]);
}

#[tokio::test(start_paused = true)]
async fn requests_of_all_users_are_bounded() {
    let (api, names) = loader();
    results((0..1001).map(|id| spawn(&names, &id.to_string(), id))).await;
    assert_eq!(api.catalog().most_running, 1000);
}

#[tokio::test(start_paused = true)]
async fn neither_values_nor_tokens_are_kept() {
    let ((api, names), ann) = (loader(), token("ann"));
    for patience in [1, 20, 100, 100] {
        timeout(ms(patience), names.get(&ann, 7)).await.ok();
        sleep(ms(100)).await;
        assert_eq!(Arc::strong_count(&ann.0), 1, "after {patience} ms");
    }
    assert_eq!(sizes(&api), [1; 3]);
}

/// The reason for the page's policy. If a new version fails this test, remove the page's comment.
#[tokio::test(start_paused = true)]
async fn the_duration_policy_leaks_a_cancelled_callers_token() {
    let stack = Stack::plain_client("names").build().unwrap().into();
    let (api, ann) = (Api::default(), token("ann"));
    let policy = BatchingPolicy::Duration(ms(2), batch_aint_one::OnFull::Process);
    let batcher = Batcher::builder()
        .name("names")
        .processor(Bulk { api, stack })
        .limits(Limits::builder().build())
        .batching_policy(policy)
        .build();
    timeout(ms(1), batcher.add(ann.clone(), 7)).await.ok();
    sleep(ms(60_000)).await;
    assert!(Arc::strong_count(&ann.0) > 1);
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_only_its_callers_wait() {
    let ((api, names), ann, start) = (loader(), token("ann"), Instant::now());
    let hurried = Deadline::within(ms(10)).scope(names.get(&ann, 1));
    let hurried = hurried.map(|found| (kind(&found), start.elapsed()));
    let (hurried, patient) = tokio::join!(hurried, names.get(&ann, 2));
    assert_eq!(hurried, (Some(Kind::DeadlineExceeded), ms(10)));
    assert_named(&patient, "ann", 2);
    assert_eq!(sizes(&api), [2]);
    let sent = api.catalog().requests[0].deadline.unwrap();
    assert!(sent.remaining(start) > ms(10));
}

/// Records the spans of callers that a batch links to.
#[derive(Clone, Default)]
struct Links(Arc<Mutex<Vec<&'static str>>>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Links {
    fn on_follows_from(&self, span: &Id, follows: &Id, context: Context<'_, S>) {
        let name = |id| context.span(id).map(|span| span.name());
        if let (Some("process batch"), Some(caller @ ("first" | "second"))) =
            (name(span), name(follows))
        {
            self.0.lock().unwrap().push(caller);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_links_to_its_callers_and_sends_no_trace() {
    // With a subscriber for this thread only, another test could disable the spans for all.
    let links = Links::default();
    let subscriber = tracing_subscriber::registry().with(links.clone());
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let ((api, names), ann, rng) = (loader(), token("ann"), Rng::seeded(1));
    let get = |span| TraceContext::root(&rng).in_scope(names.get(&ann, 1).instrument(span));
    let spans = [tracing::info_span!("first"), tracing::info_span!("second")];
    join_all(spans.map(get)).await;
    assert_eq!(*links.0.lock().unwrap(), ["first", "second"]);
    assert_eq!(sizes(&api), [2]);
    assert!(api.catalog().requests[0].trace.is_none());
}

#[tokio::test(start_paused = true)]
async fn dropping_the_loader_ends_its_tasks() {
    let (api, names) = loader();
    timeout(ms(20), names.get(&token("ann"), 1)).await.ok();
    drop(names);
    sleep(ms(100)).await;
    assert_eq!(Arc::strong_count(&api.0), 1);
}

#[tokio::test(start_paused = true)]
async fn unfinished_search_delivers_the_loaded_items() {
    for delay in [210, 300, 400] {
        let (api, names) = loader();
        api.catalog().delay = ms(delay);
        let found = get_all(&names, [BAD].into_iter().chain(1..100)).await;
        let served = found.iter().filter(|found| found.is_ok()).count();
        let least = if delay == 210 { 90 } else { 75 };
        assert!(served >= least, "{served} with {delay} ms");
    }
}
