//! The programs of `docs/servers.md`, and the order in `docs/middleware.md`.

mod single_layers {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/servers-single-layers.rs"));
}

mod own_errors {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/servers-your-own-error-responses.rs"
    ));
}

mod order {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/middleware-the-order.rs"));
}
