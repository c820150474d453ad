//! A middleware that sets a task-local value for the handler.

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::post;

use crate::app::{Side, keys, place};
use crate::client::Client;

tokio::task_local! {
    static TENANT: &'static str;
}

async fn set_tenant(request: Request, next: Next) -> Response {
    TENANT.scope("acme", next.run(request)).await
}

async fn read_tenant() -> &'static str {
    TENANT.try_with(|tenant| *tenant).unwrap_or("missing")
}

// Row: a task-local value that the handler reads
#[tokio::test(start_paused = true)]
async fn task_local_inside_reaches_the_handler() {
    let app = place(from_fn(set_tenant), Side::Inside, keys(), post(read_tenant));
    assert_eq!(Client::new(app).send().await.body, "acme");
}

#[tokio::test(start_paused = true)]
async fn task_local_on_both_sides_reaches_the_handler() {
    let app = place(from_fn(set_tenant), Side::Both, keys(), post(read_tenant));
    assert_eq!(Client::new(app).send().await.body, "acme");
}

#[tokio::test(start_paused = true)]
async fn task_local_outside_is_missing_if_the_request_has_a_key() {
    let app = place(
        from_fn(set_tenant),
        Side::Outside,
        keys(),
        post(read_tenant),
    );
    assert_eq!(Client::without_key(app.clone()).send().await.body, "acme");
    assert_eq!(Client::new(app).send().await.body, "missing");
}

#[tokio::test(start_paused = true)]
async fn task_local_outside_reaches_the_handler_with_carry() {
    let keys = keys().carry(|| {
        let tenant = TENANT.get();
        move |work| TENANT.scope(tenant, work)
    });
    let app = place(from_fn(set_tenant), Side::Outside, keys, post(read_tenant));
    assert_eq!(Client::new(app).send().await.body, "acme");
}
