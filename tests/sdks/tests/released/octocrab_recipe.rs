use http::Uri;
use hyper_util::client::legacy::{Client, connect::Connect};
use mainstay::stack::Stack;
use octocrab::service::middleware::base_uri::BaseUriLayer;
use octocrab::{AuthState, OctoBody, Octocrab, OctocrabBuilder};
use tower::BoxError;

pub fn github<C>(transport: Client<C, OctoBody>, base: Uri) -> Result<Octocrab, BoxError>
where
    C: Connect + Clone + Send + Sync + 'static,
{
    let stack = Stack::client("github").copy_body(OctoBody::try_clone);
    Ok(OctocrabBuilder::new_empty()
        .with_service(transport)
        .with_layer(&stack.build()?)
        .with_layer(&BaseUriLayer::new(base))
        .with_auth(AuthState::None)
        .build()?)
}
