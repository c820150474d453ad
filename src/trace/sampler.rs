//! Samplers: which traces are recorded.

use crate::value::Ratio;

use super::TraceContext;

/// Decides whether a trace that starts here is sampled.
///
/// It is called only for new traces. A trace that a peer started keeps the peer's decision. The
/// exception is a peer that sends B3 and leaves the decision to us: the sampler is then called with
/// the peer's context.
///
/// Closures `Fn(&TraceContext, Option<&TraceContext>) -> bool` implement it.
pub trait Sampler {
    /// Returns true to sample the trace that starts with `root`. `replaced` is the peer's context
    /// if a boundary discarded it.
    fn sample(&self, root: &TraceContext, replaced: Option<&TraceContext>) -> bool;
}

impl<F> Sampler for F
where
    F: Fn(&TraceContext, Option<&TraceContext>) -> bool,
{
    fn sample(&self, root: &TraceContext, replaced: Option<&TraceContext>) -> bool {
        self(root, replaced)
    }
}

/// Samples every trace. It is the default of both layers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Always;

impl Sampler for Always {
    fn sample(&self, _root: &TraceContext, _replaced: Option<&TraceContext>) -> bool {
        true
    }
}

/// Samples no trace. Services behind this one that use OpenTelemetry's defaults then record nothing
/// of the traces that start here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Never;

impl Sampler for Never {
    fn sample(&self, _root: &TraceContext, _replaced: Option<&TraceContext>) -> bool {
        false
    }
}

/// Keeps the peer's decision if a boundary discarded the peer's context. Another sampler decides
/// for all other new traces.
///
/// An untrusted peer can then have every request sampled. Use it to replace a peer's ids, not to
/// protect against the load of recording.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ParentBased<R> {
    root: R,
}

impl<R> ParentBased<R> {
    /// `root` decides if there is no decision of a peer.
    pub const fn new(root: R) -> Self {
        Self { root }
    }
}

impl<R: Sampler> Sampler for ParentBased<R> {
    fn sample(&self, root: &TraceContext, replaced: Option<&TraceContext>) -> bool {
        match replaced {
            Some(peer) => peer.flags().is_sampled(),
            None => self.root.sample(root, None),
        }
    }
}

/// Samples a share of the traces by trace id: the same traces that OpenTelemetry's
/// `TraceIdRatioBased` samples with this share.
///
/// Services that decide independently therefore record the same traces. A larger share samples all
/// traces of a smaller one. Both ends are exact: [`Ratio::ZERO`] samples no trace, [`Ratio::ONE`]
/// samples all.
///
/// It halves the 8 right-most bytes of the id as a number, and samples the trace if the result is
/// below the share of 2⁶³. The SDKs for Rust, Go and Ruby do the same. OpenTelemetry's
/// specification does not define the rule, and some SDKs for other languages use a different one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByRatio {
    bound: u64,
}

impl ByRatio {
    /// 2^63: the number of values that 8 bytes can have after halving.
    const VALUE_COUNT: u64 = 1 << 63;

    /// Samples this share of the traces, with a resolution of one millionth.
    pub fn new(ratio: Ratio) -> Self {
        Self {
            bound: ratio.of(Self::VALUE_COUNT),
        }
    }
}

impl Sampler for ByRatio {
    fn sample(&self, root: &TraceContext, _replaced: Option<&TraceContext>) -> bool {
        let right = u128::from_be_bytes(root.trace_id().to_bytes()) & u128::from(u64::MAX);
        right >> 1 < u128::from(self.bound)
    }
}

/// Samples a share of the traces by OpenTelemetry's consistent probability sampling, which its
/// collector and newer samplers use.
///
/// It reads the right-most 7 bytes of the id, which are random in W3C Trace Context level 2, and
/// samples the trace if they are at or above the threshold. It has the same properties as
/// [`ByRatio`], but samples other traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByThreshold {
    threshold: u64,
}

impl ByThreshold {
    /// 2^56: the number of values of 7 bytes.
    const VALUE_COUNT: u64 = 1 << 56;
    const LAST_7_BYTES_MASK: u128 = 0xff_ffff_ffff_ffff;

    /// Samples this share of the traces, with a resolution of one millionth.
    pub fn new(ratio: Ratio) -> Self {
        Self {
            threshold: Self::VALUE_COUNT.saturating_sub(ratio.of(Self::VALUE_COUNT)),
        }
    }
}

impl Sampler for ByThreshold {
    fn sample(&self, root: &TraceContext, _replaced: Option<&TraceContext>) -> bool {
        let random = u128::from_be_bytes(root.trace_id().to_bytes()) & Self::LAST_7_BYTES_MASK;
        random >= u128::from(self.threshold)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::{SpanId, TraceFlags, TraceId};
    use crate::value::Rng;

    fn context(random: u64, sampled: bool) -> TraceContext {
        let id = (0xabcd_u128 << 112) | (0xff << 56) | u128::from(random);
        TraceContext::new(
            TraceId::from_bytes(id.to_be_bytes()).unwrap(),
            SpanId::from_bytes([1; 8]).unwrap(),
            TraceFlags::default().sampled(sampled),
        )
    }

    fn samples(ratio: Ratio, random: u64) -> bool {
        ByThreshold::new(ratio).sample(&context(random, false), None)
    }

    const LAST: u64 = (1 << 56) - 1;
    const HALF: u64 = 1 << 55;

    #[test]
    fn ratios_of_zero_and_one_are_exact() {
        for random in [0, 1, HALF - 1, HALF, LAST - 1, LAST] {
            assert!(!samples(Ratio::ZERO, random), "{random:x}");
            assert!(samples(Ratio::ONE, random), "{random:x}");
        }
    }

    #[test]
    fn threshold_of_one_half_is_exact() {
        let half = Ratio::new(0.5).unwrap();
        assert!(!samples(half, 0));
        assert!(!samples(half, HALF - 1));
        assert!(samples(half, HALF));
        assert!(samples(half, LAST));
    }

    #[test]
    fn threshold_resolution_is_one_millionth() {
        let smallest = Ratio::new(0.000_001).unwrap();
        assert!(samples(smallest, LAST));
        assert!(!samples(smallest, LAST - (1 << 56) / 1_000_000));
        let largest = Ratio::new(0.999_999).unwrap();
        assert!(!samples(largest, 0));
        assert!(samples(largest, (1 << 56) / 1_000_000 + 1));
    }

    /// Checks that the samplers take about a tenth and a third, and that the third includes the
    /// tenth.
    fn assert_sampled_shares(rng: &Rng, tenth: impl Sampler, third: impl Sampler) {
        let (mut tenths, mut thirds) = (0, 0);
        for _ in 0..10_000 {
            let root = TraceContext::root(rng);
            let (smaller, larger) = (tenth.sample(&root, None), third.sample(&root, None));
            assert!(larger || !smaller, "{root:?}");
            tenths += u32::from(smaller);
            thirds += u32::from(larger);
        }
        assert!((800..1200).contains(&tenths), "{tenths}");
        assert!((2700..3300).contains(&thirds), "{thirds}");
    }

    #[test]
    fn larger_ratio_samples_all_traces_of_a_smaller_one() {
        let seed = std::env::var("MAINSTAY_SEED").map_or(7, |seed| seed.parse().unwrap());
        println!("MAINSTAY_SEED={seed}");
        let rng = Rng::seeded(seed);
        let [tenth, third] = [0.1, 0.3].map(|share| Ratio::new(share).unwrap());
        assert_sampled_shares(&rng, ByRatio::new(tenth), ByRatio::new(third));
        assert_sampled_shares(&rng, ByThreshold::new(tenth), ByThreshold::new(third));
    }

    /// The expected values are the decisions of `TraceIdRatioBased` in `opentelemetry_sdk` 0.33.
    #[test]
    fn ratio_sampler_decides_like_opentelemetry() {
        let sampled = |share, low: u64| {
            let id = (0xabcd_u128 << 112) | u128::from(low);
            let root = TraceContext::new(
                TraceId::from_bytes(id.to_be_bytes()).unwrap(),
                SpanId::from_bytes([1; 8]).unwrap(),
                TraceFlags::default(),
            );
            ByRatio::new(Ratio::new(share).unwrap()).sample(&root, None)
        };
        for low in [0, 1, u64::MAX / 2, u64::MAX - 1, u64::MAX] {
            assert!(!sampled(0.0, low), "{low:x}");
            assert!(sampled(1.0, low), "{low:x}");
        }
        let half = 1 << 63;
        for (low, is_sampled) in [
            (0, true),
            (half - 1, true),
            (half, false),
            (u64::MAX, false),
        ] {
            assert_eq!(sampled(0.5, low), is_sampled, "{low:x}");
        }
        assert!(sampled(0.000_001, 0) && !sampled(0.000_001, u64::MAX / 1_000_000 + 2));
        assert!(sampled(0.999_999, half) && !sampled(0.999_999, u64::MAX));
    }

    #[test]
    fn parent_based_uses_the_peer_then_the_root_sampler() {
        let root = context(0, false);
        let based = ParentBased::new(Always);
        assert!(based.sample(&root, None));
        assert!(based.sample(&root, Some(&context(0, true))));
        assert!(!based.sample(&root, Some(&context(0, false))));
        assert!(!ParentBased::new(Never).sample(&root, None));
    }

    #[test]
    fn closure_is_a_sampler() {
        let only_new = |_: &TraceContext, replaced: Option<&TraceContext>| replaced.is_none();
        assert!(only_new.sample(&context(0, false), None));
        assert!(!only_new.sample(&context(0, false), Some(&context(0, true))));
    }
}
