use super::app;
use crate::handlers::{request, send};
use crate::ms;

#[tokio::test(start_paused = true)]
async fn failing_handler_opens_the_circuit() {
    let app = app().unwrap();
    let mut statuses = Vec::new();
    for _ in 0..200 {
        statuses.push(send(&app, request("/stock")).await.status());
        tokio::time::sleep(ms(20)).await;
    }
    assert_eq!(statuses[0], 500);
    assert!(statuses.iter().filter(|status| **status == 503).count() > 100);
}
