use axum::http::{Request, Response};
use mainstay::stack::Stack;
use tower::util::{BoxCloneService, BoxService};
use tower::{BoxError, Service};

fn sdk(_: impl Service<Request<String>, Error: Into<BoxError>>) {}

fn boxed_error(transport: BoxCloneService<Request<String>, Response<String>, BoxError>) {
    sdk(Stack::client("api").build().unwrap().service(transport));
}

fn not_clone(transport: BoxService<Request<String>, Response<String>, BoxError>) {
    let stack = Stack::client("api").own_error().build().unwrap();
    stack.service(transport);
}

fn main() {}
