//! The state of an outbox, for alerts.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::{Driver, Error};

use super::claims::Queues;
use super::telemetry::Telemetry;
use super::{Outbox, Poisoned};

/// The time between two measurements.
const INTERVAL: Duration = Duration::from_secs(10);

/// The messages of an outbox that are not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    oldest_waiting: Option<Duration>,
    oldest_set_aside: Option<Duration>,
    set_aside: u64,
}

impl Status {
    /// Returns the age of the oldest message that waits for its delivery.
    pub const fn oldest_waiting(&self) -> Option<Duration> {
        self.oldest_waiting
    }

    /// Returns the number of messages that are set aside.
    pub const fn set_aside(&self) -> u64 {
        self.set_aside
    }
}

/// The tasks that set the gauges, by the name of the relay. Dropping a set ends its task.
pub(super) type Gauges = Mutex<HashMap<String, JoinSet<()>>>;

impl<P: Driver> Outbox<P> {
    /// Returns the state of the outbox. It needs no relay, so a health check can call it in any
    /// process.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time.
    pub async fn status(&self) -> Result<Status, Error> {
        read(&self.queues).await
    }

    /// Updates a relay's gauges until the last clone of this outbox is dropped. The task outlives
    /// the relay, because the gauges matter most after the relay has ended.
    pub(super) fn measure(&self, telemetry: &Telemetry, poisoned: Poisoned) {
        let mut task = JoinSet::new();
        task.spawn(measure(self.queues.clone(), telemetry.clone(), poisoned));
        let mut gauges = self.gauges.lock();
        gauges.insert(telemetry.name.to_string(), task);
    }
}

async fn measure(queues: Queues, telemetry: Telemetry, poisoned: Poisoned) {
    let mut last = None;
    loop {
        if let Ok(status) = read(&queues).await {
            last = Some((status, Instant::now()));
        }
        // While the database does not respond, its messages still get older.
        if let Some((status, at)) = last {
            let stopped = status.oldest_set_aside;
            let stopped = stopped.filter(|_| poisoned == Poisoned::StopKey);
            let oldest = status.oldest_waiting.max(stopped);
            let oldest = oldest.map(|age| age.saturating_add(at.elapsed()));
            telemetry.measured(oldest.unwrap_or_default(), status.set_aside);
        }
        sleep(INTERVAL).await;
    }
}

async fn read(queues: &Queues) -> Result<Status, Error> {
    let (server, status) = (&queues.server, &queues.statements.status);
    let Some(row) = server.query("outbox_oldest", status, &[]).await?.pop() else {
        unreachable!("an aggregate returns a row")
    };
    let age = |seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default();
    Ok(Status {
        oldest_waiting: row.get::<Option<f64>>("oldest_waiting")?.map(age),
        oldest_set_aside: row.get::<Option<f64>>("oldest_set_aside")?.map(age),
        set_aside: row.get::<i64>("set_aside")?.unsigned_abs(),
    })
}
