use mainstay::stack::SendWith as _;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

/// Downloads from a server that closes its first connection in the middle of the body.
async fn download(stack: ClientStack) -> reqwest::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for body in ["he", "hello"] {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = BufReader::new(&mut stream).lines();
            while !head.next_line().await.unwrap().unwrap().is_empty() {}
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let response = client.get(url).send_with(&stack).await.unwrap();
    response.text().await
}

#[tokio::test]
async fn cut_body_is_retried_only_if_it_is_collected() {
    assert_eq!(download(downloads().unwrap()).await.unwrap(), "hello");
    let default = Stack::client("files").build().unwrap();
    download(default.into()).await.unwrap_err();
}
