use bytes::Bytes;
use http_body_util::Full;
use lambda_http::{Body, Error, Request, Response};
use mainstay::stack::Stack;
use std::time::Duration;
use tower::ServiceBuilder;

async fn handler(request: Request) -> Result<Response<Body>, Error> {
    if request.uri().path() == "/slow" {
        std::future::pending::<()>().await; // the caller gets a 504
    }
    Ok(Response::new("no orders".into()))
}

fn convert_body(response: Response<Body>) -> Response<Full<Bytes>> {
    response.map(|body| Full::from(body.to_vec()))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let stack = Stack::server("orders").timeout(Duration::from_secs(2));
    let function = ServiceBuilder::new()
        .layer(stack.build()?)
        .map_response(convert_body)
        .service_fn(handler);
    lambda_http::run(function).await
}
