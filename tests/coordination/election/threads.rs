//! Elections on their own thread, and drivers that are blocked.
//!
//! The test controls the clock. Waits in real time end with an event, never after a fixed time.

use std::future::pending;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use mainstay::coordination::protocol::Grant;
use mainstay::coordination::{
    AcquireError, Clock, ElectionConfig, FencingToken, LeaderElection, LeaseStore, ManualClock,
    RenewError, Resigned, Safety, Timing, TimingConfig,
};
use test_support::MS;

use super::fixtures::state_name;
use crate::fixtures::token;

/// A ttl of 12 ms, of which the last 3 are the margin. The driver wakes every few milliseconds of
/// real time.
fn timing() -> Timing {
    let config = TimingConfig::default().ttl(12 * MS).margin(3 * MS);
    Timing::new(config).unwrap()
}

/// A store that reports each renewal request, and blocks until the test allows it.
struct BlockingStore {
    clock: ManualClock,
    requested: mpsc::Sender<()>,
    allowed: Arc<Mutex<mpsc::Receiver<()>>>,
    terms: u64,
    released: mpsc::Sender<()>,
}

impl BlockingStore {
    fn grant(&self) -> Grant {
        let ends = self.clock.now().after(timing().ttl());
        Grant {
            token: token(self.terms),
            usable_until: ends.before(timing().margin()),
            ends,
        }
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl LeaseStore for BlockingStore {
    const SAFETY: Safety = Safety::Advisory;

    fn timing(&self) -> Timing {
        timing()
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(self.clock.clone())
    }

    async fn acquire(&mut self, _floor: Option<FencingToken>) -> Result<Grant, AcquireError> {
        self.terms += 1;
        Ok(self.grant())
    }

    async fn renew(&mut self) -> Result<Grant, RenewError> {
        _ = self.requested.send(());
        // Blocks the poll, and with it the whole driver.
        _ = self.allowed.lock().unwrap().recv();
        Ok(self.grant())
    }

    async fn release(&mut self) {
        _ = self.released.send(());
    }
}

struct Kit {
    election: LeaderElection,
    clock: ManualClock,
    requested: mpsc::Receiver<()>,
    allow: mpsc::Sender<()>,
    released: mpsc::Receiver<()>,
}

fn own_thread() -> Kit {
    let clock = ManualClock::default();
    let (asked_by, requested) = mpsc::channel();
    let (allow, allowed) = mpsc::channel();
    let (released_by, released) = mpsc::channel();
    let store = BlockingStore {
        clock: clock.clone(),
        requested: asked_by,
        allowed: Arc::new(Mutex::new(allowed)),
        terms: 0,
        released: released_by,
    };
    let config = ElectionConfig::default().own_thread();
    let election = LeaderElection::new("billing", store, config).unwrap();
    Kit {
        election,
        clock,
        requested,
        allow,
        released,
    }
}

fn elect(kit: &Kit) -> mainstay::coordination::LeaseGuard {
    futures::executor::block_on(kit.election.campaign()).unwrap()
}

#[test]
fn own_thread_renews_lease_while_executor_is_blocked() {
    let kit = own_thread();
    let guard = elect(&kit);
    for _ in 0..3 {
        kit.clock.advance(5 * MS);
        // This thread is blocked in the meantime, and there is no runtime.
        kit.requested.recv().unwrap();
        kit.allow.send(()).unwrap();
        while guard.remaining() < 9 * MS {
            std::thread::yield_now();
        }
    }
    assert!(guard.is_valid());
    drop(guard);
    kit.released.recv().unwrap();
    drop(kit.election);
    // The store is dropped with its thread.
    assert!(kit.requested.recv().is_err());
}

#[tokio::test(start_paused = true)]
async fn blocked_driver_does_not_delay_end_of_work() {
    let kit = own_thread();
    let guard = elect(&kit);
    let watch = &mut kit.election.watch();
    kit.clock.advance(5 * MS);
    kit.requested.recv().unwrap(); // the driver is blocked from here on
    let work = guard.run(pending::<()>());
    let (ended, (), ()) = tokio::join!(work, guard.lost(), async {
        kit.clock.advance(Duration::from_nanos(3_999_999));
        tokio::task::yield_now().await;
        assert!(guard.is_valid());
        kit.clock.advance(Duration::from_nanos(1));
        assert!(!guard.is_valid(), "the term must end 3 ms before the lease");
    });
    assert!(ended.is_err());
    assert_eq!(
        state_name(watch.latest()),
        "elected",
        "the blocked driver cannot report the end"
    );
    assert!(!watch.latest().term().unwrap().is_valid());
    let (resigned, ()) = tokio::join!(guard.resign(60_000 * MS), async {
        tokio::task::yield_now().await;
        kit.clock.advance(3 * MS);
    });
    assert_eq!(resigned, Resigned::Free, "the lease has ended");
    // A renewal that completes now has no effect.
    kit.allow.send(()).unwrap();
    kit.released.recv().unwrap();
}

// On Windows, the test harness itself fails if it cannot start a thread.
#[cfg(unix)]
#[test]
fn missing_thread_is_an_error() {
    use std::process::Command;

    use tokio::runtime::Builder;

    use super::fixtures::LeaseServer;

    const CHILD: &str = "MAINSTAY_TEST_WITHOUT_THREADS";
    if std::env::var_os(CHILD).is_none() {
        // No thread can have such a large stack, so this process cannot start any thread.
        let test = "election::threads::missing_thread_is_an_error";
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", test, "--test-threads=1", "--nocapture"])
            .env(CHILD, "yes")
            .env("RUST_MIN_STACK", (1u64 << 50).to_string())
            .output()
            .unwrap();
        let output = String::from_utf8_lossy(&child.stdout);
        assert!(
            child.status.success() && output.contains("1 passed"),
            "{child:?}"
        );
        return;
    }
    assert!(std::thread::Builder::new().spawn(|| ()).is_err());
    let server = LeaseServer::new();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let made = runtime.block_on(async {
        let store = server.store(1, ManualClock::default());
        let config = ElectionConfig::default().own_thread();
        LeaderElection::new("billing", store, config)
    });
    assert_eq!(made.unwrap_err().field(), "own_thread");
    assert_eq!(server.state().stores, 0);
}
