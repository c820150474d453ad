use axum::{Router, extract::Request, middleware::map_request, routing::post};
use mainstay::bulkhead::BulkheadConfig;
use mainstay::http::{DrainBodyLayer, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Stack;
use mainstay_postgres::{Database, PostgresStore};

const WAIT: Duration = Duration::from_secs(5); // for a connection
const STATEMENT: Duration = Duration::from_secs(5); // the database's limit
const IDLE: Duration = Duration::from_secs(60); // the longest pause in a transaction
const QUERY: Duration = STATEMENT.saturating_mul(2); // the client's limit
const COMMIT: Duration = Duration::from_secs(60); // it may wait for a standby

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = std::env::var("DATABASE_URL")?;
    let app_pool = pool(&url, 10)?; // for your handlers and background jobs
    serve("127.0.0.1:3000", &url, app_pool).await
}

async fn serve(address: &str, url: &str, app_pool: Pool) -> Result<(), BoxError> {
    // 1. The idempotency store gets a separate pool.
    let database = Database::new(pool(url, 8)?);
    database.migrate().await?;
    let store = PostgresStore::new(&database);
    let cleanup = store.remove_expired_every(Duration::from_secs(60));
    let config = IdempotencyConfig::default();
    let keys = IdempotencyLayer::http("payments", config, store)?.scope(scope).required();

    // 2. A bulkhead admits 1.5 times the size of `app_pool`, and queues the rest.
    let max_wait = Duration::from_secs(8);
    let stack = Stack::server("shop")
        .bulkhead(BulkheadConfig::from(15).queue(300).max_wait(max_wait))
        .build()?;
    let app = Router::new()
        .route("/charges", post(charge))
        .with_state(app_pool)
        .route_layer(route(keys)) // a duplicate skips the layers inside it
        .route_layer(map_request(authenticate))
        .layer(stack)
        .layer(DrainBodyLayer::new()); // must stay the outermost layer

    let server = axum::serve(tokio::net::TcpListener::bind(address).await?, app);
    Shutdown::new(ShutdownConfig::default())? // on SIGTERM or Ctrl-C
        .server("http", |stop| server.with_graceful_shutdown(stop))
        .worker("cleanup", |stop| stop.cancels(cleanup))
        .run()
        .await?;
    Ok(())
}

#[derive(Clone)]
struct User(String);

/// Replace this stand-in with your own check of the token.
async fn authenticate(mut request: Request) -> Result<Request, StatusCode> {
    let token = request.headers().get("authorization");
    if token.is_none_or(|token| token != "Bearer acme-token") {
        return Err(StatusCode::UNAUTHORIZED);
    }
    request.extensions_mut().insert(User("acme".into()));
    Ok(request)
}

/// Each user gets separate keys.
fn scope(request: &Request) -> Option<String> {
    request.extensions().get().map(|User(id)| id.clone())
}
