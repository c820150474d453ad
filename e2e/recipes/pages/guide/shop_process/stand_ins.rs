//! Gives the program a free port, all four writing methods, and a place in nested routers.

pub(super) mod axum {
    use ::axum::serve::Serve;
    use ::tokio::net::TcpListener;

    pub(crate) use ::axum::{BoxError, Json, Router, extract, http, middleware, response};

    pub(crate) mod routing {
        use ::axum::handler::Handler;
        use ::axum::routing::{MethodFilter, MethodRouter, on};

        pub(crate) fn post<T: 'static, S: Clone + Send + Sync + 'static>(
            handler: impl Handler<T, S>,
        ) -> MethodRouter<S> {
            let writes = MethodFilter::POST
                .or(MethodFilter::PUT)
                .or(MethodFilter::PATCH)
                .or(MethodFilter::DELETE);
            on(writes, handler)
        }
    }

    pub(crate) fn serve(listener: TcpListener, app: Router) -> Serve<TcpListener, Router, Router> {
        let orgs = Router::new().nest("/{id}", app.clone());
        ::axum::serve(listener, app.nest("/orgs", orgs))
    }
}

pub(super) mod tokio {
    pub(crate) use ::tokio::{main, runtime, sync};

    pub(crate) mod net {
        pub(crate) struct TcpListener;

        impl TcpListener {
            pub(crate) async fn bind(_address: &str) -> std::io::Result<::tokio::net::TcpListener> {
                let listener = ::tokio::net::TcpListener::bind("127.0.0.1:0").await?;
                std::println!("listening on {}", listener.local_addr()?);
                Ok(listener)
            }
        }
    }
}
