//! Four clients share one account of a simulated language-model API.
//!
//! ```sh
//! cargo run --example quota
//! ```
//!
//! The clients want far more than the account allows, and do not know its limits. They run with and
//! without a quota layer. Time is simulated, so ten minutes take a moment.

mod account;

use mainstay::quota::QuotaConfig;
use tower::BoxError;

const CLIENTS: u32 = 4;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), BoxError> {
    // The layer reads the limits from the headers of the responses. It needs only the number of
    // clients that share them.
    let quota = QuotaConfig::default().clients(CLIENTS);
    let without = account::run(CLIENTS, quota.clone().enabled(false), 1).await?;
    let with = account::run(CLIENTS, quota, 1).await?;
    for (name, steady) in [("without the layer", without), ("with the layer", with)] {
        let rejected = steady.rejected;
        let used = 100.0 * steady.used;
        println!("{name:17}: {rejected:5} responses with 429, {used:.0} % of the tokens used");
    }
    assert_eq!(with.rejected, 0);
    Ok(())
}
