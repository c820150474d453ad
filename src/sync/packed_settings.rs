//! A copy of the settings that a healthy call needs, in one number.

use std::num::NonZeroU64;

use super::Lock;
use super::atomic::{AtomicU64, Ordering};

/// One number that stands for the current [`Settings`](super::Settings) of a layer.
///
/// Reading it saves the two atomic read-modify-write operations of `Settings::get`
/// (`.ci/counts.py`). Settings that need more than one number cannot be packed, and a call then
/// reads the settings themselves.
#[derive(Debug)]
pub(crate) struct PackedSettings {
    /// Zero if the settings cannot be packed.
    number: AtomicU64,
    /// Serializes changes, so that the last settings and the last packed settings belong together.
    changing: Lock<()>,
}

impl PackedSettings {
    pub(crate) fn new(packed: Option<NonZeroU64>) -> Self {
        Self {
            number: AtomicU64::new(packed.map_or(0, NonZeroU64::get)),
            changing: Lock::new(()),
        }
    }

    /// Returns the packed settings, or `None` if the caller must read the full settings.
    #[inline]
    pub(crate) fn get(&self) -> Option<NonZeroU64> {
        // Ordering: pairs with the last store of `change`, so that the caller finds no older
        // settings afterwards.
        NonZeroU64::new(self.number.load(Ordering::Acquire))
    }

    /// Calls `set_settings`, and stores `packed`, the packed form of the new settings.
    pub(crate) fn change(&self, packed: Option<NonZeroU64>, set_settings: impl FnOnce()) {
        let _changing = self.changing.lock();
        // Ordering: Relaxed suffices, because `set_settings` publishes this write. A thread that
        // has seen the new settings finds no old packed settings.
        self.number.store(0, Ordering::Relaxed);
        set_settings();
        let number = packed.map_or(0, NonZeroU64::get);
        self.number.store(number, Ordering::Release);
    }
}

#[cfg(all(test, mainstay_loom))]
mod loom_tests {
    use std::sync::Arc;

    use loom::thread;

    use super::*;

    /// The settings are an atomic here, because loom cannot see into `arc-swap`.
    struct Layer {
        settings: AtomicU64,
        packed: PackedSettings,
    }

    impl Layer {
        fn new(settings: u64) -> Arc<Self> {
            Arc::new(Self {
                settings: AtomicU64::new(settings),
                packed: PackedSettings::new(NonZeroU64::new(settings)),
            })
        }

        fn set(&self, settings: u64) {
            let set = || self.settings.store(settings, Ordering::Release);
            self.packed.change(NonZeroU64::new(settings), set);
        }

        fn settings(&self) -> u64 {
            self.settings.load(Ordering::Acquire)
        }

        fn packed_or_full_settings(&self) -> u64 {
            let packed = self.packed.get();
            packed.map_or_else(|| self.settings(), NonZeroU64::get)
        }
    }

    #[test]
    fn loom_packed_settings_match_the_last_of_two_changes() {
        loom::model(|| {
            let layer = Layer::new(1);
            let other = Arc::clone(&layer);
            let change = thread::spawn(move || other.set(2));
            layer.set(3);
            change.join().unwrap();
            assert_eq!(layer.packed.get(), NonZeroU64::new(layer.settings()));
        });
    }

    #[test]
    fn loom_reader_never_returns_to_older_settings() {
        loom::model(|| {
            let layer = Layer::new(1);
            let other = Arc::clone(&layer);
            let reader = thread::spawn(move || {
                let seen = [
                    other.settings(),
                    other.packed_or_full_settings(),
                    other.settings(),
                ];
                assert!(seen.is_sorted(), "{seen:?}");
            });
            layer.set(2);
            reader.join().unwrap();
        });
    }
}
