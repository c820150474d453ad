use mainstay::stack::{FunctionStack, PlainClient, Stack, StackLayer};

async fn query() -> anyhow::Result<u32> {
    Ok(7)
}

fn stack_for_http() {
    Stack::client("db").build().unwrap().run(query);
}

async fn error_of_anyhow(stack: StackLayer<PlainClient>) -> anyhow::Result<u32> {
    Ok(stack.run(query).await?)
}

fn changes_its_argument(stack: StackLayer<PlainClient>, rows: &mut Vec<u32>) {
    stack.run(async || anyhow::Ok(rows.push(query().await?)));
}

fn knows_its_result() -> FunctionStack {
    let stack = Stack::plain_client("db").fallback(mainstay::fallback::value(7));
    stack.build().unwrap().into()
}

fn main() {}
