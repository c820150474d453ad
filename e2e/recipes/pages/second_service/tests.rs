//! `build.rs` puts these functions into the page's program.

use std::sync::{Mutex, OnceLock};

use axum::Router;
use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use reqwest::{Client, RequestBuilder};

use crate::short::serve_locally;

const SECRET: &str = "first-secret";

static SECOND_URI: OnceLock<Uri> = OnceLock::new();

pub(super) fn second_uri() -> Uri {
    SECOND_URI.get().unwrap().clone()
}

pub(super) fn client_with_secret() -> Client {
    let mut headers = HeaderMap::new();
    headers.insert("authorization", HeaderValue::from_static(SECRET));
    let builder = Client::builder().no_proxy().default_headers(headers);
    builder.build().unwrap()
}

pub(super) async fn failing_request_with_secrets(client: &Client) -> RequestBuilder {
    let url = serve_locally(Router::new().fallback(StatusCode::BAD_GATEWAY)).await;
    let request = client.get(format!("{url}?key={SECRET}"));
    request.header("x-api-key", SECRET)
}

#[tokio::test]
async fn second_service_gets_no_secret_of_the_first() {
    static REQUESTS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let record = async |uri: Uri, headers: HeaderMap| {
        REQUESTS.lock().unwrap().push(format!("{uri} {headers:?}"));
    };
    let url = serve_locally(Router::new().fallback(record)).await;
    SECOND_URI.set(url.parse().unwrap()).unwrap();

    super::main().await.unwrap();
    let requests = REQUESTS.lock().unwrap();
    assert_eq!(requests.len(), 1);
    assert!(!requests[0].contains(SECRET), "{requests:?}");
}
