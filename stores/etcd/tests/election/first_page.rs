use std::time::Duration;

use etcd_client::{Client, ConnectOptions};
use mainstay::coordination::Term;
use mainstay::shutdown::{Shutdown, ShutdownConfig};

async fn send_invoices(term: Term) {
    // A task that returns releases the lock, and the next process runs it too.
    loop {
        println!("sending invoices in term {}", term.token());
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // For example: 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
    let endpoints = std::env::var("ETCD_ENDPOINTS")?;
    let options = ConnectOptions::new()
        .with_connect_timeout(Duration::from_secs(1))
        // Replaces connections that stop responding.
        .with_keep_alive(Duration::from_secs(2), Duration::from_secs(1))
        .with_keep_alive_while_idle(false);
    let client =
        Client::connect(endpoints.split(',').collect::<Vec<_>>(), Some(options)).await?;
    let election = mainstay_etcd::election("invoices", client)?;
    // Releases the lock on SIGTERM or Ctrl-C.
    Shutdown::new(ShutdownConfig::default())?
        .leader(&election, send_invoices)
        .run()
        .await?;
    Ok(())
}
