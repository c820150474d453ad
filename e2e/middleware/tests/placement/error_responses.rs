//! A middleware that renders the error in a response extension.

use axum::Extension;
use axum::http::StatusCode;
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::post;

use crate::app::{Side, keys, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

#[derive(Clone)]
struct Declined;

async fn decline() -> impl IntoResponse {
    (StatusCode::INTERNAL_SERVER_ERROR, Extension(Declined))
}

async fn render(response: Response) -> Response {
    match response.extensions().get::<Declined>() {
        Some(Declined) => (StatusCode::PAYMENT_REQUIRED, "declined").into_response(),
        None => response,
    }
}

fn client(side: Side) -> Client {
    Client::new(place(map_response(render), side, keys(), post(decline)))
}

// Row: error responses rendered from a response extension
#[tokio::test(start_paused = true)]
async fn error_rendered_inside_is_replayed() {
    let client = client(Side::Inside);
    assert_eq!(client.send().await.status, Fresh(402));

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(402));
    assert_eq!(duplicate.body, "declined");
}

#[tokio::test(start_paused = true)]
async fn error_rendered_on_both_sides_is_replayed() {
    let client = client(Side::Both);
    assert_eq!(client.send().await.status, Fresh(402));

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(402));
    assert_eq!(duplicate.body, "declined");
}

#[tokio::test(start_paused = true)]
async fn error_rendered_outside_is_replayed_as_an_empty_500() {
    let client = client(Side::Outside);
    assert_eq!(client.send().await.status, Fresh(402));

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(500));
    assert_eq!(duplicate.body, "");
}
