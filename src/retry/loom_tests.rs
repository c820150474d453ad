//! Tests every interleaving of two threads on the counters.

use loom::sync::Arc;
use loom::thread;

use crate::telemetry::Labels;

use super::Stop;
use super::counters::RetryCounters;

#[test]
fn loom_concurrent_counts_are_not_lost() {
    loom::model(|| {
        let counters = Arc::new(RetryCounters::new(Labels::new("retry", "test".into())));
        let clone = Arc::clone(&counters);
        let other = thread::spawn(move || clone.record_stop(Stop::Budget));
        counters.record_stop(Stop::Budget);
        other.join().unwrap();
        assert_eq!(counters.snapshot().stops(Stop::Budget), 2);
    });
}
