//! Replaces the program's listener and server, so that it opens no port and the test gets its app.

use std::cell::RefCell;

thread_local! {
    pub(super) static SERVED: RefCell<Option<::axum::Router>> = const { RefCell::new(None) };
}

pub(super) mod axum {
    use std::future::{Ready, ready};
    use std::io;

    pub(crate) use ::axum::{Router, routing};

    use super::tokio::net::TcpListener;

    pub(crate) fn serve(_: TcpListener, app: Router) -> Ready<io::Result<()>> {
        super::SERVED.set(Some(app));
        ready(Ok(()))
    }
}

pub(super) mod tokio {
    pub(crate) use ::tokio::{main, runtime};

    pub(crate) mod net {
        use std::future::{Ready, ready};
        use std::io;

        pub(crate) struct TcpListener;

        impl TcpListener {
            pub(crate) fn bind(_address: &str) -> Ready<io::Result<Self>> {
                ready(Ok(Self))
            }
        }
    }
}
