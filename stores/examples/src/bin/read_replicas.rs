//! An axum service that reads from replicas, and in which each user sees their own writes.
//!
//! ```text
//! cargo run -p mainstay-store-examples --bin read_replicas -- "$PRIMARY" "$REPLICA_A" "$REPLICA_B"
//! ```
//!
//! The arguments are URLs such as `postgres://postgres@127.0.0.1:5432/shop`. To make a replica:
//!
//! ```text
//! pg_basebackup --dbname "$PRIMARY" --write-recovery-conf -D replica_b
//! postgres -D replica_b -p 5434 -c recovery_min_apply_delay=200ms
//! ```
//!
//! A browser saves a name and reloads it, first without cookies and then with them.

use std::collections::BTreeSet;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::get;
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use mainstay_postgres::Error;
use mainstay_postgres::replicas::{Position, Replicas, ReplicasConfig};
use mainstay_store_examples::{pool, with_parameter};
use tokio::net::TcpListener;
use tower::BoxError;

const TABLE: &str = "CREATE TABLE IF NOT EXISTS profiles (id int PRIMARY KEY, name text NOT NULL)";
const SAVE: &str = "INSERT INTO profiles (id, name) VALUES ($1, $2)
    ON CONFLICT (id) DO UPDATE SET name = $2";
const LOAD: &str = "SELECT (SELECT name FROM profiles WHERE id = $1), pg_is_in_recovery()";

/// The position is a part of the cookie's name. So a slow response in one tab cannot replace the
/// newer position of another tab.
const PREFIX: &str = "position-";
const RELOADS: usize = 50;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut urls = std::env::args().skip(1);
    let primary = urls
        .next()
        .ok_or("give the URLs of a primary and of its replicas")?;
    let replicas = urls.map(|url| pool(&with_parameter(&url, "target_session_attrs=read-only"), 8));
    let replicas = replicas.collect::<Result<Vec<_>, _>>()?;
    let db = Replicas::new(pool(&primary, 8)?, replicas, ReplicasConfig::default())?;
    let mut seen = Position::default();
    db.write(&mut seen, async |client| client.batch_execute(TABLE).await)
        .await?;

    let app = Router::new().route("/profiles/{id}", get(load).put(save));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/profiles/7", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app.with_state(db)).into_future());

    browse(&url, false).await?;
    match browse(&url, true).await? {
        0 => Ok(()),
        _ => Err("a reload with cookies has missed its write".into()),
    }
}

/// Writes to the primary, which moves `seen` past the write.
async fn save(
    State(db): State<Replicas>,
    Path(id): Path<i32>,
    headers: HeaderMap,
    name: String,
) -> Response {
    let mut seen = position(&headers);
    let saved = db
        .write(&mut seen, async |client| {
            client.execute(SAVE, &[&id, &name]).await
        })
        .await
        .map(|_| StatusCode::NO_CONTENT);
    respond(&headers, seen, saved)
}

/// Reads from a replica that has reached `seen`, or else from the primary.
async fn load(State(db): State<Replicas>, Path(id): Path<i32>, headers: HeaderMap) -> Response {
    let mut seen = position(&headers);
    let row = db
        .read(&mut seen, async |client| {
            client.query_one(LOAD, &[&id]).await
        })
        .await;
    let loaded = row.map(|row| {
        let server = if row.get(1) { "replica" } else { "primary" };
        let name = row.get::<_, Option<String>>(0);
        ([("served-by", server)], name.ok_or(StatusCode::NOT_FOUND))
    });
    respond(&headers, seen, loaded)
}

/// Returns the texts of the positions in the cookies of a request.
fn cookies(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    headers
        .get_all(COOKIE)
        .into_iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| std::str::from_utf8(pair).ok())
        .filter_map(|pair| pair.split_once('='))
        .filter_map(|(name, _value)| name.trim().strip_prefix(PREFIX))
}

/// Returns the newest position that the user has seen.
fn position(headers: &HeaderMap) -> Position {
    cookies(headers)
        // A cookie that cannot be read may stand for any write, so the primary serves the request.
        .map(|text| text.parse().unwrap_or(Position::PRIMARY))
        .fold(Position::default(), Position::merge)
}

/// Replaces the cookies of the request by one for `seen`, also after an error.
fn respond(
    request: &HeaderMap,
    seen: Position,
    result: Result<impl IntoResponse, Error>,
) -> Response {
    let seen = seen.to_string();
    let cookie = |text: &str, seconds: u32| {
        let value = format!("{PREFIX}{text}=1; Max-Age={seconds}; Path=/; HttpOnly");
        (SET_COOKIE, value)
    };
    // An age of zero removes a cookie.
    let mut headers: Vec<_> = cookies(request)
        .filter(|text| *text != seen)
        .map(|text| cookie(text, 0))
        .collect();
    headers.push(cookie(&seen, 86_400));
    let result = result.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
    (AppendHeaders(headers), result).into_response()
}

/// Saves and reloads, and returns the number of reloads that missed the write.
async fn browse(url: &str, keeps_cookies: bool) -> Result<usize, BoxError> {
    let client: Client<HttpConnector, Body> = Client::builder(TokioExecutor::new()).build_http();
    let mut jar = BTreeSet::<String>::new();
    let mut send = async |method, body: String| {
        let cookies = jar.iter().cloned().collect::<Vec<_>>().join("; ");
        let request = Request::builder()
            .method(method)
            .uri(url)
            .header(COOKIE, cookies)
            .body(body.into())?;
        let response = client.request(request).await?;
        let lines = response.headers().get_all(SET_COOKIE).into_iter();
        for line in lines.filter(|_| keeps_cookies) {
            let (pair, attributes) = line.to_str()?.split_once("; ").ok_or("no attributes")?;
            if attributes.starts_with("Max-Age=0") {
                jar.remove(pair);
            } else {
                jar.insert(pair.to_owned());
            }
        }
        Ok::<_, BoxError>(response)
    };
    let mut missed = 0;
    let mut by_replicas = 0;
    for reload in 0..RELOADS {
        let name = format!("name {reload} {keeps_cookies}");
        if !send(Method::PUT, name.clone()).await?.status().is_success() {
            return Err("the name was not saved".into());
        }
        let (head, body) = send(Method::GET, String::new()).await?.into_parts();
        let server = head.headers.get("served-by");
        by_replicas += usize::from(server.is_some_and(|server| server == "replica"));
        missed += usize::from(body.collect().await?.to_bytes() != name);
    }
    let label = if keeps_cookies { "with" } else { "without" };
    println!(
        "{label} cookies: {missed} of {RELOADS} reloads missed, replicas served {by_replicas}"
    );
    Ok(missed)
}
