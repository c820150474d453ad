use axum::Router;

use super::stand_ins::SERVED;
use crate::handlers::{request, send, status_and_text, status_of_drained_upload};

#[test]
fn program_serves_orders_and_drains_a_rejected_upload() {
    super::main().unwrap();
    check(SERVED.take().unwrap());
}

/// Has a runtime of its own, because the program's `main` cannot run inside one.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn check(app: Router) {
    let orders = status_and_text(send(&app, request("/orders")).await).await;
    assert_eq!(orders, (200, "no orders".to_owned()));
    assert_eq!(status_of_drained_upload(&app, "/orders").await, 405);
}
