//! The programs of `docs/first-steps.md`. The step `pages` also runs the server and its client as
//! processes.

mod existing_app {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/first-steps-in-an-existing-app.rs"
    ));
}

mod server {
    mod tests;

    /// Turns the handler's effect into an event, which the tests can count.
    macro_rules! println {
        ($line:literal) => {
            tracing::info!(target: "shop", $line)
        };
    }

    include!(concat!(env!("OUT_DIR"), "/first-steps-the-server.rs"));
}

mod six_layers {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/first-steps-all-six-layers.rs"));
}

mod log;

use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::Registry;

async fn shut_down(registry: &Registry) {
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.registry(registry);
    shutdown.server("http", |stop| stop).run().await.unwrap();
}
