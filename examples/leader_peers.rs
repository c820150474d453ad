//! Three processes that know each other's addresses. One of them leads. On SIGTERM it releases the
//! lease, and the next one leads immediately.
//!
//! ```text
//! cargo run --example leader_peers       # about 10 s
//! ```
//!
//! The example starts the three processes, which communicate over HTTP on loopback. It stops the
//! first leader with SIGTERM and the second one with SIGKILL. Each time, it prints how long there
//! is no leader.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use axum::{Json, Router, body::Bytes, http::StatusCode, routing::post};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use mainstay::coordination::{LeaderElection, LeaseRequest, LeaseResponse, Term};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, ServiceExt as _};

type Http = Client<HttpConnector, Full<Bytes>>;

/// Runs one of the three nodes. `me` is its address, which `nodes` contains too.
async fn node(me: &str, nodes: &[String], folder: &str) -> Result<(), BoxError> {
    let http = Client::builder(TokioExecutor::new()).build_http();
    let send = move |url, request| send_request(http.clone(), url, request);
    // The acceptor is the vote of this node. The folder keeps its tokens across restarts.
    let (election, acceptor) = LeaderElection::among("invoices", nodes, me, folder, send)?;

    // The other nodes send their lease requests here. Do not let any other client reach this route.
    let lease = async move |Json(request): Json<LeaseRequest>| match acceptor.oneshot(request).await
    {
        Ok(response) => Ok(Json(response)),
        Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
    };
    let app = Router::new().route("/lease", post(lease));
    let address = me.trim_start_matches("http://").trim_end_matches("/lease");
    let listener = tokio::net::TcpListener::bind(address).await?;
    let peers = axum::serve(listener, app);

    // Without the shutdown, there is no leader until the lease expires.
    Shutdown::new(ShutdownConfig::default())?
        .worker("peers", |stop| peers.with_graceful_shutdown(stop))
        .leader(&election, send_invoices)
        .run()
        .await?;
    Ok(())
}

/// Sends a lease request to the node at `url`. With reqwest, this is
/// `client.post(url).json(&request).send().await?.error_for_status()?.json().await`.
async fn send_request(
    http: Http,
    url: String,
    request: LeaseRequest,
) -> Result<LeaseResponse, BoxError> {
    let body = Full::from(serde_json::to_vec(&request)?);
    let request = http::Request::post(url)
        .header("content-type", "application/json")
        .body(body)?;
    let response = http.request(request).await?;
    let json = response.into_body().collect().await?.to_bytes();
    Ok(serde_json::from_slice(&json)?)
}

/// Runs until the process ends.
async fn send_invoices(term: Term) {
    println!("leads in term {}", term.token());
    std::future::pending::<()>().await;
}

// The rest of this file starts and stops the three processes. A service needs none of it.

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if let [me, folder, nodes @ ..] = &arguments[..] {
        return node(me, nodes, folder).await;
    }
    let folder = std::env::temp_dir().join(format!("leader-peers-{}", std::process::id()));
    std::fs::create_dir(&folder)?;
    let outcome = run(&folder).await;
    std::fs::remove_dir_all(&folder)?;
    outcome
}

/// The running processes. `leads` gets the index of each new leader, and the time.
struct Nodes {
    children: Vec<Child>,
    urls: Vec<String>,
    leads: mpsc::UnboundedSender<(usize, Instant)>,
}

impl Nodes {
    fn start(&self, index: usize, folder: &Path) -> Result<Child, BoxError> {
        let mut child = Command::new(std::env::current_exe()?)
            .arg(&self.urls[index])
            .arg(folder.join(index.to_string()))
            .args(&self.urls)
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        let leads = self.leads.clone();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                println!("  node {index} {line}");
                let _ = leads.send((index, Instant::now()));
            }
        });
        Ok(child)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns three free ports. They are below the range from which the system assigns ports, so no
/// other socket gets one by chance while its node is down.
fn free_ports() -> Vec<u16> {
    let offset = (std::process::id() % 20_000) as u16;
    (10_000 + offset..32_000)
        .filter(|port| std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .take(3)
        .collect()
}

async fn run(folder: &Path) -> Result<(), BoxError> {
    let urls = free_ports()
        .iter()
        .map(|port| format!("http://127.0.0.1:{port}/lease"))
        .collect();
    let (leads, mut leader) = mpsc::unbounded_channel();
    let mut nodes = Nodes {
        children: Vec::new(),
        urls,
        leads,
    };
    for index in 0..3 {
        let child = nodes.start(index, folder)?;
        nodes.children.push(child);
    }
    let mut next = async || match timeout(Duration::from_secs(20), leader.recv()).await {
        Ok(Some(elected)) => Ok(elected),
        _ => Err("no node became the leader within 20 s"),
    };

    let (first, _) = next().await?;
    let terminated = Instant::now();
    let process = nodes.children[first].id();
    Command::new("sh")
        .args(["-c", &format!("kill -TERM {process}")])
        .status()?;
    let (second, at) = next().await?;
    let vacant = at - terminated;
    println!("after SIGTERM there is no leader for {vacant:.1?}");
    assert!(nodes.children[first].wait()?.success());

    // Restarts the stopped node. Its acceptor does not respond at first.
    nodes.children[first] = nodes.start(first, folder)?;
    sleep(Duration::from_secs(3)).await;
    let killed = Instant::now();
    nodes.children[second].kill()?;
    let (_, at) = next().await?;
    let longer = at - killed;
    println!("after SIGKILL there is no leader for {longer:.1?}");
    assert!(vacant < Duration::from_secs(1) && vacant < longer);
    Ok(())
}
