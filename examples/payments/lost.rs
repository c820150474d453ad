//! Pays while a tenth of the responses is lost, with three kinds of client.

use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use mainstay::chaos::{ChaosConfig, ChaosLayer};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::replay::ByClone;
use mainstay::stack::{HttpStack, SendWith as _, Stack};
use mainstay::{Executed, http};
use tokio::net::TcpListener;
use tower::BoxError;

use super::Payment;
use super::ledger::Ledger;
use super::load::PAYMENTS;
use super::report::Audit;

/// The number of concurrent payments.
const CLIENTS: usize = 16;

pub(crate) async fn compare(seed: u32) -> Result<(), BoxError> {
    let faults = ChaosConfig::default()
        .enabled(true)
        .seed(seed)
        .lose_response(0.1);
    // Each client gets a chaos layer of its own, so all three meet the same faults.
    let lossy = || {
        let chaos = ChaosLayer::new("bank", faults.clone())?;
        Ok::<_, BoxError>(Stack::client("bank").chaos(chaos))
    };

    let keys = lossy()?.idempotency_keys().build()?;
    let (audit, _) = run("with keys: a lost POST is retried", &keys).await?;
    audit.check(false)?;

    let defaults = lossy()?.build()?;
    let (audit, unknown) = run("without keys: a lost POST is not retried", &defaults).await?;
    audit.check(false)?;
    if unknown == 0 {
        return Err("no response was lost, so the load proves nothing".into());
    }

    // `ByClone` treats every request as safe, as many retry libraries do.
    let careless = lossy()?.map_retry(|retry| retry.replay(ByClone)).build()?;
    let (audit, _) = run("without keys, and retried regardless", &careless).await?;
    audit.check(true)?;
    Ok(())
}

/// Makes all payments at a new bank. Also returns the number of calls with an unknown outcome.
async fn run(title: &str, stack: &dyn HttpStack) -> Result<(Audit, usize), BoxError> {
    let (ledger, ledger_file) = Ledger::open()?;
    let store = MemoryStore::default();
    let once = IdempotencyLayer::http("bank", IdempotencyConfig::default(), store)?;
    // Two of the three clients send no key. Your own route should add `.required()`.
    let bank = Router::new()
        .route("/payments/{id}", post(charge).get(find))
        .route_layer(http::route(once.single_tenant()))
        .with_state(ledger);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let server = tokio::spawn(axum::serve(listener, bank).into_future());

    let client = reqwest::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::limited(0))
        .build()?;
    let pay = async |id| {
        let url = format!("http://{address}/payments/{id}");
        let (response, is_unknown) = match client.post(&url).send_with(stack).await {
            Ok(response) => (response, false),
            // The bank may have charged the card, so the client asks in place of paying again.
            Err(error) if error.executed() == Executed::Unknown => {
                (client.get(&url).send().await?, true)
            }
            Err(error) => return Err(BoxError::from(error)),
        };
        let receipt: Bytes = response.error_for_status()?.bytes().await?;
        let paid = (payment(id), serde_json::from_slice(&receipt)?);
        Ok((paid, is_unknown))
    };
    let paying = stream::iter(0..PAYMENTS).map(pay).buffer_unordered(CLIENTS);
    let (receipts, unknown): (Vec<_>, Vec<bool>) = paying.try_collect().await?;
    server.abort();

    let audit = Audit::of(&ledger_file.close()?, &receipts);
    let unknown = unknown.into_iter().filter(|is_unknown| *is_unknown).count();
    println!("\n{title}\n{:40} {unknown:6}", "looked up at the bank");
    audit.print();
    Ok((audit, unknown))
}

const fn payment(id: u64) -> Payment {
    Payment { id, cents: 1000 }
}

async fn charge(State(ledger): State<Ledger>, Path(id): Path<u64>) -> Json<Option<u64>> {
    let charge = ledger.charge(payment(id)).await;
    Json(charge.map(|charge| charge.receipt))
}

async fn find(State(ledger): State<Ledger>, Path(id): Path<u64>) -> Json<Option<u64>> {
    let charge = ledger.find(id).await.flatten();
    Json(charge.map(|charge| charge.receipt))
}
