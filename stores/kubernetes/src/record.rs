//! The fields of a Lease. Each change keeps all other fields, labels and annotations.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use mainstay::coordination::{FencingToken, Moment};

use crate::Error;
use crate::config::Settings;

/// The annotation with the token of the last term. client-go keeps annotations when it writes.
pub(crate) const TOKEN: &str = "mainstay/token";

/// A term of this process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) token: FencingToken,
    /// The beginning of the term on the lease's clock, and on the wall clock.
    pub(crate) began: Moment,
    pub(crate) date: Timestamp,
}

impl Claim {
    /// Writes this term into `lease`, as requested at `now`.
    pub(crate) fn write(&self, lease: &mut Lease, settings: &Settings, now: Moment) {
        // Other processes recognise a renewal by a new `renewTime`. The wall clock could step back
        // and repeat one.
        let renewed = self.date.checked_add(now.since(self.began));
        let seconds = settings.lease_duration().as_secs();

        let spec = lease.spec.get_or_insert_default();
        spec.holder_identity = Some(settings.identity.clone());
        spec.lease_duration_seconds = Some(i32::try_from(seconds).unwrap_or(i32::MAX));
        spec.acquire_time = Some(MicroTime(self.date));
        spec.renew_time = Some(MicroTime(renewed.unwrap_or(Timestamp::MAX)));
        lease
            .annotations_mut()
            .insert(TOKEN.to_owned(), self.token.to_string());
    }
}

/// Counts a new term in `leaseTransitions`. The first term has 0. The count starts again after the
/// largest value, because the API server rejects a negative one.
pub(crate) fn count_transition(lease: &mut Lease) {
    let spec = lease.spec.get_or_insert_default();
    let next = spec
        .lease_transitions
        .and_then(|count| count.checked_add(1));
    spec.lease_transitions = Some(next.unwrap_or(0));
}

/// Frees `lease` as client-go does.
pub(crate) fn free(lease: &mut Lease) {
    let spec = lease.spec.get_or_insert_default();
    spec.holder_identity = Some(String::new());
    spec.lease_duration_seconds = Some(1);
}

/// Returns the holder, or `None` if the Lease is free.
pub(crate) fn holder(lease: &Lease) -> Option<&str> {
    let holder = lease.spec.as_ref()?.holder_identity.as_deref()?;
    (!holder.is_empty()).then_some(holder)
}

/// Returns the time for which the holder asks others to wait.
pub(crate) fn duration(lease: &Lease) -> Option<Duration> {
    let seconds = lease.spec.as_ref()?.lease_duration_seconds?;
    u64::try_from(seconds).ok().map(Duration::from_secs)
}

/// Returns the token of the last term, or `None` if there was none.
pub(crate) fn token(lease: &Lease) -> Result<Option<FencingToken>, Error> {
    let Some(text) = lease.annotations().get(TOKEN) else {
        return Ok(None);
    };
    match text.parse() {
        Ok(number) => Ok(FencingToken::from_number(number)),
        Err(_) => Err(Error::Unreadable(text.clone())),
    }
}
