//! The task that drains one body, and its limits.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Buf;
use http_body::Body;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::telemetry::{Counter, Labels};

/// Limits the work that one rejected request can cause. It is 16 times nginx's default limit of a
/// request body.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// Limits how long a slow upload keeps its connection open.
const TIME_MAX: Duration = Duration::from_secs(2);

/// The longest wait for data, so that a stalled upload releases its connection before `TIME_MAX`.
pub(super) const IDLE_MAX: Duration = Duration::from_millis(500);

/// nginx reads the response only when its write blocks or ends. Without this pause, it gets a
/// broken pipe first, and responds with 502.
const PAUSE_AFTER_BYTES_MAX: Duration = Duration::from_millis(500);

/// The limit and the counters that the services of one layer share.
#[derive(Debug)]
pub(super) struct Drains {
    permits: Arc<Semaphore>,
    drained: Counter,
    cut: Counter,
    skipped: Counter,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum DrainEnd {
    Drained,
    /// The body returned an error, so hyper closes the connection.
    Failed,
    Cut,
}

impl Drains {
    pub(super) fn new(concurrency: usize) -> Self {
        let labels = Labels::new("drain_body", "http".into());
        let counter = |result| {
            labels.counter_by(
                "mainstay_drain_bodies_total",
                "Request bodies that were dropped unread.",
                &[("result", result)],
            )
        };
        Self {
            permits: permits(concurrency),
            drained: counter("drained"),
            cut: counter("cut"),
            skipped: counter("skipped"),
        }
    }

    pub(super) fn with_concurrency(&self, concurrency: usize) -> Self {
        Self {
            permits: permits(concurrency),
            drained: self.drained.clone(),
            cut: self.cut.clone(),
            skipped: self.skipped.clone(),
        }
    }

    /// Spawns the task that drains `body`. Skips the body if there is no permit or no runtime.
    pub(super) fn start(
        self: Arc<Self>,
        body: impl Body + Unpin + Send + 'static,
    ) -> Option<JoinHandle<DrainEnd>> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let (Ok(permit), Ok(runtime)) = (permit, Handle::try_current()) else {
            self.count_skipped();
            return None;
        };
        Some(runtime.spawn(async move {
            // A timer panics on a runtime without timers. That must happen in this task, and not
            // in the drop of the body.
            let in_time = timeout(TIME_MAX, discard(body)).await;
            drop(permit);
            let end = in_time.unwrap_or(DrainEnd::Cut);
            match end {
                DrainEnd::Drained | DrainEnd::Failed => self.drained.increment(1),
                DrainEnd::Cut => self.cut.increment(1),
            }
            end
        }))
    }

    pub(super) fn count_skipped(&self) {
        self.skipped.increment(1);
    }
}

fn permits(concurrency: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(concurrency.min(Semaphore::MAX_PERMITS)))
}

async fn discard(mut body: impl Body + Unpin) -> DrainEnd {
    let mut bytes = 0_usize;
    while !body.is_end_stream() {
        if bytes >= BYTES_MAX {
            sleep(PAUSE_AFTER_BYTES_MAX).await;
            return DrainEnd::Cut;
        }
        let next = poll_fn(|cx| poll_frame_size(&mut body, cx));
        match timeout(IDLE_MAX, next).await {
            // An empty frame counts too, so that the loop always ends.
            Ok(Some(Ok(size))) => bytes = bytes.saturating_add(size.max(1)),
            Ok(Some(Err(_))) => return DrainEnd::Failed,
            Ok(None) => break,
            Err(_elapsed) => return DrainEnd::Cut,
        }
    }
    DrainEnd::Drained
}

/// Discards the next frame, and returns its size. Returns `None` if the body has ended.
fn poll_frame_size<B: Body + Unpin>(
    body: &mut B,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<usize, B::Error>>> {
    let frame = Pin::new(body).poll_frame(cx);
    frame.map_ok(|frame| frame.data_ref().map_or(0, Buf::remaining))
}
