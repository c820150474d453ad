use axum::{Extension, Router, http::StatusCode, routing::post};
use axum_login::tower_sessions::{Session, SessionManagerLayer};
use axum_login::{AuthManagerLayerBuilder, AuthSession};
use tokio::time::sleep;

use super::{app, remember};
use crate::app::WORK;
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};
use crate::login::{Backend, User};

/// The order of this item takes [`WORK`].
const SLOW: &str = "cake";
/// The same, but its handler saves the session without loading it again.
const SLOW_AND_STALE: &str = "pie";

pub async fn login(auth: AuthSession<Backend>, id: String) {
    auth.login(&User(id.parse().unwrap())).await.unwrap();
}

pub async fn order(Extension(session): Extension<Session>, item: String) -> StatusCode {
    if item == SLOW || item == SLOW_AND_STALE {
        sleep(WORK).await;
    }
    if item == SLOW_AND_STALE {
        session.insert("items", [item]).await.unwrap();
        session.save().await.unwrap();
    } else {
        let is_saved = remember(&session, item.clone()).await.unwrap();
        let items: Option<Vec<String>> = session.get("items").await.unwrap();
        assert_eq!(is_saved, items.is_some_and(|items| items.contains(&item)));
    }
    StatusCode::CREATED
}

async fn logout(auth: AuthSession<Backend>) {
    auth.logout().await.unwrap();
}

async fn items(Extension(session): Extension<Session>) -> String {
    let items: Option<Vec<String>> = session.get("items").await.unwrap();
    items.unwrap_or_default().join(" ")
}

fn guest() -> Client {
    let sessions = SessionManagerLayer::new(tower_sessions::MemoryStore::default());
    let auth_layer = AuthManagerLayerBuilder::new(Backend, sessions).build();
    let others = Router::new()
        .route("/logout", post(logout))
        .route("/items", post(items))
        .layer(auth_layer.clone());
    Client::without_key(app(auth_layer).unwrap().merge(others))
}

async fn log_in(client: &Client, id: &'static str) -> Client {
    let reply = client.clone().path("/login").body(id).send().await;
    client.clone().header("cookie", reply.cookie().unwrap())
}

fn buying(client: &Client, item: &'static str) -> Client {
    client.clone().key(item).body(item)
}

#[tokio::test(start_paused = true)]
async fn only_the_same_user_gets_the_replay() {
    let guest = guest();
    for id in ["1", "2"] {
        let user = log_in(&guest, id).await;
        assert_eq!(buying(&user, "tea").send().await.status, Fresh(201));
        assert_eq!(buying(&user, "tea").send().await.status, Replay(201));
    }
    assert_eq!(buying(&guest, "tea").send().await.status, Fresh(401));
    assert_eq!(guest.send().await.status, Fresh(401));
}

#[tokio::test(start_paused = true)]
async fn late_save_keeps_a_newer_change_only_after_a_load() {
    for (item, items) in [(SLOW, "tea cake"), (SLOW_AND_STALE, "pie")] {
        let user = log_in(&guest(), "1").await;
        buying(&user, item).leave_halfway().await;
        assert_eq!(buying(&user, "tea").send().await.status, Fresh(201));
        sleep(WORK).await;
        assert_eq!(user.path("/items").send().await.body, items);
    }
}

#[tokio::test(start_paused = true)]
async fn late_save_keeps_a_logout_only_after_a_load() {
    for (item, with_old_cookie) in [(SLOW, Fresh(401)), (SLOW_AND_STALE, Replay(201))] {
        let user = log_in(&guest(), "1").await;
        buying(&user, item).leave_halfway().await;
        user.clone().path("/logout").send().await;
        sleep(WORK).await;
        assert_eq!(buying(&user, item).send().await.status, with_old_cookie);
    }
}

#[tokio::test(start_paused = true)]
async fn order_during_a_logout_succeeds_without_a_new_session() {
    let guest = guest();
    let user = log_in(&guest, "1").await;
    let buyer = buying(&user, SLOW);
    let logout = async {
        sleep(WORK / 2).await;
        user.clone().path("/logout").send().await
    };
    let (reply, _) = tokio::join!(buyer.send(), logout);
    assert_eq!(reply.status, Fresh(201));
    assert_eq!(reply.cookie(), Some("id="));

    let user = log_in(&guest, "1").await;
    assert_eq!(buying(&user, SLOW).send().await.status, Replay(201));
}
