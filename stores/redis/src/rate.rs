//! The store of shared rate limits.

use std::time::Duration;

use mainstay::rate::{Meter, RateStore};
use redis::Cmd;

use crate::script::CHARGE;
use crate::{Connection, Error, RedisStore};

/// The longest wait that a call is charged for: a hundred years. So the script's sums fit into the
/// integers of a reply.
const LONGEST_WAIT: Duration = Duration::from_hours(100 * 365 * 24);

impl<C: Connection> RateStore for RedisStore<C> {
    type Error = Error;

    async fn charge(
        &self,
        key: &str,
        meters: &mut [Meter],
        max_wait: Duration,
    ) -> Result<Duration, Error> {
        let arguments = |command: &mut Cmd| {
            command.arg(max_wait.min(LONGEST_WAIT).as_nanos());
            for meter in &*meters {
                let Meter {
                    id,
                    unit,
                    price,
                    capacity,
                    used,
                    unreported,
                } = *meter;
                let times = [unit, price, capacity, used, unreported];
                command.arg(id).arg(&times.map(|time| time.as_nanos()));
            }
        };
        let key = self.server.key("rate", key.as_bytes());
        let reply = self
            .server
            .run_unconfirmed(&CHARGE, &key, arguments)
            .await?;
        let reply: Vec<u64> = redis::from_redis_value(reply).map_err(|_| Error::Unreadable)?;
        let reply = reply
            .split_first()
            .filter(|(_, used)| used.len() == meters.len());
        let (wait, used) = reply.ok_or(Error::Unreadable)?;
        for (meter, used) in meters.iter_mut().zip(used) {
            meter.used = Duration::from_nanos(*used);
        }
        Ok(Duration::from_nanos(*wait))
    }
}
