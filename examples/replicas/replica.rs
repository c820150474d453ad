//! One replica: its server, and the process that runs it.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::{get, post, put};
use mainstay::stack::Registry;
use mainstay::status::{Check, Health};
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tower::BoxError;

/// Returns a free port. It is below the range from which the system assigns ports, so no other
/// socket gets it by chance while its server starts or is down.
pub(crate) fn free_port() -> Result<u16, BoxError> {
    let offset = (std::process::id() % 20_000) as u16;
    let port = (10_000 + offset..32_000)
        .find(|port| std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .ok_or("there is no free port")?;
    Ok(port)
}

/// Serves on this port, and prints the port when it listens.
pub(crate) async fn serve(port: u16) -> Result<(), BoxError> {
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("{}", listener.local_addr()?.port());
    // The input closes when the parent ends, however it ends.
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(0);
    });
    let delay = Arc::new(AtomicU64::new(0));
    let extra = Arc::clone(&delay);
    let item = async move || {
        sleep(Duration::from_millis(5 + extra.load(Ordering::Relaxed))).await;
        "in stock"
    };
    let set_delay = async move |Path(millis): Path<u64>| delay.store(millis, Ordering::Relaxed);
    let app = Router::new()
        .route("/items/{id}", get(item))
        .route("/delay/{millis}", put(set_delay))
        .merge(orders()?);
    axum::serve(listener, app).await?;
    Ok(())
}

/// Takes orders while its database works, and reports that in its readiness.
fn orders() -> Result<Router, BoxError> {
    static IS_BROKEN: AtomicBool = AtomicBool::new(false);
    let database = async || {
        if IS_BROKEN.load(Ordering::Relaxed) {
            return Err("the database is down");
        }
        Ok(())
    };
    let check = Check::essential(database).period(Duration::from_secs(1))?;
    let health = Health::new(&Registry::new()).check("database", check);
    let order = async move || {
        database()
            .await
            .map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
    };
    let set_broken = async |Path(is_broken)| IS_BROKEN.store(is_broken, Ordering::Relaxed);
    Ok(Router::new()
        .merge(health.probes())
        .route("/orders", post(order))
        .route("/broken/{is_broken}", put(set_broken))
        .route("/drain", put(async move || health.drain())))
}

/// The process of a replica. It is killed when this is dropped.
pub(crate) struct Replica {
    process: Child,
    pub(crate) port: u16,
}

impl Replica {
    /// Starts three replicas.
    pub(crate) fn start_all() -> Result<[Self; 3], BoxError> {
        let start = || Self::start(free_port()?);
        Ok([start()?, start()?, start()?])
    }

    /// Starts the process, and blocks until it listens.
    fn start(port: u16) -> Result<Self, BoxError> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(["--replica", &port.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.take().ok_or("no output")?).read_line(&mut line)?;
        let port = line.trim().parse().map_err(|_| "a replica did not start")?;
        Ok(Self { process, port })
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub(crate) fn kill(&mut self) {
        let _ = self.process.kill();
    }

    /// Starts a killed replica again, on the same port.
    pub(crate) async fn restart(&mut self) -> Result<(), BoxError> {
        self.process.wait()?;
        let port = self.port;
        *self = spawn_blocking(move || Self::start(port)).await??;
        Ok(())
    }

    pub(crate) fn signal(&self, signal: &str) -> Result<(), BoxError> {
        let kill = format!("kill -{signal} {}", self.process.id());
        let status = Command::new("sh").args(["-c", &kill]).status()?;
        if !status.success() {
            return Err(format!("`{kill}` failed").into());
        }
        Ok(())
    }

    pub(crate) async fn set_delay(&self, delay: Duration) -> Result<(), BoxError> {
        self.put(&format!("/delay/{}", delay.as_millis())).await
    }

    pub(crate) async fn put(&self, path: &str) -> Result<(), BoxError> {
        let url = format!("{}{path}", self.url());
        let client = reqwest::Client::builder().no_proxy().build()?;
        client.put(url).send().await?.error_for_status()?;
        Ok(())
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.kill();
        let _ = self.process.wait();
    }
}
