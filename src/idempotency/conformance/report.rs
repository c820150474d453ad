//! Runs the cases.

use std::time::Duration;

use crate::idempotency::Store;
use crate::test_util::Report;

use super::subject::Subject;
use super::{claims, expired_leases, finishes, races, times};

/// Runs every case against `store`, with leases and retentions of a few `unit`s.
///
/// It needs a tokio runtime with time enabled. Use several threads, so that the cases with
/// concurrent operations are effective.
///
/// # Errors
/// If a case failed. The report names the case, the step, and the expected and the actual response.
/// In the name of a case, "lapse" means that a lease has expired.
pub async fn check<S: Store>(store: S, unit: Duration) -> Result<(), Report> {
    let subject = Subject::new(store, unit);
    let mut report = Report::empty();
    claims::run(&subject, &mut report).await;
    expired_leases::run(&subject, &mut report).await;
    finishes::run(&subject, &mut report).await;
    times::run(&subject, &mut report).await;
    races::run(&subject, &mut report).await;
    report.into_result()
}

/// Defines a function `run` that runs the listed cases. Each name states the required behaviour.
macro_rules! cases {
    ($($case:ident),+ $(,)?) => {
        pub(super) async fn run<S: crate::idempotency::Store>(
            subject: &super::subject::Subject<S>,
            report: &mut crate::test_util::Report,
        ) {
            $(report.record(stringify!($case), $case(subject).await);)+
        }
    };
}

pub(super) use cases;
