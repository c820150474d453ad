//! Tests `Work` under every interleaving of a few threads. loom does not model tokio's `Notify`:
//! registering and notifying are one step each.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use futures::FutureExt as _;
use loom::sync::atomic::{AtomicBool, Ordering};
use loom::thread;

use super::*;
use crate::coordination::Moment;
use crate::coordination::election::soft_deadline::SoftDeadline;

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

struct Model {
    deadline: SoftDeadline,
    work: Work,
    is_working: AtomicBool,
}

impl Model {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            deadline: SoftDeadline::new(Moment::from_origin(std::time::Duration::MAX)),
            work: Work::default(),
            is_working: AtomicBool::new(false),
        })
    }

    fn is_valid(&self) -> bool {
        self.deadline.time_left(|| Moment::ORIGIN).is_some()
    }

    /// Simulates one poll of a `Guarded` future.
    fn work(&self) {
        self.work.begin();
        if self.is_valid() {
            self.is_working.store(true, Ordering::SeqCst);
            self.is_working.store(false, Ordering::SeqCst);
        }
        self.work.end();
    }
}

#[test]
fn loom_w1_w2_no_work_runs_after_join_and_last_end_wakes_it() {
    loom::model(|| {
        let model = Model::new();
        let workers = [(); 2].map(|()| {
            let model = Arc::clone(&model);
            thread::spawn(move || model.work())
        });
        let flag = Arc::new(Flag::default());
        let waker = Waker::from(Arc::clone(&flag));
        assert!(model.deadline.give_up().is_some());
        let mut joining = pin!(model.work.wait_for_work_to_end());
        let joined = joining.as_mut().poll(&mut Context::from_waker(&waker));
        if joined.is_ready() {
            assert!(!model.is_working.load(Ordering::SeqCst));
        }
        for worker in workers {
            worker.join().unwrap();
        }
        if joined.is_pending() {
            assert!(flag.0.load(Ordering::SeqCst), "the join was not woken");
            assert!(joining.now_or_never().is_some());
        }
    });
}

#[test]
fn loom_w2_work_ending_during_join_wakes_it() {
    loom::model(|| {
        let model = Model::new();
        // Begin before the threads start, so that few preemptions are enough.
        model.work.begin();
        let worker = {
            let model = Arc::clone(&model);
            thread::spawn(move || model.work.end())
        };
        let flag = Arc::new(Flag::default());
        let waker = Waker::from(Arc::clone(&flag));
        let mut joining = pin!(model.work.wait_for_work_to_end());
        let joined = joining.as_mut().poll(&mut Context::from_waker(&waker));
        worker.join().unwrap();
        if joined.is_pending() {
            assert!(flag.0.load(Ordering::SeqCst), "the join was not woken");
        }
    });
}

#[test]
fn loom_w1_work_started_after_join_sees_ended_term() {
    loom::model(|| {
        let model = Model::new();
        let joining = {
            let model = Arc::clone(&model);
            thread::spawn(move || {
                model.deadline.give_up();
                let joined = model.work.wait_for_work_to_end().now_or_never().is_some();
                assert!(!joined || !model.is_working.load(Ordering::SeqCst));
                joined
            })
        };
        model.work();
        if joining.join().unwrap() {
            assert!(!model.is_valid());
        }
    });
}
