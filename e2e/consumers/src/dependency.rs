//! A dependency whose behaviour depends on the first word of the order.

use std::io;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, sleep};

const OUTAGE: Duration = Duration::from_secs(20);
static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);

pub async fn call(order: &str) -> io::Result<()> {
    println!("started {order}");
    let is_down = FIRST_CALL.elapsed() < OUTAGE;
    match order.split('-').next() {
        Some("hang") if is_down => std::future::pending().await,
        Some("outage") if is_down => return Err(io::ErrorKind::ConnectionRefused.into()),
        Some("panic") => panic!("this order always panics"),
        Some("slow") => sleep(Duration::from_secs(5)).await,
        _ => sleep(Duration::from_millis(500)).await,
    }
    Ok(())
}
