//! The kinds of layers under test.

use mainstay::stack::PartConfig;

use crate::rng::SplitMix;
use crate::settings::{self, Mode};
use crate::streams::Stream;

/// One kind of layer, such as the breaker.
pub(crate) struct LayerKind {
    /// The name in settings files.
    pub(crate) name: &'static str,
    /// Returns random settings, which may be invalid.
    generate: fn(&mut SplitMix, Mode) -> PartConfig,
    pub(crate) has_dry_run: bool,
    /// The counter that shows that the layer has acted, if it has one.
    pub(crate) effect: Option<&'static str>,
}

impl LayerKind {
    /// Returns the valid settings of this seed.
    pub(crate) fn settings(&self, seed: u64, mode: Mode) -> PartConfig {
        let mut rng = Stream::Settings.of(seed);
        loop {
            let config = (self.generate)(&mut rng, mode);
            if config.validate().is_ok() {
                return config;
            }
        }
    }

    /// Returns the next valid settings of `rng`, in any mode.
    pub(crate) fn any_settings(&self, rng: &mut SplitMix) -> PartConfig {
        let mode = match rng.pick([Mode::On, Mode::On, Mode::Off, Mode::DryRun]) {
            Mode::DryRun if !self.has_dry_run => Mode::On,
            mode => mode,
        };
        self.settings(rng.bits(), mode)
    }
}

const REJECTIONS: Option<&str> = Some("mainstay_rejections_total");

pub(crate) static KINDS: [LayerKind; 15] = [
    LayerKind {
        name: "timeout",
        generate: settings::timeout,
        has_dry_run: false,
        effect: REJECTIONS,
    },
    LayerKind {
        name: "retry",
        generate: settings::retry,
        has_dry_run: false,
        effect: Some("mainstay_retry_attempts_total"),
    },
    LayerKind {
        name: "breaker",
        generate: settings::breaker,
        has_dry_run: true,
        effect: Some("mainstay_breaker_transitions_total"),
    },
    LayerKind {
        name: "bulkhead",
        generate: settings::bulkhead,
        has_dry_run: true,
        effect: REJECTIONS,
    },
    LayerKind {
        name: "rate",
        generate: settings::rate,
        has_dry_run: true,
        effect: REJECTIONS,
    },
    LayerKind {
        name: "quota",
        generate: settings::quota,
        has_dry_run: false,
        effect: REJECTIONS,
    },
    LayerKind {
        name: "throttle",
        generate: settings::throttle,
        has_dry_run: false,
        effect: REJECTIONS,
    },
    LayerKind {
        name: "hedge",
        generate: settings::hedge,
        has_dry_run: false,
        effect: Some("mainstay_hedges_total"),
    },
    LayerKind {
        name: "chaos",
        generate: settings::chaos,
        has_dry_run: false,
        effect: Some("mainstay_chaos_faults_total"),
    },
    LayerKind {
        name: "deadline",
        generate: settings::deadline,
        has_dry_run: false,
        effect: None,
    },
    LayerKind {
        name: "cache",
        generate: settings::cache,
        has_dry_run: false,
        effect: Some("mainstay_cache_fetches_total"),
    },
    LayerKind {
        name: "fallback",
        generate: settings::fallback,
        has_dry_run: false,
        effect: Some("mainstay_fallbacks_total"),
    },
    LayerKind {
        name: "switch",
        generate: settings::switch,
        has_dry_run: false,
        effect: REJECTIONS,
    },
    LayerKind {
        name: "balance",
        generate: settings::balance,
        has_dry_run: false,
        effect: Some("mainstay_endpoint_ejections_total"),
    },
    LayerKind {
        name: "idempotency",
        generate: settings::idempotency,
        has_dry_run: false,
        effect: Some("mainstay_idempotency_replays_total"),
    },
];
