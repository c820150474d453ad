//! The calls of a story: single ones, pages, and watches. All times are in seconds.

use std::sync::{Arc, Mutex};

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::client::Client;
use crate::dice::Dice;
use crate::service::{Request, WATCH_PATH};
use crate::{seconds, wait};

/// The time between two chances to open a watch again.
const REOPEN: f64 = 15.0;

/// The calls that one caller makes together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Page {
    pub(crate) calls: u32,
    /// The time between the starts of two calls.
    pub(crate) gap: f64,
    /// The time after which the caller drops all calls.
    pub(crate) leaves_after: Option<f64>,
}

/// The usual calls of a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Habit {
    /// The mean time between two single calls.
    pub(crate) gap: f64,
    /// A page, and the time between two of them.
    pub(crate) pages: Option<(Page, f64)>,
}

/// Makes the calls of one client. Dropping it drops the calls that still run.
pub(crate) struct Callers {
    client: Client,
    /// The share of the calls that are not safe to send twice.
    posts: f64,
    dice: Dice,
    /// The chances to open a watch again are counted from here.
    origin: Arc<Mutex<Instant>>,
    running: JoinSet<()>,
}

impl Callers {
    pub(crate) fn new(client: Client, posts: f64, luck: u64) -> Self {
        Self {
            client,
            posts,
            dice: Dice::of([luck, 1, 1]),
            origin: Arc::new(Mutex::new(Instant::now())),
            running: JoinSet::new(),
        }
    }

    /// Starts the draws and the pace of watches again, so that two clients get the same calls.
    pub(crate) fn set_luck(&mut self, luck: u64) {
        self.dice = Dice::of([luck, 1, 2]);
        *self.origin.lock().unwrap() = Instant::now();
    }

    /// Keeps this many watches open.
    pub(crate) fn watch(&mut self, watches: u32) {
        for _ in 0..watches {
            let (client, origin) = (Arc::clone(&self.client), Arc::clone(&self.origin));
            self.running.spawn(async move {
                loop {
                    let request = http::Request::post(WATCH_PATH).body(String::new());
                    client(request.unwrap()).await;
                    let elapsed = origin.lock().unwrap().elapsed().as_secs_f64();
                    wait(REOPEN - elapsed % REOPEN).await;
                }
            });
        }
    }

    /// Returns the calls of a page as one future. Its result is the percentage of answers.
    pub(crate) fn page(&mut self, page: Page) -> impl Future<Output = f64> + use<> {
        let calls: Vec<_> = (0..page.calls)
            .map(|number| {
                let (client, request) = (Arc::clone(&self.client), self.request());
                async move {
                    wait(page.gap * f64::from(number)).await;
                    u32::from(client(request).await)
                }
            })
            .collect();
        async move {
            let patience = seconds(page.leaves_after.unwrap_or(1e6));
            let answers = timeout(patience, join_all(calls)).await.unwrap_or_default();
            100.0 * f64::from(answers.iter().sum::<u32>()) / f64::from(page.calls)
        }
    }

    /// Starts a page, and does not wait for it.
    pub(crate) fn start(&mut self, page: Page) {
        let page = self.page(page);
        self.running.spawn(async move {
            page.await;
        });
    }

    /// Makes the usual calls for this time. Some may still run afterwards.
    pub(crate) async fn follow(&mut self, habit: Habit, time: f64) {
        let began = Instant::now();
        let mut next_call = self.dice.exponential(habit.gap);
        let mut next_page = match habit.pages {
            Some((_, every)) => self.dice.uniform(0.0, every),
            None => f64::MAX,
        };
        while next_call.min(next_page) < time {
            sleep_until(began + seconds(next_call.min(next_page))).await;
            if let Some((page, every)) = habit.pages.filter(|_| next_page < next_call) {
                self.start(page);
                next_page += every;
            } else {
                let request = self.request();
                let call = (self.client)(request);
                self.running.spawn(async move {
                    call.await;
                });
                next_call += self.dice.exponential(habit.gap);
            }
        }
        sleep_until(began + seconds(time)).await;
        while let Some(ended) = self.running.try_join_next() {
            ended.expect("no call panics");
        }
    }

    fn request(&mut self) -> Request {
        let method = if self.dice.chance(self.posts) {
            "POST"
        } else {
            "GET"
        };
        let url = format!("http://peer/{}", self.dice.bits() % 200);
        let request = http::Request::builder().method(method).uri(url);
        request.body(String::new()).unwrap()
    }
}
