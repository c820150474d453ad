//! A shop that takes orders. `README.md` describes its parts and its settings.
//!
//! To follow one order, read `api.rs`, then `checkout.rs`, then `clients.rs` and `postgres.rs`.

mod api;
mod checkout;
mod clients;
mod demo;
mod environment;
mod operator;
mod pool;
mod postgres;
mod service;
mod telemetry;

use std::process::ExitCode;
use std::time::Duration;

use tower::BoxError;

use crate::environment::Environment;
use crate::service::Service;
use crate::telemetry::Telemetry;

/// After a replica has crashed, the others continue its sagas and messages after this time. With a
/// shorter lease, a slow database also looks like a crash, and more steps run twice.
const LEASE: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", telemetry::with_causes(&*error));
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<(), BoxError> {
    let environment = Environment::read()?;
    // Before the stacks are built, which register their metrics.
    let telemetry = Telemetry::install(&environment)?;
    let result = serve(environment, &telemetry).await;
    telemetry.flush();
    result
}

/// Serves until SIGTERM or Ctrl-C. In your copy, return an error in both places that use `demo`.
async fn serve(environment: Environment, telemetry: &Telemetry) -> Result<(), BoxError> {
    let service = match environment.providers.clone() {
        Some(providers) => Service::new(environment, &providers, telemetry)?,
        None => demo::with_simulated_providers(environment, telemetry).await?,
    };
    match service.environment.database_url.clone() {
        Some(url) => postgres::run(service, &url).await,
        None => demo::run_in_memory(service).await,
    }
}
