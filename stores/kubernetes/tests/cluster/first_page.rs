use std::time::Duration;

use kube::{Client, Config};
use mainstay::coordination::Term;
use mainstay::shutdown::{Shutdown, ShutdownConfig};

async fn send_invoices(term: Term) {
    // A task that returns releases the lock, and the next pod runs it too.
    loop {
        println!("sending invoices in term {}", term.token());
        tokio::time::sleep(Duration::from_mins(1)).await;
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The log shows why no pod leads, such as a missing Role.
    tracing_subscriber::fmt().log_internal_errors(false).init();
    // In a pod, this uses the pod's service account and namespace.
    let mut config = Config::infer().await?;
    config.default_retry = false; // the election has its own retries
    let election = mainstay_kubernetes::election("invoices", Client::try_from(config)?)?;
    Shutdown::new(ShutdownConfig::default())? // at SIGTERM, it releases the Lease
        .leader(&election, send_invoices)
        .run()
        .await?;
    Ok(())
}
