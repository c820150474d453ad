//! Caches the rendered page and JSON, so that all clients share one rendering.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;

use crate::stack::Registry;
use crate::sync::Lock;
use crate::time::{self, Instant};

use super::collector::Collector;
use super::health::Shared;
use super::history::SLOT;
use super::overview::Overview;
use super::page;

/// The histories of the stacks, and the last renderings. Calls through the stacks never take these
/// locks.
#[derive(Debug)]
pub(super) struct PageCache {
    collector: Lock<Collector>,
    /// The number of stacks when their counters were last read. `None` before the first read.
    stacks: Lock<Option<usize>>,
    page: Lock<Option<Arc<Rendered>>>,
    json: Lock<Option<Arc<Rendered>>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Format {
    /// The content of the page, as one server-sent event.
    Page,
    Json,
}

#[derive(Debug)]
pub(super) struct Rendered {
    pub(super) at: Instant,
    /// The page's title, escaped for HTML.
    pub(super) title: String,
    pub(super) text: Bytes,
}

const PAGE_STACKS_MAX: usize = 50;
const JSON_STACKS_MAX: usize = 1_000;

/// With more stacks than this, a blocking thread reads the counters and renders the page, and
/// requests share a rendering.
const UNCACHED_STACKS_MAX: usize = 100;
const STACKS_PER_SECOND: usize = 2_000;

impl PageCache {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            collector: Lock::new(Collector::new(now)),
            stacks: Lock::default(),
            page: Lock::default(),
            json: Lock::default(),
        }
    }

    /// Makes the stacks count their calls. Returns false if that was done before.
    pub(super) fn start(&self, registry: &Registry) -> bool {
        let now = time::now();
        let mut collector = self.collector.lock();
        let is_first = self.stacks.lock().is_none();
        if is_first {
            collector.start(registry, now);
            *self.stacks.lock() = Some(collector.len());
        }
        is_first
    }

    /// Returns the time for which all requests get the same rendering.
    fn rendering_ttl(&self) -> Duration {
        match self.stacks.lock().unwrap_or(0) {
            0..=UNCACHED_STACKS_MAX => Duration::ZERO,
            many => Duration::from_secs(many.div_ceil(STACKS_PER_SECOND) as u64).min(SLOT),
        }
    }

    const fn last_rendering(&self, format: Format) -> &Lock<Option<Arc<Rendered>>> {
        match format {
            Format::Page => &self.page,
            Format::Json => &self.json,
        }
    }

    fn fresh_rendering(
        &self,
        format: Format,
        age_max: Duration,
        now: Instant,
    ) -> Option<Arc<Rendered>> {
        let age_max = age_max.max(self.rendering_ttl());
        let last = self.last_rendering(format).lock().clone();
        last.filter(|last| now.saturating_duration_since(last.at) < age_max)
    }
}

/// Returns a rendering that is younger than `age_max`. With many stacks, it may be older; see
/// `rendering_ttl`.
pub(super) async fn rendered(
    shared: &Arc<Shared>,
    format: Format,
    age_max: Duration,
) -> Arc<Rendered> {
    let now = time::now();
    match shared.page_cache.fresh_rendering(format, age_max, now) {
        Some(fresh) => fresh,
        None => {
            offload_if_many_stacks(shared, move |shared| render(shared, format, age_max, now)).await
        }
    }
}

fn render(shared: &Shared, format: Format, age_max: Duration, now: Instant) -> Arc<Rendered> {
    let (page_cache, degraded_at) = (&shared.page_cache, *shared.degraded_at.lock());
    let mut collector = page_cache.collector.lock();
    // Another request may have rendered this format while this one waited for the lock.
    if let Some(fresh) = page_cache.fresh_rendering(format, age_max, now) {
        return fresh;
    }
    let stacks = collector.run(&shared.registry, degraded_at, now);
    *page_cache.stacks.lock() = Some(collector.len());
    let overview = |stacks_max| Overview::new(shared, &collector, &stacks, stacks_max);
    let (title, text) = match format {
        Format::Page => page::event(&overview(PAGE_STACKS_MAX)),
        Format::Json => match serde_json::to_string(&overview(JSON_STACKS_MAX)) {
            Ok(text) => (String::new(), text),
            Err(error) => unreachable!("the state has only strings as keys: {error}"),
        },
    };
    let (at, text) = (collector.now, text.into());
    let new = Arc::new(Rendered { at, title, text });
    *page_cache.last_rendering(format).lock() = Some(Arc::clone(&new));
    new
}

/// Reads the counters of all stacks at the end of each 5 s time slot, even while no client has the
/// page open.
pub(super) async fn collect_periodically(shared: Weak<Shared>) {
    while let Some(shared) = shared.upgrade() {
        let now = time::now();
        let next = offload_if_many_stacks(&shared, move |shared| {
            let degraded_at = *shared.degraded_at.lock();
            let mut collector = shared.page_cache.collector.lock();
            collector.run(&shared.registry, degraded_at, now);
            *shared.page_cache.stacks.lock() = Some(collector.len());
            collector.next_run()
        });
        let Some(next) = next.await else { return };
        drop(shared);
        sleep_until(next).await;
    }
}

/// Runs `work`. With many stacks it runs on a blocking thread, because it would delay the other
/// tasks of this thread.
async fn offload_if_many_stacks<T: Send + 'static>(
    shared: &Arc<Shared>,
    work: impl Fn(&Shared) -> T + Copy + Send + 'static,
) -> T {
    if !shared.page_cache.rendering_ttl().is_zero() {
        let shared = Arc::clone(shared);
        // Fails if the runtime shuts down.
        if let Ok(result) = spawn_blocking(move || work(&shared)).await {
            return result;
        }
    }
    work(shared)
}
