//! A token and a clock for all tests of coordination.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{Clock, FencingToken, Moment, TokioClock};

pub(crate) fn token(number: u64) -> FencingToken {
    FencingToken::from_number(number).expect("above zero")
}

/// A clock that runs at another rate than tokio's, and can jump.
#[derive(Clone, Debug)]
pub(crate) struct SkewedClock {
    base: TokioClock,
    rate: f64,
    jumped: Arc<Mutex<Duration>>,
}

impl SkewedClock {
    pub(crate) fn new(rate: f64) -> Self {
        Self {
            base: TokioClock::new(),
            rate,
            jumped: Arc::default(),
        }
    }

    pub(crate) fn jump(&self, by: Duration) {
        *self.jumped.lock().unwrap() += by;
    }

    /// Returns the true time until the clock shows `moment`.
    pub(crate) fn until(&self, moment: Moment) -> Duration {
        moment.since(self.now()).div_f64(self.rate)
    }
}

impl Clock for SkewedClock {
    fn now(&self) -> Moment {
        let elapsed = self.base.now().since(Moment::ORIGIN).mul_f64(self.rate);
        Moment::from_origin(elapsed).after(*self.jumped.lock().unwrap())
    }
}

/// Returns the detail of the only `leadership lost` warning.
pub(crate) fn only_loss(events: &test_support::Events) -> String {
    let warnings = events.warnings_with("leadership lost");
    assert_eq!(warnings.len(), 1, "{:#?}", events.fields());
    warnings[0].split_once("detail=").unwrap().1.to_owned()
}
