use std::time::Duration;

use mainstay::coordination::{ElectionConfig, LeaderElection, Term};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay_postgres::{Database, PostgresLease};

async fn send_invoices(term: Term) {
    // A job that returns gives up the lease, and the next replica runs it too.
    loop {
        println!("sending invoices in term {}", term.token());
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
}

async fn run(database: Database<deadpool_postgres::Pool>) -> Result<(), tower::BoxError> {
    database.migrate().await?; // creates the tables; fails while the database is down
    let lease = PostgresLease::new(&database, "invoices")?;
    let election = LeaderElection::new("invoices", lease, ElectionConfig::default())?;
    Shutdown::new(ShutdownConfig::default())? // releases the lease on SIGTERM or Ctrl-C
        .leader(&election, send_invoices)
        .run()
        .await?;
    Ok(())
}
