//! The README's "A job on one replica".

use mainstay_store_tests::postgres;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::{PATIENCE, pool};

static JOB_STARTED: Notify = Notify::const_new();

/// The page's job only prints, so this replacement shows that the job runs.
macro_rules! println {
    ($($arguments:tt)*) => {{
        std::println!($($arguments)*);
        JOB_STARTED.notify_one();
    }};
}

include_page::include_page!("stores/postgres/README.md", "## A job on one replica");

#[tokio::test]
async fn job_starts_on_a_new_database() {
    let engine = postgres(&[]).await;
    let database = Database::new(pool(&engine).await);
    tokio::select! {
        result = run(database) => panic!("the program has ended: {result:?}"),
        started = timeout(PATIENCE, JOB_STARTED.notified()) => started.expect("no job started"),
    }
}
