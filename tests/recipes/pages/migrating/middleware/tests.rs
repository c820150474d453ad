use super::*;
use crate::migrating::backend::{Backend, URL};
use crate::migrating::{client, old_client};

async fn attempts(client: &ClientWithMiddleware, method: &str, status: u16) -> u32 {
    let backend = Backend::failing(status, crate::ms(100_000));
    let request = backend
        .behind(client.clone())
        .request(method.parse().unwrap(), URL);
    assert_eq!(request.send().await.unwrap().status(), status);
    backend.failed_requests()
}

#[tokio::test(start_paused = true)]
async fn each_status_gets_the_attempts_of_reqwest_retry() {
    let ours = with_retries(client()).unwrap();
    let theirs = old_client();
    let methods = ["GET", "HEAD", "OPTIONS", "PUT", "PATCH", "DELETE"].map(|method| (method, 502));
    for (method, status) in (200..600).map(|status| ("POST", status)).chain(methods) {
        let expected = attempts(&theirs, method, status).await;
        let seen = attempts(&ours, method, status).await;
        assert_eq!(seen, expected, "{method} {status}");
    }
}
