//! The function runs as a process, against a local mock of Lambda's runtime API.

use std::time::Duration;

use poem::{Request, Response, Route, Server, endpoint::make, listener::TcpAcceptor};
use serde_json::{Value, json};
use tokio::{net::TcpListener, process::Command, sync::mpsc, time::timeout};

/// Returns the event of API Gateway for a GET.
fn event(path: &str) -> Response {
    let event = json!({
        "version": "2.0",
        "rawPath": path,
        "headers": {"host": "127.0.0.1"},
        "requestContext": {"timeEpoch": 0, "http": {"method": "GET", "path": path}},
    });
    Response::builder()
        .header("lambda-runtime-aws-request-id", "1")
        .header("lambda-runtime-deadline-ms", "99999999999999")
        .body(event.to_string())
}

/// Starts the function, and returns its first result.
async fn invoke(path: &'static str) -> Value {
    let (sender, mut results) = mpsc::unbounded_channel();
    let next = make(move |_| async move { event(path) });
    let finish = make(move |request: Request| {
        let sender = sender.clone();
        async move {
            sender.send(request.into_body().into_json().await).unwrap();
            // The function must not request another event.
            std::future::pending::<()>().await;
        }
    });
    let api = Route::new()
        .at("/2018-06-01/runtime/invocation/next", next)
        .at("/2018-06-01/runtime/invocation/1/:outcome", finish);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let acceptor = TcpAcceptor::from_tokio(listener).unwrap();
    tokio::spawn(Server::new_with_acceptor(acceptor).run(api));

    let _function = Command::new(env!("CARGO_BIN_EXE_lambda"))
        .env_clear()
        .env("AWS_LAMBDA_RUNTIME_API", url)
        .env("AWS_LAMBDA_FUNCTION_NAME", "orders")
        .env("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "128")
        .env("AWS_LAMBDA_FUNCTION_VERSION", "1")
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let result = timeout(Duration::from_secs(60), results.recv()).await;
    result.expect("the function hangs").unwrap().unwrap()
}

#[tokio::test]
async fn response_keeps_its_body() {
    let result = invoke("/orders").await;
    assert_eq!(result["statusCode"], 200, "{result}");
    assert_eq!(result["body"], "no orders");
}

#[tokio::test]
async fn slow_request_gets_504() {
    let result = invoke("/slow").await;
    assert_eq!(result["statusCode"], 504, "{result}");
}
