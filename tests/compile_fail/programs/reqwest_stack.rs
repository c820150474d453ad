use mainstay::http::ReqwestService;
use mainstay::stack::{SendWith, Stack};
use tower::ServiceExt;

fn not_built(request: reqwest::RequestBuilder) {
    request.send_with(&Stack::client("api"));
}

fn not_for_http(client: reqwest_middleware::ClientBuilder) {
    client.with(Stack::plain_client("api").build().unwrap());
}

fn streamed_body(client: ReqwestService, request: axum::http::Request<reqwest::Body>) {
    let service = Stack::client("api").build().unwrap().service(client);
    service.oneshot(request);
}

fn main() {}
