//! tower-sessions, with a session that exists already.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, post};
use tokio::time::sleep;
use tower_sessions::Session;

use crate::app::{Keys, Side, WORK, keys, place, waiting_keys};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};
use crate::session_store::{Sessions, add_item, add_item_and_save};

fn client(sessions: &Sessions, side: Side, handler: MethodRouter) -> Client {
    let app = place(sessions.layer(), side, keys(), handler);
    Client::new(app).header("cookie", &sessions.cookie())
}

/// Returns a client of an app whose outer middleware writes the session on every request.
fn counted_client(sessions: &Sessions, keys: Keys, save_delay: Duration) -> Client {
    let middleware = (
        sessions.layer(),
        from_fn_with_state(save_delay, count_visit),
    );
    let app = place(middleware, Side::Outside, keys, post(add_item_and_save));
    Client::new(app).header("cookie", &sessions.cookie())
}

async fn count_visit(
    State(save_delay): State<Duration>,
    session: Session,
    request: Request,
    next: Next,
) -> Response {
    let visits: u32 = session.get("visits").await.unwrap().unwrap_or(0);
    session.insert("visits", visits + 1).await.unwrap();
    let response = next.run(request).await;
    sleep(save_delay).await;
    response
}

// Row: transactions, sessions
#[tokio::test(start_paused = true)]
async fn save_in_handler_keeps_the_write_if_the_client_leaves() {
    let sessions = Sessions::new().await;
    let client = client(&sessions, Side::Outside, post(add_item_and_save));
    client.leave_halfway().await;
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 1);
}

#[tokio::test(start_paused = true)]
async fn save_inside_keeps_the_write_if_the_client_leaves() {
    let sessions = Sessions::new().await;
    let client = client(&sessions, Side::Inside, post(add_item));
    client.leave_halfway().await;
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 1);
}

#[tokio::test(start_paused = true)]
async fn save_outside_loses_the_write_if_the_client_leaves() {
    let sessions = Sessions::new().await;
    let client = client(&sessions, Side::Outside, post(add_item));
    client.leave_halfway().await;
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn failed_save_in_handler_is_replayed_as_a_failure() {
    let sessions = Sessions::new().await;
    let client = client(&sessions, Side::Outside, post(add_item_and_save));
    sessions.fail_to_save();
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(500));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn failed_save_inside_is_replayed_as_a_failure() {
    let sessions = Sessions::new().await;
    let client = client(&sessions, Side::Inside, post(add_item));
    sessions.fail_to_save();
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(500));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn failed_save_outside_is_replayed_as_a_success() {
    let sessions = Sessions::new().await;
    let client = client(&sessions, Side::Outside, post(add_item));
    sessions.fail_to_save();
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn waiting_duplicate_overwrites_the_saved_session() {
    let sessions = Sessions::new().await;
    let client = counted_client(&sessions, waiting_keys(), Duration::ZERO);
    client.leave_halfway().await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn rejected_duplicate_that_saves_first_keeps_the_write() {
    let sessions = Sessions::new().await;
    let client = counted_client(&sessions, keys(), Duration::ZERO);
    client.leave_halfway().await;
    assert_eq!(client.send().await.status, Fresh(409));
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 1);
}

// Any two concurrent requests of a session have this race, because the last save wins.
#[tokio::test(start_paused = true)]
async fn rejected_duplicate_that_saves_last_loses_the_write() {
    let sessions = Sessions::new().await;
    let client = counted_client(&sessions, keys(), WORK);
    client.leave_halfway().await;
    assert_eq!(client.send().await.status, Fresh(409));
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 0);
}
