//! An election with a long lease. The renewals of `in_process` would take most of a test's time.

use std::sync::Arc;

use mainstay::coordination::{
    AcquireError, Clock, ElectionConfig, FencingToken, Grant, LeaderElection, LeaseStore,
    RenewError, Safety, Timing, TimingConfig,
};

use crate::MINUTE;

/// Returns an election without other nodes.
pub(crate) fn lone_election(clock: impl Clock) -> LeaderElection {
    let lease = FreeLease {
        clock: Arc::new(clock),
        terms: 0,
    };
    LeaderElection::new("report", lease, ElectionConfig::default()).unwrap()
}

struct FreeLease {
    clock: Arc<dyn Clock>,
    terms: u64,
}

impl FreeLease {
    fn grant(&self) -> Grant {
        let token = FencingToken::from_number(self.terms).unwrap();
        Grant::new(token, self.clock.now(), &self.timing())
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl LeaseStore for FreeLease {
    const SAFETY: Safety = Safety::Fenced;

    fn timing(&self) -> Timing {
        Timing::new(TimingConfig::default().ttl(10 * MINUTE)).unwrap()
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }

    async fn acquire(&mut self, _: Option<FencingToken>) -> Result<Grant, AcquireError> {
        self.terms += 1;
        Ok(self.grant())
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        Ok(self.grant())
    }

    async fn release(&mut self) {}
}
