// `ClientStack` and `send_with` for reqwest 0.12.
// Before you copy it, read "reqwest 0.12" in README.md of this folder.

use bytes::Bytes;
use mainstay::{Executed, Kind, Rejection, stack::StackLayer};
use reqwest::{Body, Client, RequestBuilder, Response, ResponseBuilderExt};
use std::sync::Arc;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, Service, ServiceExt, service_fn};

/// The layers see the method, URI and headers. The body carries the original request.
type Call = http::Request<Arc<(Client, reqwest::Request)>>;
type Transport = BoxCloneSyncService<Call, http::Response<Body>, reqwest::Error>;
type Error = mainstay::Error<reqwest::Error>;

/// Create it with `Stack::client("api").build()?.into()`.
#[derive(Clone, Debug)]
pub(crate) struct ClientStack(BoxCloneSyncService<Call, Response, Error>);

impl<L, S, B> From<StackLayer<L>> for ClientStack
where
    L: Layer<Transport, Service = S>,
    S: Service<Call, Response = http::Response<B>, Error = Error, Future: Send>,
    S: Clone + Send + Sync + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
{
    fn from(stack: StackLayer<L>) -> Self {
        let service = stack.service(Transport::new(service_fn(attempt)));
        let service = service.map_response(|response| response.map(Body::wrap).into());
        Self(BoxCloneSyncService::new(service))
    }
}

pub(crate) trait SendWith {
    async fn send_with(self, stack: &ClientStack) -> Result<Response, Error>;
}

impl SendWith for RequestBuilder {
    async fn send_with(self, stack: &ClientStack) -> Result<Response, Error> {
        let (client, request) = self.build_split();
        let request = request.map_err(Error::Inner)?;
        let Some(copy) = request.try_clone() else {
            let name = "streamed or multipart request".into();
            return Err(Rejection::new(Kind::BodyFailed, Executed::No, name).into());
        };
        let call = http::Request::<Body>::try_from(copy).map_err(Error::Inner)?;
        stack
            .0
            .clone()
            .oneshot(call.map(|_| Arc::new((client, request))))
            .await
    }
}

async fn attempt(call: Call) -> reqwest::Result<http::Response<Body>> {
    let (client, original) = &**call.body();
    let mut request = original
        .try_clone()
        .expect("`send_with` has cloned it before");
    request.headers_mut().clone_from(call.headers()); // layers can add headers
    let response = client.execute(request).await?;
    // The conversion drops the response's URL, unless an extension carries it.
    let url = http::Response::builder().url(response.url().clone());
    let mut response = http::Response::from(response);
    response
        .extensions_mut()
        .extend(url.extensions_ref().cloned().unwrap_or_default());
    Ok(response)
}
