//! Allocations needed to read and to write a trace context.

use std::future::ready;

use allocation_counter::measure;
use futures::FutureExt as _;
use mainstay::Rng;
use mainstay::context::{Carrier, Field};
use mainstay::trace::{TraceClientLayer, TraceContext, TraceServerLayer};
use test_support::assert_allocations;
use tower::{Layer as _, Service as _};

const PARENT: &[u8] = b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// A field stored inline, as in a protocol with frames of fixed size.
struct Slot {
    name: &'static str,
    bytes: [u8; 512],
    length: usize,
}

/// A message with slots for two fields.
struct Frame([Slot; 2]);

impl Frame {
    fn new(parent: &[u8], state: &[u8]) -> Self {
        let slot = |name| Slot {
            name,
            bytes: [0; 512],
            length: 0,
        };
        let mut frame = Self([slot("traceparent"), slot("tracestate")]);
        frame.set(Field::new("traceparent").unwrap(), parent);
        frame.set(Field::new("tracestate").unwrap(), state);
        frame
    }
}

impl Carrier for Frame {
    fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
        let used = self.0.iter().filter(|slot| slot.length > 0);
        let named = used.filter(move |slot| slot.name == field.name());
        named.map(|slot| &slot.bytes[..slot.length])
    }

    fn set(&mut self, field: Field, value: &[u8]) {
        let mut slots = self.0.iter_mut();
        let slot = slots.find(|slot| slot.name == field.name()).unwrap();
        slot.bytes[..value.len()].copy_from_slice(value);
        slot.length = value.len();
    }

    fn remove(&mut self, field: Field) {
        let mut slots = self.0.iter_mut();
        slots.find(|slot| slot.name == field.name()).unwrap().length = 0;
    }
}

/// Returns the number of allocations to read a caller's context, create a child and write it.
fn hop<C: Carrier>(inbound: &C, outbound: &mut C) -> u64 {
    let rng = Rng::thread();
    // Create the thread's generator before measuring.
    rng.bits();
    let mut caller = None;
    let measured = measure(|| {
        let read = TraceContext::extract(inbound).expect("the parent is valid");
        read.child(&rng).inject(outbound);
        caller = Some(read);
    });
    let (caller, call) = (caller.unwrap(), TraceContext::extract(outbound).unwrap());
    assert_eq!(call.trace_id(), caller.trace_id());
    assert_ne!(call.span_id(), caller.span_id());
    assert_eq!(call.state(), caller.state());
    measured.count_total
}

#[test]
fn hop_without_state_does_not_allocate() {
    let inbound = Frame::new(PARENT, b"");
    assert_eq!(hop(&inbound, &mut Frame::new(b"", b"")), 0);
}

/// The allocation is the list itself. Clones of the context share it.
#[test]
fn hop_with_state_allocates_once() {
    let state: &[u8] = b"congo=t61rcWkgMzE, rojo=00f067aa0ba902b7,,foo@bar= 1";
    let inbound = Frame::new(PARENT, state);
    let mut outbound = Frame::new(b"", b"");
    assert_allocations(hop(&inbound, &mut outbound), 1, "the list");
    let written = outbound.get_all(Field::new("tracestate").unwrap()).next();
    assert_eq!(
        written,
        Some(&b"congo=t61rcWkgMzE,rojo=00f067aa0ba902b7,foo@bar= 1"[..])
    );
}

#[test]
fn invalid_input_does_not_allocate() {
    let flood = b",".repeat(500);
    let states: [&[u8]; 3] = [b"congo=t61rcWkgMzE,ROJO=1", b"a", &flood];
    for state in states {
        let inbound = Frame::new(PARENT, state);
        assert_eq!(hop(&inbound, &mut Frame::new(b"", b"")), 0);
    }
    let upper = PARENT.to_ascii_uppercase();
    let inbound = Frame::new(&upper, b"a=1");
    let measured = measure(|| assert!(TraceContext::extract(&inbound).is_none()));
    assert_eq!(measured.count_total, 0);
}

/// `http::HeaderValue` stores its bytes on the heap, and 55 bytes do not fit inline. Each written
/// field therefore costs one allocation, which no code that writes a `traceparent` into a
/// `HeaderMap` can avoid.
#[test]
fn each_written_http_header_allocates_once() {
    let headers = || {
        let mut headers = http::HeaderMap::with_capacity(8);
        headers.insert("host", http::HeaderValue::from_static("stock"));
        headers
    };
    let mut inbound = headers();
    inbound.insert(
        "traceparent",
        http::HeaderValue::from_bytes(PARENT).unwrap(),
    );
    assert_allocations(hop(&inbound, &mut headers()), 1, "one field");
    inbound.insert("tracestate", http::HeaderValue::from_static("a=1,b=2"));
    assert_allocations(hop(&inbound, &mut headers()), 3, "the list and two fields");
}

/// Attaching a value to empty extensions costs three allocations: their map, its table and the
/// value.
#[test]
fn layers_allocate_only_the_header_and_the_extension() {
    for (attaches, allocations) in [(true, 4), (false, 1)] {
        let service = tower::service_fn(|request: http::Request<()>| ready(Ok::<_, ()>(request)));
        let client = TraceClientLayer::new("out").layer(service);
        let server = TraceServerLayer::new("in").attach(attaches);
        let mut service = server.layer(client);
        let mut ask = || {
            let mut request = http::Request::new(());
            let parent = http::HeaderValue::from_bytes(PARENT).unwrap();
            request.headers_mut().insert("traceparent", parent);
            let mut answer = None;
            let measured = measure(|| answer = service.call(request).now_or_never());
            let sent = answer.unwrap().unwrap();
            assert!(TraceContext::extract(sent.headers()).is_some());
            measured.count_total
        };
        // The first call on a thread creates its thread-locals.
        ask();
        assert_allocations(ask(), allocations, &format!("attach({attaches})"));
    }
}

#[test]
fn formatting_a_context_does_not_allocate() {
    use std::fmt::Write as _;
    let context: TraceContext = std::str::from_utf8(PARENT).unwrap().parse().unwrap();
    let mut text = String::with_capacity(128);
    let measured = measure(|| {
        write!(
            text,
            "{context}/{}/{:?}",
            context.trace_id(),
            context.span_id()
        )
        .unwrap();
    });
    assert_eq!(measured.count_total, 0);
    assert!(text.as_bytes().starts_with(PARENT));
}
