//! The description of an app, for both frameworks.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use mainstay::Rng;
use mainstay::idempotency::{MemoryStore, MemoryStoreConfig};

/// One part of an app. A framework uses its nearest equivalent of a part that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Nest,
    NestService,
    Fallback,
    SlowMiddleware,
    /// A stack whose limits are not reached.
    Stack,
    Cors,
    Compression,
    ConcurrencyLimit,
    Buffer,
    /// Causes an effect, and then calls the inner parts.
    Effect(Place),
    /// A middleware that sends the request a second time after a failure.
    Twice,
    Limit(Limit),
    Keys(Keys),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Middleware,
    Interceptor,
    Handler,
    FallbackHandler,
}

/// The limit that rejects. It admits one request a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) form: Form,
    pub(crate) is_declared: bool,
}

/// The layers between the limit and the layer that makes its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Alone,
    InStack,
    BelowBuffer,
    BelowTimeout,
    BelowLoadShed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    Alone,
    InStack,
    /// The limit that rejects is in the same stack, where it stands outside of the idempotency
    /// layer.
    InStackWithLimit,
    /// The limit stands directly below the idempotency layer, so its rejection is still an error.
    AboveLimit,
    /// The same, with a layer between the two that causes an effect.
    AboveEffectAndLimit,
}

const WITHOUT_EFFECT: [Step; 9] = [
    Step::Nest,
    Step::NestService,
    Step::Fallback,
    Step::SlowMiddleware,
    Step::Stack,
    Step::Cors,
    Step::Compression,
    Step::ConcurrencyLimit,
    Step::Buffer,
];

const EFFECTS: [Step; 4] = [
    Step::Effect(Place::Middleware),
    Step::Effect(Place::Interceptor),
    Step::Effect(Place::Handler),
    Step::Effect(Place::FallbackHandler),
];

#[derive(Debug)]
pub(crate) struct Plan {
    #[expect(dead_code, reason = "a failure prints it, for MAINSTAY_SEED")]
    seed: u64,
    /// From the handler outwards.
    pub(crate) steps: Vec<Step>,
}

fn pick<T: Copy>(rng: &Rng, all: &[T]) -> T {
    all[usize::from(rng.bits().to_le_bytes()[0]) % all.len()]
}

/// Returns up to four steps. About a quarter of them are from `rare`.
fn some_steps(rng: &Rng, rare: &[Step]) -> Vec<Step> {
    let lists = [&WITHOUT_EFFECT[..], &WITHOUT_EFFECT, &WITHOUT_EFFECT, rare];
    let one = |_| pick(rng, pick(rng, &lists));
    (0..pick(rng, &[0, 1, 2, 4])).map(one).collect()
}

impl Plan {
    pub(crate) fn draw(seed: u64, rng: &Rng) -> Self {
        let mut steps = some_steps(rng, &EFFECTS);
        let keys = if pick(rng, &[true, false, false, false]) {
            let with_limit = [
                Keys::InStackWithLimit,
                Keys::AboveLimit,
                Keys::AboveEffectAndLimit,
            ];
            pick(rng, &with_limit)
        } else {
            let mut before_limit = some_steps(rng, &[&EFFECTS[..], &[Step::Twice]].concat());
            // Inside of `Twice`, the app itself would run an effect twice.
            before_limit.sort_by_key(|step| *step != Step::Twice);
            let may_declare = before_limit
                .iter()
                .all(|step| WITHOUT_EFFECT.contains(step));
            let forms = [
                Form::Alone,
                Form::InStack,
                Form::BelowBuffer,
                Form::BelowTimeout,
                Form::BelowLoadShed,
            ];
            steps.push(Step::Limit(Limit {
                form: pick(rng, &forms),
                is_declared: may_declare && pick(rng, &[true, true, false]),
            }));
            steps.extend(before_limit);
            pick(rng, &[Keys::Alone, Keys::InStack])
        };
        steps.push(Step::Keys(keys));
        steps.extend(some_steps(rng, &WITHOUT_EFFECT));
        Self { seed, steps }
    }

    /// Returns true if the manual promises that the rejected request can be sent again.
    pub(crate) fn frees_key(&self) -> bool {
        self.steps.iter().any(|step| match step {
            Step::Limit(limit) => limit.is_declared,
            Step::Keys(keys) => matches!(keys, Keys::InStackWithLimit | Keys::AboveLimit),
            _ => false,
        })
    }
}

/// Counts the runs of each effect.
#[derive(Clone, Debug, Default)]
pub(crate) struct Effects(Arc<Mutex<BTreeMap<String, u32>>>);

impl Effects {
    /// Returns a closure that causes the effect with this name.
    pub(crate) fn named(&self, name: &str) -> impl Fn() + Clone + Send + Sync + use<> {
        let (counts, name) = (Arc::clone(&self.0), name.to_owned());
        move || *counts.lock().unwrap().entry(name.clone()).or_default() += 1
    }

    pub(crate) fn reset(&self) {
        self.0.lock().unwrap().clear();
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, u32> {
        self.0.lock().unwrap().clone()
    }
}

pub(crate) fn store() -> MemoryStore {
    MemoryStore::new(MemoryStoreConfig::default()).unwrap()
}
