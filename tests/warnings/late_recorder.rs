//! A metrics recorder that is installed after a layer.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Barrier, Mutex};

use axum::Router;
use axum::extract::Request;
use futures::FutureExt as _;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::stack::{FunctionStack, Stack};
use metrics::{
    Counter, CounterFn, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use metrics_exporter_prometheus::PrometheusBuilder;
use test_support::{Events, SECOND, runtime};
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer as _, Service as _, ServiceExt as _, service_fn};

use crate::fixtures::{assert_silent, assert_warned, send};

const TEXTS: &[&str] = &["created before the metrics recorder", "name=early"];

fn stack(name: &str) -> FunctionStack {
    Stack::plain_client(name).build().unwrap().into()
}

async fn call(stack: &FunctionStack, times: u32) {
    for _ in 0..times {
        stack.run(|| async { io::Result::Ok(()) }).await.unwrap();
    }
    // A task logs the warning.
    yield_now().await;
}

#[tokio::test(start_paused = true)]
async fn first_call_of_an_early_server_stack_warns_once() {
    let events = Events::capture();
    let stack = Stack::server("early").build().unwrap();
    let app = Router::new().fallback(async || ()).layer(stack);
    let recorder = PrometheusBuilder::new().build_recorder();
    let _current = metrics::set_default_local_recorder(&recorder);
    assert_silent(&events);
    for _ in 0..200 {
        assert_eq!(send(&app, Request::get("/")).await, 200);
        yield_now().await;
        assert_warned(&events, TEXTS);
    }
    assert_eq!(recorder.handle().render(), "");
}

#[tokio::test(start_paused = true)]
async fn recorder_of_0_25_causes_the_warning() {
    let (events, early) = (Events::capture(), stack("early"));
    let recorder = metrics_exporter_prometheus_0_19::PrometheusBuilder::new().build_recorder();
    let _current = metrics_0_25::set_default_local_recorder(&recorder);
    call(&early, 1).await;
    assert_warned(&events, TEXTS);
}

#[tokio::test(start_paused = true)]
async fn layer_stops_looking_after_100_calls() {
    let recorder = PrometheusBuilder::new().build_recorder();
    for (earlier_calls, warnings) in [(99, 1), (100, 0)] {
        let (events, early) = (Events::capture(), stack("early"));
        call(&early, earlier_calls).await;
        assert_silent(&events);
        let _current = metrics::set_default_local_recorder(&recorder);
        call(&early, 1).await;
        assert_eq!(events.warnings_with("").len(), warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn later_stack_and_unused_early_stack_are_silent() {
    let (events, unused) = (Events::capture(), stack("shop"));
    let recorder = PrometheusBuilder::new().build_recorder();
    let _current = metrics::set_default_local_recorder(&recorder);
    call(&stack("shop"), 200).await;
    drop(unused);
    yield_now().await;
    assert_silent(&events);
}

/// A recorder or a log writer can hold its lock during the call.
#[tokio::test(start_paused = true)]
async fn warning_is_logged_outside_of_the_call() {
    let (events, early) = (Events::capture(), stack("early"));
    let recorder = PrometheusBuilder::new().build_recorder();
    let _current = metrics::set_default_local_recorder(&recorder);
    early.run(|| async { io::Result::Ok(()) }).await.unwrap();
    assert_silent(&events);
    yield_now().await;
    assert_warned(&events, TEXTS);
}

#[test]
fn first_calls_on_several_threads_warn_once() {
    let recorder = PrometheusBuilder::new().build_recorder();
    for _ in 0..20 {
        let (early, barrier) = (stack("early"), Barrier::new(4));
        let warnings_of_thread = || {
            let _current = metrics::set_default_local_recorder(&recorder);
            let (events, runtime) = (Events::capture(), runtime());
            barrier.wait();
            runtime.block_on(call(&early, 3));
            events.warnings_with("").len()
        };
        let warnings: usize = std::thread::scope(|scope| {
            let threads = [(); 4].map(|()| scope.spawn(warnings_of_thread));
            threads.into_iter().map(|it| it.join().unwrap()).sum()
        });
        assert_eq!(warnings, 1);
    }
}

/// Calls a function for each increment of a counter, as an exporter that pushes packets does.
#[derive(Clone)]
struct Push(Arc<dyn Fn() + Send + Sync>);

impl CounterFn for Push {
    fn increment(&self, _: u64) {
        (self.0)();
    }

    fn absolute(&self, _: u64) {}
}

impl Recorder for Push {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(Arc::new(self.clone()))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

type Socket = BoxCloneSyncService<(), (), BoxError>;

/// Returns the packets that one update of the program causes. The recorder sends them through a
/// breaker, with the function that `sender` returns. The socket hangs after 1,000 packets.
async fn packets<F: Fn() + Send + Sync + 'static>(sender: impl FnOnce(Socket) -> F) -> u32 {
    let packets = Arc::new(AtomicU32::new(0));
    let sent = Arc::clone(&packets);
    let socket = service_fn(move |()| {
        let is_full = sent.fetch_add(1, SeqCst) >= 999;
        async move {
            if is_full {
                std::future::pending::<()>().await;
            }
            Ok(())
        }
    });
    let breaker = BreakerLayer::new("statsd", BreakerConfig::default()).unwrap();
    let recorder = Push(Arc::new(sender(Socket::new(breaker.layer(socket)))));
    let _current = metrics::set_default_local_recorder(&recorder);
    metrics::counter!("orders").increment(1);
    tokio::time::sleep(SECOND).await;
    packets.load(SeqCst)
}

#[tokio::test(start_paused = true)]
async fn recorder_may_send_through_a_layer_under_its_lock() {
    let sender = |socket| {
        let socket = Mutex::<Socket>::new(socket);
        move || {
            let mut socket = socket.try_lock().expect("`lock` would never return");
            let send = async { socket.ready().await?.call(()).await };
            send.now_or_never().unwrap().unwrap();
        }
    };
    assert_eq!(packets(sender).await, 1);
}

#[tokio::test(start_paused = true)]
async fn recorder_may_spawn_its_sends_through_a_layer() {
    let sender = |socket: Socket| move || drop(tokio::spawn(socket.clone().oneshot(())));
    assert_eq!(packets(sender).await, 1);
}

#[tokio::test(start_paused = true)]
async fn recorder_may_queue_its_sends_through_a_layer() {
    let sender = |socket: Socket| {
        let (queue, mut packets) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(packet) = packets.recv().await {
                socket.clone().oneshot(packet).await.unwrap();
            }
        });
        move || _ = queue.send(())
    };
    assert_eq!(packets(sender).await, 1);
}
