//! Servers with `DrainBodyLayer` reject uploads without reading them, behind nginx and with direct
//! clients. `MAINSTAY_ROUNDS` sets the number of uploads of each size and kind.

mod nginx;
mod replica;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use mainstay_store_tests::rounds;
use reqwest::{Client, RequestBuilder};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use nginx::{Nginx, SetUp};
use replica::REJECTIONS;

/// The first size is short enough that the connection is reused.
const SIZES: [usize; 3] = [16_000, 60_000, 900_000];

/// The number of responses with each status or error.
type Tally = BTreeMap<String, usize>;

fn only(status: u16, count: usize) -> Tally {
    Tally::from([(status.to_string(), count)])
}

fn client() -> Client {
    Client::builder().no_proxy().build().unwrap()
}

async fn count_response(tally: &mut Tally, request: RequestBuilder) {
    let read = async {
        let response = request.send().await?;
        let status = response.status().as_u16();
        response.bytes().await.map(|_| status.to_string())
    };
    let result = read.await.unwrap_or_else(|error| format!("{error:?}"));
    *tally.entry(result).or_default() += 1;
}

/// Sends each kind of rejected upload. A healthy POST follows each upload. Unlike a GET, nginx does
/// not retry it, so it shows a connection that has closed.
async fn assert_uploads_do_no_harm(server: SocketAddr, sizes: &[usize], count: usize) {
    let client = client();
    for (path, status) in REJECTIONS {
        for &size in sizes {
            let body = Bytes::from(vec![b'x'; size]);
            let mut uploads = Tally::new();
            let mut orders = Tally::new();
            for _ in 0..count {
                let upload = client.post(format!("http://{server}{path}"));
                count_response(&mut uploads, upload.body(body.clone())).await;
                let order = client.post(format!("http://{server}/orders"));
                count_response(&mut orders, order.body("tea")).await;
            }
            assert_eq!(uploads, only(status, count), "{path}, {size} bytes");
            assert_eq!(orders, only(200, count), "after {path}, {size} bytes");
        }
    }
}

async fn assert_nginx_keeps_serving(set_up: SetUp, sizes: &[usize], count: usize) {
    let replicas = [replica::start().await, replica::start().await];
    let nginx = Nginx::start(set_up, &replicas).await;
    assert_uploads_do_no_harm(nginx.address(), sizes, count).await;
    assert!(!nginx.has_ejected_a_replica());
}

#[tokio::test]
async fn default_nginx_keeps_serving() {
    assert_nginx_keeps_serving(SetUp::DEFAULT, &SIZES, rounds(10)).await;
}

#[tokio::test]
async fn nginx_with_keep_alive_keeps_serving() {
    assert_nginx_keeps_serving(SetUp::KEEP_ALIVE, &SIZES, rounds(10)).await;
}

#[tokio::test]
async fn nginx_without_buffering_keeps_serving() {
    let set_up = SetUp::DEFAULT.without_buffering();
    assert_nginx_keeps_serving(set_up, &SIZES, rounds(10)).await;
}

#[tokio::test]
async fn nginx_with_keep_alive_and_no_buffering_keeps_serving() {
    let set_up = SetUp::KEEP_ALIVE.without_buffering();
    assert_nginx_keeps_serving(set_up, &SIZES, rounds(10)).await;
}

#[tokio::test]
async fn upload_above_the_byte_limit_keeps_nginx_serving() {
    assert_nginx_keeps_serving(SetUp::DEFAULT, &[40_000_000], 1).await;
}

#[tokio::test]
async fn direct_client_gets_each_response() {
    assert_uploads_do_no_harm(replica::start().await, &SIZES, rounds(10)).await;
}

#[tokio::test]
async fn direct_client_that_sends_before_it_reads_gets_its_status() {
    let server = replica::start().await;
    // This exceeds the buffers of the sockets, so the write ends only if the server reads.
    let body = vec![b'x'; 12_000_000];
    for (path, status) in REJECTIONS {
        let mut stream = TcpStream::connect(server).await.unwrap();
        let length = body.len();
        let head =
            format!("POST {path} HTTP/1.1\r\nhost: shop\r\ncontent-length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&body).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let status_line = format!("HTTP/1.1 {status}");
        assert!(response.starts_with(&status_line), "{response}");
    }
}

#[tokio::test]
async fn cut_response_is_an_error_only_with_http_1_1() {
    let http_1_1 = SetUp {
        location: "proxy_http_version 1.1;",
        ..SetUp::DEFAULT
    };
    for (set_up, looks_complete) in [(SetUp::DEFAULT, true), (http_1_1, false)] {
        let nginx = Nginx::start(set_up, &[replica::start().await]).await;
        let upload = client().post(format!("http://{}/cut", nginx.address()));
        let mut tally = Tally::new();
        count_response(&mut tally, upload.body(vec![b'x'; 60_000])).await;
        assert_eq!(tally == only(200, 1), looks_complete, "{tally:?}");
    }
}

/// The section "Behind a proxy" of `docs/servers.md`.
#[tokio::test]
async fn open_circuit_ejects_replicas_only_if_nginx_counts_503() {
    let counts_503 = SetUp {
        location: "proxy_next_upstream error timeout http_503;",
        ..SetUp::DEFAULT
    };
    let never_ejects = SetUp {
        server: "max_fails=0",
        ..counts_503
    };
    let cases = [
        (SetUp::DEFAULT, 200),
        (counts_503, 502),
        (never_ejects, 200),
    ];
    for (set_up, status_of_healthy_route) in cases {
        let replicas = [replica::start().await, replica::start().await];
        let nginx = Nginx::start(set_up, &replicas).await;
        let (client, server) = (client(), nginx.address());
        let mut stock = Tally::new();
        for _ in 0..6 {
            count_response(&mut stock, client.get(format!("http://{server}/stock"))).await;
        }
        assert!(stock.contains_key("503"), "{stock:?}");
        let mut orders = Tally::new();
        count_response(&mut orders, client.post(format!("http://{server}/orders"))).await;
        assert_eq!(orders, only(status_of_healthy_route, 1), "{set_up:?}");
    }
}
