//! The programs of `docs/servers.md`, and the order in `docs/middleware.md`.

mod single_layers {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/failing-route.rs"));
}

mod smallest {
    mod stand_ins;
    mod tests;

    use stand_ins::{axum, tokio};

    include!(concat!(env!("OUT_DIR"), "/smallest-server.rs"));
}

mod order {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/middleware-the-order.rs"));
}
