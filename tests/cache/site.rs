//! A site with random pages, on axum with the CORS and the compression of tower-http.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use futures::stream;
use http::{HeaderMap, StatusCode};
use mainstay::Rng;
use test_support::MS;
use tower_http::compression::CompressionLayer;
use tower_http::cors::{AllowOrigin, CorsLayer};

use crate::random_users::pick;
use crate::web::headers;

/// The bytes of a body that is too long for the cache.
pub(crate) const TOO_LONG: usize = 5000;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent draws")]
pub(crate) struct Page {
    pub(crate) version: AtomicU32,
    pub(crate) control: &'static str,
    /// The header that selects the text.
    depends_on: &'static str,
    mark: Mark,
    has_etag: bool,
    /// True if a 304 lacks the header that marks the page as personal.
    has_bare_304: bool,
    length: usize,
    is_chunked: bool,
    is_slow: bool,
}

/// The way in which a page shows that it is personal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mark {
    Vary,
    Private,
    /// It relies on the rule for requests with `Authorization`.
    None,
}

impl Page {
    pub(crate) fn random(rng: &Rng, may_lack_mark: bool) -> Self {
        let coin = || pick(rng, &[false, true]);
        let page = Self {
            version: AtomicU32::new(0),
            control: pick(
                rng,
                &[
                    "max-age=3600",
                    "max-age=3600",
                    "public, max-age=3600",
                    "s-maxage=3600",
                    "public, max-age=0, stale-while-revalidate=3600",
                    "max-age=0, stale-while-revalidate=3600",
                    "public, max-age=0",
                    "no-cache",
                    "no-store",
                    "",
                ],
            ),
            depends_on: pick(rng, &["none", "accept-language", "authorization", "x-user"]),
            mark: pick(rng, &[Mark::Vary, Mark::Vary, Mark::Private]),
            has_etag: coin() || coin(),
            has_bare_304: coin(),
            length: pick(rng, &[0, 100, 100, TOO_LONG]),
            is_chunked: coin(),
            is_slow: coin() && coin(),
        };
        let is_plain = page.control.starts_with("max-age") && page.depends_on == "authorization";
        let lacks_mark = may_lack_mark && is_plain && coin();
        Self {
            mark: if lacks_mark { Mark::None } else { page.mark },
            ..page
        }
    }

    pub(crate) fn change(&self) -> u32 {
        self.version.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(crate) fn etag(&self) -> String {
        format!("W/\"{}\"", self.version.load(Ordering::SeqCst))
    }

    /// The body is the version, a space and the text.
    fn respond(&self, request: &HeaderMap) -> Response {
        let selected = request.get(self.depends_on);
        if self.mark == Mark::None && selected.is_none() {
            return StatusCode::UNAUTHORIZED.into_response();
        }
        let (version, etag) = (self.version.load(Ordering::SeqCst), self.etag());
        let is_unchanged =
            self.has_etag && request.get("if-none-match").is_some_and(|it| *it == etag);
        let mark = match self.mark {
            _ if self.depends_on == "none" || (is_unchanged && self.has_bare_304) => String::new(),
            Mark::Vary => format!("vary: {}", self.depends_on),
            Mark::Private => "cache-control: private".to_owned(),
            Mark::None => String::new(),
        };
        let mut head = headers(&format!("cache-control: {}\n{mark}", self.control));
        if self.has_etag {
            head.insert("etag", etag.parse().unwrap());
        }
        if is_unchanged {
            return (StatusCode::NOT_MODIFIED, head).into_response();
        }
        let parts = [format!("{version} {selected:?}"), ".".repeat(self.length)];
        let body = if self.is_chunked {
            Body::from_stream(stream::iter(parts.map(Ok::<_, Infallible>)))
        } else {
            Body::from(parts.concat())
        };
        (head, body).into_response()
    }
}

pub(crate) fn site(pages: Arc<[Page]>) -> Router {
    type Pages = State<Arc<[Page]>>;
    let read = async |State(pages): Pages, Path(page): Path<usize>, request: HeaderMap| {
        let response = pages[page].respond(&request);
        if pages[page].is_slow {
            tokio::time::sleep(3 * MS).await;
        }
        response
    };
    let write = async |State(pages): Pages, Path(page): Path<usize>| {
        pages[page].change();
    };
    let edit = async |State(pages): Pages, Path(page): Path<usize>| {
        pages[page].change();
        Redirect::to(&format!("/page/{page}"))
    };
    let moved = async |Path(page): Path<usize>| Redirect::temporary(&format!("/page/{page}"));
    Router::new()
        .route("/page/{page}", get(read).put(write))
        .route("/edit/{page}", post(edit))
        .route("/moved/{page}", get(moved))
        .layer(CorsLayer::new().allow_origin(AllowOrigin::mirror_request()))
        .layer(CompressionLayer::new())
        .with_state(pages)
}
