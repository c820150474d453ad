//! A leader whose store grants every request.

use std::sync::Arc;

use mainstay::coordination::protocol::Grant;
use mainstay::coordination::{
    AcquireError, BootClock, Clock, ElectionConfig, FencingToken, LeaderElection, LeaseGuard,
    LeaseStore, RenewError, Safety, Timing, TimingConfig,
};
use tokio::runtime::Runtime;

struct AlwaysGrants;

impl AlwaysGrants {
    fn grant(&self) -> Grant {
        let ends = BootClock.now().after(self.timing().ttl());
        Grant {
            token: FencingToken::FIRST,
            usable_until: ends.before(self.timing().margin()),
            ends,
        }
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl LeaseStore for AlwaysGrants {
    const SAFETY: Safety = Safety::Advisory;

    fn timing(&self) -> Timing {
        let hour = std::time::Duration::from_hours(1);
        Timing::new(TimingConfig::default().ttl(hour)).expect("an hour is in the range")
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(BootClock)
    }

    async fn acquire(&mut self, _floor: Option<FencingToken>) -> Result<Grant, AcquireError> {
        Ok(self.grant())
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        Ok(self.grant())
    }

    async fn release(&mut self) {}
}

pub(crate) fn leader(runtime: &Runtime) -> LeaseGuard {
    runtime.block_on(async {
        let election = LeaderElection::new("bench", AlwaysGrants, ElectionConfig::default());
        let election = election.expect("there is a runtime");
        election.campaign().await.expect("it is granted")
    })
}
