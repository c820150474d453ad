//! Decides which trace context an incoming request gets.
//!
//! # Invariants
//! - I1: a peer's context is continued, unless a boundary discards it. A new trace starts only
//!   then, or if there is no valid context.
//! - I2: only the tracestate of a discarded context is kept, and only with `RestartKeepState`.
//! - I3: the sampler decides only for new traces, and for a peer's context that leaves the decision
//!   to us.
//! - I4: the default sampler sets the sampled flag. This crate records nothing. A cleared flag
//!   would stop the recording in the services behind us that use OpenTelemetry's defaults.

use crate::value::Rng;

use super::{Boundary, Origin, Sampler, TraceContext};
use crate::context::{Extracted, ParentFound};

/// The context of an incoming request.
pub(super) struct Received {
    pub(super) context: TraceContext,
    pub(super) origin: Origin,
    /// True if the fields of the request already contain this context, in canonical form.
    pub(super) is_in_request: bool,
}

/// Returns the context of an incoming request.
pub(super) fn receive<M: Sampler>(
    extracted: Extracted,
    boundary: Boundary,
    sampler: &M,
    rng: &Rng,
) -> Received {
    let new = |context, origin| Received {
        context,
        origin,
        is_in_request: false,
    };
    let origin = origin(&extracted);
    let Some(mut peer) = extracted.context else {
        let new_trace = match extracted.sampled {
            Some(is_recorded) if boundary == Boundary::Continue => {
                with_decision(TraceContext::root(rng), is_recorded)
            }
            _ => root(sampler, None, rng),
        };
        return new(new_trace, origin.unwrap_or(Origin::Minted));
    };
    if extracted.sampled.is_none() {
        peer = decide_sampling(peer, sampler, None);
    }
    let restarted = match boundary {
        Boundary::Continue => {
            return Received {
                context: peer,
                origin: Origin::Continued,
                is_in_request: extracted.is_canonical,
            };
        }
        Boundary::Restart => root(sampler, Some(&peer), rng),
        Boundary::RestartKeepState => {
            root(sampler, Some(&peer), rng).with_state(peer.state().clone())
        }
    };
    new(restarted, Origin::Restarted)
}

/// Returns the B3 context in place of a missing or invalid `traceparent`. If B3 has no ids either,
/// an invalid `traceparent` remains the reason for the new trace.
pub(super) fn fall_back(traceparent: ParentFound, mut b3: Extracted) -> Extracted {
    if b3.parent == ParentFound::Missing {
        b3.parent = traceparent;
    }
    b3
}

/// Returns the origin of a received context; `None` if the peer sent none.
pub(super) const fn origin(extracted: &Extracted) -> Option<Origin> {
    match extracted.parent {
        ParentFound::Missing => None,
        ParentFound::Valid => Some(Origin::Continued),
        ParentFound::Malformed | ParentFound::Several => Some(Origin::Malformed),
    }
}

/// Starts a trace, with the sampler's decision.
pub(super) fn root<M: Sampler>(
    sampler: &M,
    replaced: Option<&TraceContext>,
    rng: &Rng,
) -> TraceContext {
    decide_sampling(TraceContext::root(rng), sampler, replaced)
}

fn decide_sampling<M: Sampler>(
    context: TraceContext,
    sampler: &M,
    replaced: Option<&TraceContext>,
) -> TraceContext {
    let is_recorded = sampler.sample(&context, replaced);
    with_decision(context, is_recorded)
}

fn with_decision(context: TraceContext, is_recorded: bool) -> TraceContext {
    let flags = context.flags().sampled(is_recorded);
    context.with_flags(flags)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::{Carrier, Field, TRACEPARENT, TRACESTATE};
    use crate::telemetry::Labels;
    use crate::trace::Always;
    use crate::trace::normalize::normalize;
    use crate::trace::origin::OriginCounters;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    /// A message that counts how often a field was set.
    #[derive(Default)]
    struct CountingCarrier {
        fields: Vec<(Field, Vec<u8>)>,
        sets: usize,
    }

    impl CountingCarrier {
        fn with(mut self, field: Field, value: &str) -> Self {
            self.fields.push((field, value.into()));
            self
        }
    }

    impl Carrier for CountingCarrier {
        fn get_all(&self, field: Field) -> impl Iterator<Item = &[u8]> {
            let named = self.fields.iter().filter(move |(name, _)| *name == field);
            named.map(|(_, value)| value.as_slice())
        }

        fn set(&mut self, field: Field, value: &[u8]) {
            self.remove(field);
            self.fields.push((field, value.to_vec()));
            self.sets += 1;
        }

        fn remove(&mut self, field: Field) {
            self.fields.retain(|(name, _)| *name != field);
        }
    }

    /// Normalizes a message and returns how often a field was set. Checks that the result is
    /// canonical.
    fn count_normalize_writes(mut message: CountingCarrier) -> usize {
        let context = TraceContext::extract(&message);
        let labels = Labels::new("trace_normalize", "n".into());
        normalize(&mut message, 512, &OriginCounters::new(&labels, &[]));
        let after = TraceContext::read(&message, 512);
        assert!(after.is_canonical && after.context == context);
        let parent = context.unwrap().parent().to_bytes();
        assert!(message.get_all(TRACEPARENT).eq([&parent[..]]));
        message.sets
    }

    #[test]
    fn only_non_canonical_fields_are_rewritten() {
        let valid = || CountingCarrier::default().with(TRACEPARENT, PARENT);
        assert_eq!(count_normalize_writes(valid()), 0);
        assert_eq!(
            count_normalize_writes(valid().with(TRACESTATE, "a=1,b=2")),
            0
        );

        for flags in ["00", "01", "02", "03"] {
            let parent = PARENT.replace("-01", &format!("-{flags}"));
            assert_eq!(
                count_normalize_writes(CountingCarrier::default().with(TRACEPARENT, &parent)),
                0
            );
        }
        for parent in [
            format!("{PARENT} "),
            format!("\t{PARENT}"),
            PARENT.replacen("00", "cc", 1),
            PARENT.replacen("00", "cc", 1) + "-more",
            PARENT.replace("-01", "-05"),
            PARENT.replace("-01", "-11"),
            PARENT.replace("-01", "-f1"),
        ] {
            let odd = CountingCarrier::default().with(TRACEPARENT, &parent);
            assert_eq!(count_normalize_writes(odd), 1, "{parent}");
        }
        assert_eq!(count_normalize_writes(valid().with(TRACESTATE, "")), 1);
        assert_eq!(count_normalize_writes(valid().with(TRACESTATE, "A=1")), 1);
        assert_eq!(
            count_normalize_writes(valid().with(TRACESTATE, "a=1, b=2")),
            2
        );
        assert_eq!(
            count_normalize_writes(valid().with(TRACESTATE, "a=1").with(TRACESTATE, "b=2")),
            2
        );
    }

    fn extracted(parent: &str) -> Extracted {
        let message = CountingCarrier::default()
            .with(TRACEPARENT, parent)
            .with(TRACESTATE, "a=1");
        TraceContext::read(&message, 512)
    }

    fn panicking_sampler(_: &TraceContext, _: Option<&TraceContext>) -> bool {
        panic!("the sampler must not be called")
    }

    #[test]
    fn i1_i3_peer_context_continues_without_the_sampler() {
        let received = receive(
            extracted(PARENT),
            Boundary::Continue,
            &panicking_sampler,
            &Rng::thread(),
        );
        assert_eq!(received.origin, Origin::Continued);
        assert!(received.is_in_request);
        assert_eq!(received.context.to_string(), PARENT);
        assert_eq!(received.context.state().as_str(), "a=1");
    }

    #[test]
    fn i2_restarted_trace_keeps_at_most_the_tracestate() {
        for (boundary, state) in [(Boundary::Restart, ""), (Boundary::RestartKeepState, "a=1")] {
            let peer: TraceContext = PARENT.parse().unwrap();
            let discarded = |root: &TraceContext, replaced: Option<&TraceContext>| {
                assert_ne!(root.trace_id(), peer.trace_id());
                assert_eq!(replaced.map(TraceContext::span_id), Some(peer.span_id()));
                false
            };
            let received = receive(extracted(PARENT), boundary, &discarded, &Rng::thread());
            assert_eq!(received.origin, Origin::Restarted);
            assert!(!received.is_in_request);
            let context = received.context;
            assert_ne!(context.span_id(), peer.span_id());
            assert_eq!(context.flags().bits(), 0b00);
            assert_eq!(context.state().as_str(), state);

            let unknown = |_: &TraceContext, replaced: Option<&TraceContext>| replaced.is_none();
            let received = receive(extracted("x"), boundary, &unknown, &Rng::thread());
            assert_eq!(received.origin, Origin::Malformed);
            assert!(!received.is_in_request);
            let context = received.context;
            assert!(context.flags().is_sampled() && context.state().is_empty());
        }
    }

    #[test]
    fn i4_trace_without_a_decision_is_sampled() {
        for boundary in [Boundary::Restart, Boundary::Continue] {
            let received = receive(extracted("x"), boundary, &Always, &Rng::thread());
            assert!(received.context.flags().is_sampled(), "{boundary:?}");
        }
        let unsampled = extracted(&PARENT.replace("-01", "-00"));
        let received = receive(unsampled, Boundary::Continue, &Always, &Rng::thread());
        assert!(!received.context.flags().is_sampled(), "the peer decided");
    }
}
