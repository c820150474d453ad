//! Runs the code of the pages. Each module has one page's code and only the user's types, so a page
//! with a missing import does not compile.

mod batch_mode {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/outages-the-settings.rs"));
}

mod batching {
    mod catalog;
    mod tests;

    use catalog::{Api, ApiError, Token};

    include!("../../../examples/recipes/batching.rs");
}

#[expect(clippy::unnecessary_wraps, reason = "the page's work is a stand-in")]
mod blocking_work {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/blocking-work.rs"));
}

#[expect(unused_qualifications, reason = "each block must compile alone")]
mod cron_job {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/scheduled-jobs-in-a-process-that-exits.rs"
    ));
}

mod downloads {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/clients-uploads-and-downloads.rs"
    ));
}

mod grpc_roles {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/grpc-users,-roles-and-idempotency-keys.rs"
    ));
}

mod grpc_status {
    mod tests;

    include!(concat!(
        env!("OUT_DIR"),
        "/grpc-your-own-codes-for-rejections.rs"
    ));
}

mod ledger {
    include!("../../../examples/recipes/ledger.rs");

    #[test]
    fn assertions_of_the_program_hold() {
        main().unwrap();
    }
}

mod merging {
    mod network;
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/merging.rs"));
}

mod own_shutdown {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/status-your-own-shutdown.rs"));
}

mod payment {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/forwarded-charge.rs"));
}

#[expect(unused_variables, reason = "the page's steps are stand-ins")]
mod saga {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/saga.rs"));
}

mod scatter {
    mod tests;

    type Query = String;
    /// The shard's number, or an error for a wrong query.
    type Reply = Result<usize, &'static str>;

    include!("../../../examples/recipes/scatter.rs");
}

mod second_service {
    mod tests;

    include!(concat!(env!("OUT_DIR"), "/second-service.rs"));
}

mod bank;
mod guide;
mod handlers;
mod migrating;
mod readme;
mod servers;
mod short;
mod stalled_channel;

use std::time::Duration;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
