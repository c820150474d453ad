//! Layers are turned off and on while they are in use.

use mainstay::trace::{
    Boundary, NormalizeTraceLayer, TraceClientLayer, TraceConfig, TraceContext, TraceHandle,
    TraceServerLayer,
};
use tower::{Layer, ServiceExt};

use crate::fixtures::{PARENT, Request, handler, parent, request, through};

fn turn(handle: &TraceHandle, enabled: bool) {
    let config = TraceConfig::default().enabled(enabled);
    handle.reconfigure(config.clone()).unwrap();
    assert_eq!(handle.config(), config);
}

/// A header that each layer would change.
const ODD: [(&str, &str); 2] = [("traceparent", PARENT), ("tracestate", " a=1 ,, b=2")];

#[tokio::test]
async fn off_layers_leave_headers_and_context_unchanged() {
    let server = TraceServerLayer::new("api");
    let client = TraceClientLayer::new("stock");
    let normalize = NormalizeTraceLayer::new("stock");
    for handle in [server.handle(), client.handle(), normalize.handle()] {
        turn(&handle, false);
    }
    let outer = parent();
    let calls = async {
        [
            through(&server, request(ODD)).await,
            through(&client, request(ODD)).await,
            through(&normalize, request(ODD)).await,
        ]
    };
    for seen in outer.clone().in_scope(calls).await {
        assert_eq!(seen.all("traceparent"), [PARENT]);
        assert_eq!(seen.all("tracestate"), [ODD[1].1]);
        assert_eq!(seen.attached, None);
        assert_eq!(seen.current, Some(outer.clone()));
    }
    assert_eq!(
        through(&client, request([])).await.all("traceparent"),
        [] as [&str; 0]
    );

    turn(&server.handle(), true);
    let seen = through(&server, request(ODD)).await;
    assert_eq!(seen.attached, Some(seen.sent()));
}

#[tokio::test]
async fn handle_from_before_a_setter_still_works() {
    let server = TraceServerLayer::new("api");
    let handle = server.handle();
    let server = server.b3(true).attach(true).boundary(Boundary::Restart);
    turn(&handle, false);
    let seen = through(&server, request([("traceparent", PARENT)])).await;
    assert_eq!((seen.sent(), seen.attached.is_none()), (parent(), true));
}

#[tokio::test]
async fn handler_below_off_server_layer_has_outer_context() {
    let server = TraceServerLayer::new("api");
    turn(&server.handle(), false);
    let current = async |_: Request| {
        tokio::task::yield_now().await;
        TraceContext::current()
    };
    let call = server.layer(handler(current)).oneshot(request([]));
    assert_eq!(parent().in_scope(call).await, Ok(Some(parent())));
}
