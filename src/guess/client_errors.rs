//! Recognises the errors of HTTP clients without depending on these clients.

use std::any::type_name;
use std::fmt::{self, Debug, Write};

use crate::error::Error;

/// An HTTP client whose errors `transport` can classify.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Client {
    /// The name of its crate, and of our feature.
    pub(crate) name: &'static str,
    /// The version that the feature supports.
    pub(crate) version: &'static str,
    error_type: &'static str,
    /// The name with which the `Debug` text of its error begins.
    debug_name: &'static str,
}

static CLIENTS: [Client; 4] = [
    Client {
        name: "hyper",
        version: "1",
        error_type: "hyper::error::Error",
        debug_name: "hyper::Error",
    },
    Client {
        name: "hyper-util",
        version: "0.1",
        error_type: "hyper_util::client::legacy::client::Error",
        debug_name: "hyper_util::client::legacy::Error",
    },
    Client {
        name: "reqwest",
        version: "0.13",
        error_type: "reqwest::error::Error",
        debug_name: "reqwest::Error",
    },
    Client {
        name: "tonic",
        version: "0.14",
        error_type: "tonic::transport::error::Error",
        debug_name: "tonic::transport::Error",
    },
];

impl Client {
    /// Returns the client if `E` is an [`Error`] directly around its error, of any version.
    pub(crate) fn of_type<E>() -> Option<&'static Self> {
        let wrapper = type_name::<Error<()>>().strip_suffix("()>")?;
        let inner = type_name::<E>().strip_prefix(wrapper)?.strip_suffix('>')?;
        CLIENTS.iter().find(|client| client.error_type == inner)
    }

    /// Returns the client of a boxed error, if it is wanted. A wrapper that prints no name of its
    /// own, such as an `Arc`, also matches.
    pub(crate) fn of_value(
        error: &dyn Debug,
        is_wanted: impl Fn(&Self) -> bool,
    ) -> Option<&'static Self> {
        // The alternate form comes first, because anyhow resolves no backtrace for it. That form
        // also hides anyhow's wrapper, so the plain form decides.
        Self::named_in(format_args!("{error:#?}")).filter(|client| is_wanted(client))?;
        Self::named_in(format_args!("{error:?}"))
    }

    fn named_in(text: fmt::Arguments<'_>) -> Option<&'static Self> {
        let mut reader = NameReader::default();
        reader.write_fmt(text).ok()?;
        reader.client
    }
}

/// Reads the first piece of a `Debug` text. It never fails, because a user's code may unwrap that.
#[derive(Default)]
struct NameReader {
    has_read: bool,
    client: Option<&'static Client>,
}

impl Write for NameReader {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if !self.has_read {
            self.has_read = true;
            self.client = CLIENTS.iter().find(|client| client.debug_name == text);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hyper_util::client::legacy;
    use hyper_util::rt::{TokioExecutor, TokioIo};

    use super::*;

    fn assert_recognised<E: std::error::Error + Send + Sync + 'static>(error: E, name: &str) {
        let of_value = |error: &dyn Debug| Client::of_value(error, |_| true);
        let client = of_value(&error).unwrap();
        assert_eq!(client.name, name);
        assert_eq!(Client::of_type::<Error<E>>(), Some(client));

        assert_eq!(of_value(&format!("{error:?}")), None);
        assert_eq!(of_value(&Some(&error)), None);
        assert_eq!(of_value(&anyhow::Error::new(error)), None);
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
