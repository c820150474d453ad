//! A client whose requests a test counts and disturbs.

use std::future::pending;
use std::sync::{Arc, Mutex};

use http::{Method, Request, Response};
use kube::Client;
use kube::client::Body;
use tokio::sync::mpsc;
use tower::{BoxError, service_fn};

#[derive(Clone, Default)]
pub(crate) enum Trouble {
    #[default]
    None,
    /// Writes take effect, and then their connection breaks.
    LostReplies,
    /// Writes stay on their way. The test gets them, and sends them later.
    LateWrites(mpsc::UnboundedSender<Request<Body>>),
    /// Another program changes a label of this Lease before each write.
    Labels(&'static str),
    /// Each request gets the API server's response to overload.
    Overload,
    /// Each request gets the 404 of a proxy that has no route to the API server.
    NoRoute,
    /// Each request goes through another client.
    Detour(Client),
}

#[derive(Clone)]
pub(crate) struct Link {
    server: Client,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    trouble: Trouble,
    methods: Vec<Method>,
}

impl Link {
    pub(crate) fn new(server: Client) -> Self {
        Self {
            server,
            state: Arc::default(),
        }
    }

    pub(crate) fn client(&self) -> Client {
        let link = self.clone();
        let service = service_fn(move |request| link.clone().forward(request));
        Client::new(service, "default")
    }

    pub(crate) fn set(&self, trouble: Trouble) {
        self.state.lock().unwrap().trouble = trouble;
    }

    /// Returns the methods of the requests since the last call.
    pub(crate) fn take_methods(&self) -> Vec<Method> {
        std::mem::take(&mut self.state.lock().unwrap().methods)
    }

    async fn forward(self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let is_write = request.method() != Method::GET;
        let trouble = {
            let mut state = self.state.lock().unwrap();
            state.methods.push(request.method().clone());
            state.trouble.clone()
        };
        match trouble {
            Trouble::LostReplies if is_write => {
                self.server.send(request).await?;
                Err("the connection broke".into())
            }
            Trouble::LateWrites(test) if is_write => {
                test.send(request).unwrap();
                pending().await
            }
            Trouble::Labels(name) if is_write => {
                let label = mainstay::Rng::thread().bits().to_string();
                let change = serde_json::json!({"metadata": {"labels": {"seen": label}}});
                let leases = kube::Api::default_namespaced(self.server.clone());
                crate::patch(&leases, name, change).await;
                Ok(self.server.send(request).await?)
            }
            Trouble::Overload => {
                let text = b"Too many requests, please try again later.\n".to_vec();
                let response = Response::builder().status(429).header("retry-after", 1);
                Ok(response.body(text.into())?)
            }
            Trouble::NoRoute => {
                let text = b"404 page not found\n".to_vec();
                Ok(Response::builder().status(404).body(text.into())?)
            }
            Trouble::Detour(other) => Ok(other.send(request).await?),
            _ => Ok(self.server.send(request).await?),
        }
    }
}
