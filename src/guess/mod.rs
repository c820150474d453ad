//! All guesses about private details of other crates.
//!
//! Any release of such a crate can make a guess wrong. So each guess has a test against the real
//! crate, and `.ci/run newest` runs these tests with the newest versions. Most guesses take the
//! safe side if they no longer match. The two that recognise a handler's own request do not: a
//! rejection could then free its key.
//!
//! | Guess | It decides | If it no longer matches | Test |
//! |---|---|---|---|
//! | the names of tower's layers | whether a rejection frees an idempotency key | the key stays claimed | `type_names` |
//! | the paths of tonic's and hyper-util's clients | whether a gRPC rejection is about a call to another service | only a call with the handler's own request is mistaken | `type_names` |
//! | axum joins the paths of two matched routes, and a `MethodRouter` sets `Content-Length` | whether a handler has passed its own request on | that handler counts as a middleware | `tests/idempotency_http/placements.rs` |
//! | the name of octocrab's body | whether a clone is a whole request | the body's public name still matches | `sdks/tests` |
//! | the names of `Response` and `Identity` | two warnings | a warning is missing | `type_names` |
//! | the texts of hyper's and hyper-util's errors | whether a request ran, and whether it counts | the request may have run | `error_texts`, `tests/transport` |
//! | the text of a connector's error | whether a POST never left | the POST is not sent again | `error_texts` |
//! | the text of reqwest's client | the user of a cache or a switch | the cache is bypassed, and the switch sees no user | `client_text`, `tests/cache/clients.rs` |
//! | reqwest keeps a timeout in one extension | whether a request has a hidden identity | the cache is bypassed | `reqwest` |
//! | reqwest keeps a response's URL in an extension | whether a response was redirected | our own mark still shows a direct response | `reqwest` |
//! | reqwest wraps the error of a body, and takes any absolute URL | errors and speed of `send_with` | the call fails before it is sent | `reqwest` |
//! | reqwest drops a body when it follows a 301, 302 or 303 | whether a POST was redirected | the URL and the address still show it, unless they are the same | `tests/calls/send_with.rs`, `tests/balance/failover.rs` |
//! | reqwest wakes its own task when it follows a redirect | the same, if the body does not show it | the same | `tests/calls/redirects.rs` |

#[cfg(all(feature = "reqwest", feature = "stack"))]
pub(crate) mod client_text;
#[cfg(feature = "hyper")]
pub(crate) mod error_texts;
#[cfg(all(feature = "reqwest", feature = "http"))]
pub(crate) mod redirect;
#[cfg(all(feature = "reqwest", feature = "http"))]
pub(crate) mod reqwest;
pub(crate) mod type_names;
