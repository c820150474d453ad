//! Sends the calls of a stack with only the default layers through one service that is built once.
//!
//! Other stacks build their services for each call, around that call's [`Transport`]. Here the
//! transport travels in the body of the request instead. Only the default layers allow that: they
//! accept any body, never replace a request, and do not read its URI.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use http::Uri;
use reqwest::Body;
use tower::{BoxError, Layer, Service};

use crate::http::ReplayBody;
use crate::stack::readable::Readable;
use crate::stack::{HttpClient, StackLayer};
use crate::sync::unsharded;

use super::Sending;
use super::call::{AttemptFuture, Request, Target, Transport};

type Layers = <<HttpClient as Readable>::Layers as Layer<SendAttempt>>::Service;

/// The place for a stack's [`DirectService`]. The first call fills it.
#[derive(Clone)]
pub(in crate::stack) struct DirectCell(Option<Arc<OnceLock<Box<DirectService>>>>);

impl DirectCell {
    pub(in crate::stack) fn new() -> Self {
        Self(Some(Arc::default()))
    }

    /// Frees the cell. The stack then builds its services for each call.
    pub(in crate::stack) fn disable(&mut self) {
        self.0 = None;
    }
}

impl fmt::Debug for DirectCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirectCell").finish_non_exhaustive()
    }
}

/// The default layers of a client, around a service that sends any call's attempts.
pub(super) struct DirectService {
    for_chain: Layers,
    /// Writes no attempt to the extensions, because a client does not read it. That saves 3
    /// allocations (`benches/server`, table `reqwest`).
    for_client: Layers,
}

impl DirectService {
    /// Returns the service of `stack`, if its cell is enabled and it has only the default layers.
    pub(super) fn of<L: 'static>(stack: &StackLayer<L>) -> Option<&Self> {
        let layers: &dyn Any = stack.layers();
        let layers = layers.downcast_ref()?;
        let cell = stack.direct.0.as_ref()?;
        Some(cell.get_or_init(|| Box::new(Self::new(layers))))
    }

    fn new(layers: &HttpClient) -> Self {
        let mut layers = layers.clone().wrap_retry_classifier();
        let for_chain = unsharded(|| layers.layer(SendAttempt));
        layers.retry.context.omit_extension();
        let for_client = unsharded(|| layers.layer(SendAttempt));
        Self {
            for_chain,
            for_client,
        }
    }

    pub(super) fn send<'a>(&self, transport: Transport<'a>, mut request: Request) -> Sending<'a> {
        // The transport has the URL, so the copy for a retry needs no URI.
        *request.uri_mut() = Uri::default();
        let request = request.map(|body| BodyWithTransport {
            body,
            transport: transport.clone(),
        });
        let service = if transport.keeps_extensions() {
            &self.for_chain
        } else {
            &self.for_client
        };
        transport.call_through(service.clone(), request)
    }
}

#[derive(Clone)]
struct BodyWithTransport<'a> {
    body: ReplayBody<Body>,
    transport: Transport<'a>,
}

/// Sends each request with the transport in its body.
#[derive(Clone)]
struct SendAttempt;

impl<'a> Service<http::Request<BodyWithTransport<'a>>> for SendAttempt {
    type Response = http::Response<Body>;
    type Error = BoxError;
    type Future = AttemptFuture<'a>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<BodyWithTransport<'a>>) -> Self::Future {
        let (parts, BodyWithTransport { body, transport }) = request.into_parts();
        transport.start_attempt(Request::from_parts(parts, body), Target::OriginalUrl)
    }
}
