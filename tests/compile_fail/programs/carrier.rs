use mainstay::stack::Stack;
use tower::{BoxError, ServiceExt, service_fn};

#[derive(Clone)]
struct Message;

async fn publish(_: Message) -> Result<(), BoxError> {
    Ok(())
}

fn boxed_stack() {
    let stack = Stack::plain_client("queue").trace().build().unwrap();
    stack.boxed::<_, Message>(service_fn(publish));
}

fn call_of_stack() {
    let stack = Stack::plain_client("queue").trace().build().unwrap();
    stack.service(service_fn(publish)).oneshot(Message);
}

fn main() {}
