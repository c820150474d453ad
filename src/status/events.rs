//! Streams the status page to a client, as server-sent events.

use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame};
use tokio::time::sleep;

use crate::time::{self, Instant};

use super::health::Shared;
use super::page_cache::{Format, rendered};
use super::stream_limit::{STREAM_LIFETIME, StreamPermit};

/// The time between two events. A slow client gets fewer of them.
const PERIOD: Duration = Duration::from_secs(1);

/// The response body that streams events to one client. Dropping it releases the client's
/// [`StreamPermit`].
pub(super) struct Events {
    next: Pin<Box<dyn Future<Output = Next> + Send>>,
}

/// An event and the state for producing the next one, or `None` after the last event.
type Next = Option<(Bytes, Subscriber)>;

/// The state of one client's stream. It keeps no copy of the page, so a client that stops reading
/// holds very little memory.
struct Subscriber {
    shared: Arc<Shared>,
    ends: Option<Instant>,
    /// When the last page that was sent to this client was rendered.
    sent: Option<Instant>,
    _permit: Arc<StreamPermit>,
}

impl Events {
    pub(super) fn new(shared: Arc<Shared>, permit: Arc<StreamPermit>) -> Self {
        let subscriber = Subscriber {
            shared,
            ends: time::after(time::now(), STREAM_LIFETIME),
            sent: None,
            _permit: permit,
        };
        Self {
            next: Box::pin(subscriber.next()),
        }
    }
}

impl Subscriber {
    /// Waits for the next rendering of the page. The first event comes at once.
    async fn next(mut self) -> Next {
        loop {
            if self.sent.is_some() {
                // A graceful shutdown waits for all streams. So while draining, a stream ends after
                // one event, and browsers reconnect for the next.
                let is_over = self.ends.is_some_and(|ends| time::now() >= ends);
                if is_over || self.shared.is_draining() {
                    return None;
                }
                sleep(PERIOD).await;
            }
            let age_max = self.sent.map_or(Duration::ZERO, |_| PERIOD);
            let page = rendered(&self.shared, Format::Page, age_max).await;
            if self.sent.replace(page.at) != Some(page.at) {
                return Some((page.text.clone(), self));
            }
        }
    }
}

impl Body for Events {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some((event, subscriber)) = ready!(self.next.as_mut().poll(cx)) else {
            self.next = Box::pin(std::future::ready(None));
            return Poll::Ready(None);
        };
        self.next = Box::pin(subscriber.next());
        Poll::Ready(Some(Ok(Frame::data(event))))
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}
