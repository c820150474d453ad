//! The choices of a program, and the exceptions to the law.

use mainstay::Rng;

#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub(super) struct Setup {
    pub(super) way: Way,
    pub(super) key: Key,
    /// The argument of `.retry(..)`, if the code calls it.
    pub(super) retry: Option<u32>,
    /// The lines of the settings file, at the start and after a reload.
    pub(super) files: [Vec<&'static str>; 2],
    pub(super) workflow: Workflow,
    /// The number of writes that a workflow makes, one after the other.
    pub(super) writes_per_workflow: u32,
    pub(super) tiers: Tiers,
    pub(super) has_hedge: bool,
    pub(super) has_fallback: bool,
    pub(super) has_quota: bool,
    /// A function starts its write when it is called, as `spawn_blocking` does.
    pub(super) starts_at_once: bool,
    pub(super) wrappers: Wrappers,
    /// The client calls `error_for_status` inside its stack.
    pub(super) raises_statuses: bool,
    /// The providers reject a running duplicate with a 409 that has no headers.
    pub(super) has_bare_conflicts: bool,
    /// The providers' stores may evict keys, and their layers have `StoreDown::Run`.
    pub(super) has_evicting_store: bool,
}

/// The way in which a write enters the stack.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    /// A stack with many optional layers.
    HttpStack,
    /// A stack with only the default layers, which takes its own fast path.
    DefaultStack,
    /// A stack whose `fallback::service` is the second provider.
    SecondService,
    Middleware,
    SendWith,
    LayersFromHttp,
    LayerFromNew,
    Grpc,
    FunctionStack(Method),
    StackLayer(Method),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Method {
    Run,
    /// `run_if` accepts every error.
    RunIfFailed,
    /// `run_if` accepts only a refused connection.
    RunIfRefused,
    Once,
    OnceIf,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Key {
    None,
    /// The program sets the key, before any workflow begins.
    Own,
    /// `idempotency_keys` or `keyed_writes` generates the key.
    Generated,
    /// The key came in with a request. The providers do not check it.
    Callers,
}

/// The code around the writes that calls them again after a failure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Workflow {
    None,
    /// `run`, with a preset from the file.
    Preset,
    /// `once`, with `.retry(3)`.
    Once,
    /// `run`, with `.retry(3)`.
    Retries,
    /// `run_if`, with `.retry(3)`. Its predicate accepts only a call that has not run.
    RetriesIfNotRun,
    /// A plain loop, like a queue that delivers a message again. Without the program's own key, it
    /// resends only a call that has not run.
    Loop,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Tiers {
    NoBalancer,
    /// One provider, whose replicas a deployment replaces.
    One,
    Two,
    /// Two regions of one provider, with `shared_keys`.
    Shared,
    /// The second provider replaces the whole list, in its own tier.
    Replaced,
}

/// The traits whose types are inside a user's wrapper.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Wrappers {
    None,
    /// Only `classify` and `response_status`, as in the guide.
    GuidesClassifier,
    /// `Classify`, `Replay`, `ReadQuota`, and in single layers also `CallContext`.
    OfClient,
    Store,
    Prepare,
    Capture,
    All,
}

const ATTEMPTS: &str = "attempts = 4";
const RETRY_TIMEOUTS: &str = "retry_timeouts = true";
const NESTED_RETRY: &str = "nested = 'retry'";

const PRESETS: [&str; 6] = [
    "",
    "",
    "preset = 'interactive'",
    "preset = 'critical'",
    "preset = 'batch'",
    "preset = 'language_model'",
];

const RETRY_LINES: [&str; 10] = [
    "",
    "",
    "enabled = true",
    "enabled = false",
    "budget_ratio = '50%'",
    "base_delay = '10ms'",
    "max_waiting = 100",
    ATTEMPTS,
    RETRY_TIMEOUTS,
    NESTED_RETRY,
];

type Exception = (&'static str, fn(&Setup) -> bool);

/// Each has the user's words that allow a second run.
pub(super) const EXCEPTIONS: [Exception; 5] = [
    ("`.retry(3)` on a plain stack", |it| {
        it.retry == Some(3) && it.repeats_failures()
    }),
    ("`attempts` in the file of a plain stack", |it| {
        it.has_line(ATTEMPTS) && it.repeats_failures()
    }),
    ("`retry_timeouts = true` beside `run_if`", |it| {
        let has_attempts = it.retry == Some(3) || it.has_line(ATTEMPTS);
        it.method() == Some(Method::RunIfRefused) && has_attempts && it.has_line(RETRY_TIMEOUTS)
    }),
    ("`.hedge(..)` on a plain stack", |it| {
        it.has_hedge && it.runs_a_closure()
    }),
    ("`.retry(3)` on a workflow without its own key", |it| {
        it.workflow == Workflow::Retries && it.key != Key::Own
    }),
];

fn pick<T: Copy>(rng: &Rng, choices: &[T]) -> T {
    choices[usize::try_from(rng.bits() % choices.len() as u64).unwrap()]
}

fn draw_file(rng: &Rng) -> Vec<&'static str> {
    let mut lines = vec!["[till]", pick(rng, &PRESETS), "timeout = '200ms'"];
    if pick(rng, &[true, true, false]) {
        lines.extend(["[till.breaker]", "[till.retry]", pick(rng, &RETRY_LINES)]);
    }
    lines.extend(["[workflow]", pick(rng, &PRESETS), "[workflow.retry]"]);
    lines
}

fn draw_way(rng: &Rng) -> Way {
    use Method::{Once, OnceIf, Run, RunIfFailed, RunIfRefused};

    let method = pick(rng, &[Run, RunIfFailed, RunIfRefused, Once, OnceIf]);
    let ways = [
        Way::HttpStack,
        Way::HttpStack,
        Way::DefaultStack,
        Way::SecondService,
        Way::Middleware,
        Way::SendWith,
        Way::LayersFromHttp,
        Way::LayerFromNew,
        Way::Grpc,
        Way::FunctionStack(method),
        Way::StackLayer(method),
    ];
    pick(rng, &ways)
}

impl Setup {
    pub(super) fn draw(rng: &Rng) -> Self {
        let way = draw_way(rng);
        let keys: &[Key] = match way {
            Way::FunctionStack(_) | Way::StackLayer(_) => &[Key::None],
            Way::Grpc => &[Key::None, Key::Own, Key::Generated],
            _ => &[Key::None, Key::Own, Key::Own, Key::Generated, Key::Callers],
        };
        let tiers: &[Tiers] = match way {
            Way::Middleware | Way::SendWith => &[Tiers::NoBalancer],
            _ => &[
                Tiers::NoBalancer,
                Tiers::One,
                Tiers::Two,
                Tiers::Shared,
                Tiers::Replaced,
            ],
        };
        let workflows = [
            Workflow::None,
            Workflow::Preset,
            Workflow::Once,
            Workflow::Retries,
            Workflow::RetriesIfNotRun,
            Workflow::Loop,
        ];
        let wrappers = [
            Wrappers::None,
            Wrappers::GuidesClassifier,
            Wrappers::OfClient,
            Wrappers::Store,
            Wrappers::Prepare,
            Wrappers::Capture,
            Wrappers::All,
        ];
        let sometimes = || pick(rng, &[true, false, false]);
        Self {
            way,
            key: pick(rng, keys),
            retry: pick(rng, &[None, None, Some(1), Some(3)]),
            files: [draw_file(rng), draw_file(rng)],
            workflow: pick(rng, &workflows),
            writes_per_workflow: pick(rng, &[1, 3]),
            tiers: pick(rng, tiers),
            has_hedge: sometimes(),
            has_fallback: sometimes(),
            has_quota: sometimes(),
            starts_at_once: sometimes(),
            wrappers: pick(rng, &wrappers),
            raises_statuses: sometimes() && way != Way::Grpc,
            has_bare_conflicts: sometimes(),
            has_evicting_store: sometimes(),
        }
    }

    /// Returns the first exception that applies.
    pub(super) fn exception(&self) -> Option<&'static str> {
        let (words, _) = EXCEPTIONS.into_iter().find(|(_, applies)| applies(self))?;
        Some(words)
    }

    /// docs/retry.md: a client with `Nested::Retry` does not see the earlier attempts of its
    /// workflow.
    pub(super) fn may_hide_a_result(&self) -> bool {
        self.workflow == Workflow::Retries && self.has_line(NESTED_RETRY)
    }

    /// docs/degradation.md: with `run`, a call that did not run always gets the fallback.
    pub(super) fn may_get_fallback(&self) -> bool {
        self.has_fallback && self.runs_a_closure()
    }

    const fn method(&self) -> Option<Method> {
        match self.way {
            Way::FunctionStack(method) | Way::StackLayer(method) => Some(method),
            _ => None,
        }
    }

    fn runs_a_closure(&self) -> bool {
        self.repeats_failures() || self.method() == Some(Method::RunIfRefused)
    }

    const fn repeats_failures(&self) -> bool {
        matches!(self.method(), Some(Method::Run | Method::RunIfFailed))
    }

    fn has_line(&self, line: &str) -> bool {
        self.files.iter().any(|file| file.contains(&line))
    }
}
