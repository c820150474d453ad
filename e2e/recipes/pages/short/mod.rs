//! Recipes of the guide and of `examples/recipes`, one module for each.

use std::time::Duration;

mod plans {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/limits-limits-by-plan.rs"));
}

mod token {
    mod tests;

    include!("../../../../examples/recipes/token.rs");
}

mod no_retry {
    mod tests;

    include_page::include_page!("src/replay.rs", "# No retry for one request");
}

mod classifier {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/clients-a-custom-classifier.rs"));
}

mod wait {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/functions-a-wait-from-an-error.rs"
    ));
}

mod no_proxy {
    mod tests;

    include!("../../../../examples/recipes/no_proxy.rs");
}

/// Returns the URL of the server.
pub(crate) async fn serve_locally(app: axum::Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, app).into_future());
    url
}

/// Moves the clock of a test with real sockets. A paused clock would also jump while they wait.
pub(crate) async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}
