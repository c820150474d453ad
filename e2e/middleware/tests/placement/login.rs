//! axum-login, which both checks the caller and writes the session.

use std::convert::Infallible;

use axum::Router;
use axum::extract::Request;
use axum::middleware::map_request;
use axum::routing::{MethodRouter, post};
use axum_login::{AuthManagerLayerBuilder, AuthSession, AuthUser, AuthnBackend, login_required};
use mainstay::idempotency::IdempotencyConfig;
use tokio::time::sleep;

use crate::app::{Keys, Side, WORK, keys, keys_with, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};
use crate::session_store::{Sessions, add_item, add_item_and_save};

#[derive(Clone, Debug)]
pub struct User(pub u32);

impl AuthUser for User {
    type Id = u32;

    fn id(&self) -> u32 {
        self.0
    }

    fn session_auth_hash(&self) -> &[u8] {
        b"hash"
    }
}

#[derive(Clone)]
pub struct Backend;

impl AuthnBackend for Backend {
    type User = User;
    type Credentials = ();
    type Error = Infallible;

    async fn authenticate(&self, (): ()) -> Result<Option<User>, Infallible> {
        Ok(None)
    }

    async fn get_user(&self, id: &u32) -> Result<Option<User>, Infallible> {
        Ok(Some(User(*id)))
    }
}

/// Returns a store with the session of a user who has logged in.
async fn log_in() -> Sessions {
    let mut sessions = Sessions::new().await;
    let manager = AuthManagerLayerBuilder::new(Backend, sessions.layer()).build();
    let handler =
        post(async |session: AuthSession<Backend>| session.login(&User(1)).await.unwrap());
    let app = Router::new().route("/login", handler).layer(manager);
    let reply = Client::without_key(app).path("/login").send().await;
    sessions.follow(reply.cookie().unwrap());
    sessions
}

fn guest(sessions: &Sessions, side: Side, keys: Keys, handler: MethodRouter) -> Client {
    let manager = AuthManagerLayerBuilder::new(Backend, sessions.layer()).build();
    let middleware = (manager, login_required!(Backend), map_request(copy_user));
    Client::new(place(middleware, side, keys, handler))
}

/// Returns a logged-in client of an app that has the user in its scope.
fn client(sessions: &Sessions, side: Side, handler: MethodRouter) -> Client {
    let keys = keys_with(IdempotencyConfig::at_most_once(), user_id);
    guest(sessions, side, keys, handler).header("cookie", &sessions.cookie())
}

async fn copy_user(auth: AuthSession<Backend>, mut request: Request) -> Request {
    request.extensions_mut().insert(auth.user().await.unwrap());
    request
}

fn user_id(request: &Request) -> Option<String> {
    let user: &User = request.extensions().get()?;
    Some(user.id().to_string())
}

// Row: authentication, roles and other checks of the caller
#[tokio::test(start_paused = true)]
async fn login_outside_also_checks_a_duplicate() {
    let sessions = log_in().await;
    let guest = guest(&sessions, Side::Outside, keys(), post(add_item));
    let user = guest.clone().header("cookie", &sessions.cookie());
    assert_eq!(user.send().await.status, Fresh(201));
    assert_eq!(guest.send().await.status, Fresh(401));
    assert_eq!(user.send().await.status, Replay(201));
}

#[tokio::test(start_paused = true)]
async fn login_inside_is_skipped_by_a_duplicate() {
    let sessions = log_in().await;
    let guest = guest(&sessions, Side::Inside, keys(), post(add_item));
    let user = guest.clone().header("cookie", &sessions.cookie());
    assert_eq!(user.send().await.status, Fresh(201));
    assert_eq!(guest.send().await.status, Replay(201));
}

#[tokio::test(start_paused = true)]
async fn login_outside_admits_a_retry_after_the_login() {
    let sessions = log_in().await;
    let guest = guest(&sessions, Side::Outside, keys(), post(add_item));
    let user = guest.clone().header("cookie", &sessions.cookie());
    assert_eq!(guest.send().await.status, Fresh(401));
    assert_eq!(user.send().await.status, Fresh(201));
}

#[tokio::test(start_paused = true)]
async fn login_inside_replays_401_after_the_login() {
    let sessions = log_in().await;
    let guest = guest(&sessions, Side::Inside, keys(), post(add_item));
    let user = guest.clone().header("cookie", &sessions.cookie());
    assert_eq!(guest.send().await.status, Fresh(401));
    assert_eq!(user.send().await.status, Replay(401));
}

// Row: transactions, sessions
#[tokio::test(start_paused = true)]
async fn login_inside_leaves_the_scope_without_a_user() {
    let sessions = log_in().await;
    let client = client(&sessions, Side::Inside, post(add_item));
    assert_eq!(client.send().await.status, Fresh(400));
}

#[tokio::test(start_paused = true)]
async fn save_in_handler_keeps_the_write_if_the_client_leaves() {
    let sessions = log_in().await;
    let client = client(&sessions, Side::Outside, post(add_item_and_save));
    client.leave_halfway().await;
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 1);
}

#[tokio::test(start_paused = true)]
async fn login_on_both_sides_keeps_the_write_if_the_client_leaves() {
    let sessions = log_in().await;
    let client = client(&sessions, Side::Both, post(add_item));
    client.leave_halfway().await;
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 1);
}

#[tokio::test(start_paused = true)]
async fn save_outside_loses_the_write_if_the_client_leaves() {
    let sessions = log_in().await;
    let client = client(&sessions, Side::Outside, post(add_item));
    client.leave_halfway().await;
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn failed_save_in_handler_is_replayed_as_a_failure() {
    let sessions = log_in().await;
    let client = client(&sessions, Side::Outside, post(add_item_and_save));
    sessions.fail_to_save();
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(500));
    assert_eq!(sessions.items().await, 0);
}

#[tokio::test(start_paused = true)]
async fn failed_save_outside_is_replayed_as_a_success() {
    let sessions = log_in().await;
    let client = client(&sessions, Side::Outside, post(add_item));
    sessions.fail_to_save();
    assert_eq!(client.send().await.status, Fresh(500));
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(sessions.items().await, 0);
}
