//! Recognises the errors of HTTP clients without depending on these clients.

use std::any::type_name;

use crate::error::Error;

/// An HTTP client whose errors `transport` can classify.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Client {
    /// The name of its crate, and of our feature.
    pub(crate) name: &'static str,
    /// The version that the feature supports.
    pub(crate) version: &'static str,
    error_type: &'static str,
}

static CLIENTS: [Client; 4] = [
    Client {
        name: "hyper",
        version: "1",
        error_type: "hyper::error::Error",
    },
    Client {
        name: "hyper-util",
        version: "0.1",
        error_type: "hyper_util::client::legacy::client::Error",
    },
    Client {
        name: "reqwest",
        version: "0.13",
        error_type: "reqwest::error::Error",
    },
    Client {
        name: "tonic",
        version: "0.14",
        error_type: "tonic::transport::error::Error",
    },
];

impl Client {
    /// Returns the client if `E` is an [`Error`] directly around its error, of any version.
    pub(crate) fn of_type<E>() -> Option<&'static Self> {
        let wrapper = type_name::<Error<()>>().strip_suffix("()>")?;
        let inner = type_name::<E>().strip_prefix(wrapper)?.strip_suffix('>')?;
        CLIENTS.iter().find(|client| client.error_type == inner)
    }
}

/// Returns true for the private error of hyper-util's connector after a failed DNS lookup.
pub(crate) fn is_dns_failure(error: &dyn std::error::Error) -> bool {
    error.to_string() == "dns error"
}

#[cfg(test)]
mod tests {
    use hyper_util::client::legacy;
    use hyper_util::rt::{TokioExecutor, TokioIo};

    use super::*;

    fn assert_recognised<E>(_error: E, name: &str) {
        assert_eq!(Client::of_type::<Error<E>>().unwrap().name, name);
        assert_eq!(Client::of_type::<Error<Option<E>>>(), None);
    }

    #[tokio::test]
    async fn error_of_each_client_is_recognised_unless_it_is_wrapped() {
        let request = || http::Request::new(String::new());
        let (socket, _) = tokio::io::duplex(1);
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(socket));
        let (mut sender, _) = handshake.await.unwrap();
        assert_recognised(sender.send_request(request()).await.unwrap_err(), "hyper");

        let pool = legacy::Client::builder(TokioExecutor::new()).build_http();
        assert_recognised(pool.request(request()).await.unwrap_err(), "hyper-util");

        assert_recognised(
            reqwest::Request::try_from(request()).unwrap_err(),
            "reqwest",
        );

        let endpoint = tonic::transport::Endpoint::from_shared("not a URL");
        assert_recognised(endpoint.unwrap_err(), "tonic");
    }

    #[test]
    fn versions_are_those_of_the_manifest() {
        let manifest = include_str!("../../Cargo.toml");
        for Client { name, version, .. } in &CLIENTS {
            let line = format!("\n{name} = {{ version = \"{version}");
            assert!(manifest.contains(&line), "{name}");
        }
    }
}
