use mainstay::Outcome;
use mainstay::http::ByStatus;
use mainstay::stack::{ClientStack, Stack};

fn by_reqwest(_: Result<&reqwest::Response, &reqwest::Error>) -> Outcome {
    Outcome::Success
}

fn classifier_in_a_field() -> ClientStack {
    let stack = Stack::client("api").classify(by_reqwest);
    stack.build().unwrap().into()
}

fn classifier_in_a_middleware(client: reqwest_middleware::ClientBuilder) {
    client.with(Stack::client("api").classify(by_reqwest).build().unwrap());
}

fn late_classifier() {
    Stack::client("api").without_breaker().classify(ByStatus);
}

fn statuses_and_classifier() {
    let stack = Stack::client("api").classify(by_reqwest);
    stack.retry_statuses([503]);
}

fn optional_trace(is_traced: bool) {
    let mut stack = Stack::client("api");
    if is_traced {
        stack = stack.trace();
    }
}

fn main() {}
