//! `Set-Cookie` is not stored.

use axum::routing::post;

use crate::app::{Side, keys, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};
use crate::session_store::{Sessions, add_item_and_save};

#[tokio::test(start_paused = true)]
async fn replay_lacks_the_cookie_of_a_new_session_on_either_side() {
    for side in [Side::Inside, Side::Outside] {
        let sessions = Sessions::new().await;
        let app = place(sessions.layer(), side, keys(), post(add_item_and_save));
        let client = Client::new(app);
        assert!(client.send().await.cookie().is_some());

        let duplicate = client.send().await;
        assert_eq!(duplicate.status, Replay(201));
        assert_eq!(duplicate.cookie(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn session_outside_can_add_its_own_cookie_to_a_replay() {
    let sessions = Sessions::new().await;
    let cookie = sessions.cookie();
    let renewal = sessions.layer().with_always_save(true);
    let app = place(renewal, Side::Outside, keys(), post(add_item_and_save));
    let client = Client::new(app).header("cookie", &cookie);
    assert_eq!(client.send().await.status, Fresh(201));

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(201));
    assert_eq!(duplicate.cookie(), Some(cookie.as_str()));
}
