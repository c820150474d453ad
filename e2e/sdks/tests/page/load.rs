//! Sends calls to a new server in virtual time, and counts the results.

use std::time::Duration;

use futures_util::{StreamExt, future::join_all, stream};
use tokio::time::{Instant, sleep, timeout};

use crate::clients::{Client, Sdk};
use crate::server::{Behaviour, Server};

/// A call fails after this time. It is above the timeout of every recipe.
pub const PATIENCE: Duration = Duration::from_secs(700);

/// A number of calls, and when they start.
#[derive(Clone, Copy, Debug)]
pub enum Load {
    /// All at once.
    Burst(u32),
    /// Ten calls a second.
    Steady(u32),
    /// Five workers, each with one call at a time.
    Batch(u32),
}

#[derive(Debug)]
pub struct Counts {
    pub failed: usize,
    pub requests: usize,
    pub elapsed: Duration,
}

/// Returns the counts of the SDK's default, and then those of the recipe.
pub fn compare(sdk: Sdk, behaviour: Behaviour, load: Load) -> (Counts, Counts) {
    let default = run(|url| sdk.default_client(url), behaviour, load);
    let recipe = run(|url| sdk.recipe(url), behaviour, load);
    println!("{sdk:?}, {behaviour:?}, {load:?}: default {default:?}, recipe {recipe:?}");
    (default, recipe)
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
pub async fn run(connect: impl FnOnce(&str) -> Client, behaviour: Behaviour, load: Load) -> Counts {
    let server = Server::start(behaviour).await;
    let client = connect(&server.url);
    let start = Instant::now();
    let call = async || timeout(PATIENCE, client.write()).await.unwrap_or(false);
    let results = match load {
        Load::Burst(calls) => join_all((0..calls).map(|_| call())).await,
        Load::Steady(calls) => {
            let call_in_turn = async |number| {
                sleep(Duration::from_millis(100) * number).await;
                call().await
            };
            join_all((0..calls).map(call_in_turn)).await
        }
        Load::Batch(calls) => {
            let calls = stream::iter(0..calls).map(|_| call());
            calls.buffer_unordered(5).collect().await
        }
    };
    Counts {
        failed: results.into_iter().filter(|is_ok| !is_ok).count(),
        requests: server.requests(),
        elapsed: start.elapsed(),
    }
}
