//! Keeps the hung handlers of one tenant from using up a limit for all others.

use crate::signal::CallerKey;
use crate::time::Instant;

/// The origin of a call. Either key may be the finer one: all guests can share a scope, and one
/// client can have many scopes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tenant {
    /// The hash of the layer's scope.
    pub(super) scope: Option<CallerKey>,
    /// The key of a rate limit around the layer.
    pub(super) client: Option<CallerKey>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Handler {
    pub(super) ceiling: Option<Instant>,
    pub(super) tenant: Tenant,
}

impl Handler {
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        self.ceiling.is_some_and(|ceiling| ceiling <= now)
    }
}

/// Returns the number of `handlers` that do not count against a call of `own`. Another tenant with
/// a handler that `is_stuck` counts for at most three quarters of `limit`.
///
/// Only a tenant with most of the handlers matters, because two such shares fill the limit.
pub(super) fn excess<'a>(
    handlers: &(impl Iterator<Item = &'a Handler> + Clone),
    own: Tenant,
    limit: usize,
    is_stuck: impl Fn(&Handler) -> bool,
) -> usize {
    // With a share of zero, any number of tenants could hang under a limit of 1.
    let share = limit.saturating_sub(limit.div_ceil(4)).max(1);
    let excess_by = |key: fn(Tenant) -> Option<CallerKey>| {
        let largest = majority(handlers.clone().filter_map(|it| key(it.tenant)));
        if largest.is_none() || largest == key(own) {
            return 0;
        }
        let of_largest = handlers.clone().filter(|it| key(it.tenant) == largest);
        if !of_largest.clone().any(&is_stuck) {
            return 0;
        }
        of_largest.count().saturating_sub(share)
    };
    excess_by(|it| it.scope).max(excess_by(|it| it.client))
}

/// Returns the key that makes up more than half of `keys`. If there is none, it may return any key.
///
/// This is the vote of Boyer and Moore. It needs no table, and the caller holds the layer's lock.
fn majority(keys: impl Iterator<Item = CallerKey>) -> Option<CallerKey> {
    let mut candidate = None;
    let mut lead = 0_usize;
    for key in keys {
        if lead == 0 {
            candidate = Some(key);
        }
        lead = if candidate == Some(key) {
            lead.saturating_add(1)
        } else {
            lead.saturating_sub(1)
        };
    }
    candidate
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_is_found_in_every_order() {
        // Each number encodes seven keys of three tenants.
        for number in 0..3_u64.pow(7) {
            let keys = (0..7).map(|place| CallerKey(number / 3_u64.pow(place) % 3));
            let has_majority = |key: &CallerKey| keys.clone().filter(|it| it == key).count() > 3;
            if let Some(expected) = keys.clone().find(has_majority) {
                assert_eq!(majority(keys), Some(expected), "{number}");
            }
        }
    }
}
