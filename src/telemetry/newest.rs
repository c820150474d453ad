//! The newest handle of a series that was registered again.
//!
//! Every update reads the handle, and it is replaced only after an idle time. So each thread keeps
//! its own reference, and reads it without an atomic read-modify-write operation.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::LocalKey;

use crate::sync::Toggle;

/// A thread's references, by the slot of their series. An outdated one stays until its slot is used
/// again, so the cache is never larger than the peak number of series.
type Cache<T> = RefCell<Vec<Option<Arc<Version<T>>>>>;

/// A handle of the `metrics` crate.
pub(super) trait Handle: Clone + Send + Sync + 'static {
    const CACHE: &LocalKey<Cache<Self>>;
}

macro_rules! handles {
    ($($cache:ident: $handle:ty),+) => {$(
        thread_local!(static $cache: Cache<$handle> = const { RefCell::new(Vec::new()) });

        impl Handle for $handle {
            const CACHE: &LocalKey<Cache<Self>> = &$cache;
        }
    )+};
}

handles!(COUNTERS: metrics::Counter, GAUGES: metrics::Gauge, HISTOGRAMS: metrics::Histogram);

/// The number of slots, and the free ones.
static SLOTS: Mutex<(usize, Vec<usize>)> = Mutex::new((0, Vec::new()));

pub(super) struct Version<T> {
    handle: T,
    is_current: Toggle,
}

pub(super) struct Newest<T> {
    slot: usize,
    current: Mutex<Arc<Version<T>>>,
}

impl<T: Handle> Newest<T> {
    pub(super) fn new(handle: T) -> Self {
        let (count, free) = &mut *lock(&SLOTS);
        let slot = free.pop().unwrap_or(*count);
        *count = slot.saturating_add(1).max(*count);
        let current = Mutex::new(version(handle));
        Self { slot, current }
    }

    pub(super) fn replace(&self, handle: T) {
        let old = std::mem::replace(&mut *lock(&self.current), version(handle));
        old.is_current.turn(false);
    }

    /// Calls `update` once, with the newest handle.
    #[inline]
    pub(super) fn with(&self, update: impl Fn(&T)) {
        let cached = T::CACHE.try_with(|cache| {
            let cache = cache.try_borrow().ok()?;
            let version = cache.get(self.slot)?.as_ref()?;
            version.is_current.is_on().then(|| update(&version.handle))
        });
        if !matches!(cached, Ok(Some(()))) {
            self.with_loaded(update);
        }
    }

    /// Loads the newest handle, caches it and calls `update`. Caches nothing if the thread is
    /// ending, or if a recorder has called back into a layer.
    #[cold]
    #[inline(never)]
    fn with_loaded(&self, update: impl Fn(&T)) {
        let version = Arc::clone(&lock(&self.current));
        let _outdated = T::CACHE.try_with(|cache| {
            let mut cache = cache.try_borrow_mut().ok()?;
            let length = self.slot.saturating_add(1).max(cache.len());
            cache.resize(length, None);
            cache.get_mut(self.slot)?.replace(Arc::clone(&version))
        });
        update(&version.handle);
    }
}

/// The next series in this slot must not use the handles that threads have kept.
impl<T> Drop for Newest<T> {
    fn drop(&mut self) {
        lock(&self.current).is_current.turn(false);
        lock(&SLOTS).1.push(self.slot);
    }
}

fn version<T>(handle: T) -> Arc<Version<T>> {
    let is_current = Toggle::new(true);
    Arc::new(Version { handle, is_current })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::thread;

    use metrics::{Counter, CounterFn};

    use super::*;

    fn series() -> (Arc<AtomicU64>, Counter) {
        let value = Arc::new(AtomicU64::new(0));
        (Arc::clone(&value), value.into())
    }

    fn count(newest: &Newest<Counter>) {
        newest.with(|counter| counter.increment(1));
    }

    #[test]
    fn other_threads_use_each_new_handle_at_once() {
        let newest = Newest::new(Counter::noop());
        let barrier = Barrier::new(2);
        let values = thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..3 {
                    barrier.wait();
                    (0..5).for_each(|_| count(&newest));
                    barrier.wait();
                }
            });
            [series(), series(), series()].map(|(value, handle)| {
                newest.replace(handle);
                barrier.wait();
                barrier.wait();
                value
            })
        });
        assert_eq!(values.map(|value| value.load(Ordering::Relaxed)), [5; 3]);
    }

    #[test]
    fn short_lived_series_neither_leak_nor_mix_handles() {
        let values = (0..10_000).map(|_| {
            let (value, handle) = series();
            let newest = Newest::new(handle);
            (0..2).for_each(|_| count(&newest));
            value
        });
        let values: Vec<_> = values.collect();
        assert!(values.iter().all(|it| it.load(Ordering::Relaxed) == 2));
        // Other tests take slots at the same time.
        let kept = values.iter().filter(|it| Arc::strong_count(it) > 1);
        assert!(kept.count() < 100);
    }

    #[test]
    fn a_cached_handle_needs_no_lock() {
        let (value, handle) = series();
        let newest = Newest::new(handle);
        count(&newest);
        let _locked = lock(&newest.current);
        count(&newest);
        assert_eq!(value.load(Ordering::Relaxed), 2);
    }

    /// Updates another series from inside its own update.
    struct Nested(Newest<Counter>);

    impl CounterFn for Nested {
        fn increment(&self, _: u64) {
            count(&self.0);
        }

        fn absolute(&self, _: u64) {}
    }

    #[test]
    fn a_recorder_may_update_another_series() {
        let (value, handle) = series();
        let nested = Arc::new(Nested(Newest::new(Counter::noop())));
        let outer = Newest::new(Counter::from_arc(Arc::clone(&nested)));
        count(&outer);
        nested.0.replace(handle);
        (0..2).for_each(|_| count(&outer));
        assert_eq!(value.load(Ordering::Relaxed), 2);
    }
}
