//! A circuit breaker: rejects calls while the inner service fails, so that callers do not wait and
//! the service can recover.
//!
//! Use it around every dependency that can fail as a whole. Create one layer value per dependency,
//! so that each has its own circuit.
//!
//! Do **not** put one circuit in front of independent tenants, shards or hosts. If one of them
//! fails, calls to all others are rejected too. Do not use it to limit load either; use a bulkhead
//! for that.
//!
//! ```
//! use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
//!
//! # let client = tower::service_fn(|(): ()| async { Ok::<_, tower::BoxError>(()) });
//! let breaker = BreakerLayer::new("payments", BreakerConfig::default())?;
//! let service = tower::ServiceBuilder::new().layer(breaker.clone()).service(client);
//! assert_eq!(breaker.handle().state(), State::Closed);
//! # Ok::<(), mainstay::ConfigError>(())
//! ```
//!
//! A complete example, with a circuit that opens and closes again:
//!
//! ```
//! use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
//! use mainstay::{Executed, Kind, Ratio, StackError};
//! use std::time::Duration;
//! use tower::{BoxError, Service, ServiceBuilder, ServiceExt};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), BoxError> {
//! let config = BreakerConfig::default()
//!     .min_calls(4)
//!     .open_base(Duration::from_secs(5))
//!     .jitter(Ratio::ZERO);
//! let layer = BreakerLayer::new("payments", config)?;
//! let circuit = layer.handle();
//! let mut service = ServiceBuilder::new()
//!     .layer(layer)
//!     .service_fn(|works: bool| async move {
//!         if works { Ok::<_, BoxError>("paid") } else { Err("down".into()) }
//!     });
//!
//! for _ in 0..4 {
//!     assert!(service.ready().await?.call(false).await.is_err());
//! }
//! let error = service.ready().await?.call(true).await.unwrap_err();
//! let rejection = error.rejection().expect("the circuit is open");
//! assert_eq!(rejection.kind(), Kind::CircuitOpen);
//! assert_eq!(rejection.executed(), Executed::No); // a retry is safe
//! assert_eq!(rejection.retry_after(), Some(Duration::from_secs(5)));
//!
//! tokio::time::sleep(Duration::from_secs(5)).await;
//! assert_eq!(service.ready().await?.call(true).await?, "paid"); // a probe
//! assert_eq!(circuit.state(), State::Closed);
//! # Ok(())
//! # }
//! ```
//!
//! # The textbook breaker
//! The default breaker opens only for an [outage](#outages), and has several rules that save
//! answers. [`BreakerConfig::textbook`] has none of them. It does only this:
//!
//! 1. **Closed.** After each failure, the circuit opens if the failures reach
//!    `consecutive_failures`. It also opens if the `window` has `min_calls` results, and the
//!    failures reach `failure_ratio`. Only calls that have ended count.
//! 2. **Open.** All calls are rejected for exactly `open_base`.
//! 3. **Half-open.** The next `probes` calls pass, and all others are rejected. The circuit opens
//!    again with the first probe that fails. If all succeed, it closes and counts from zero.
//!
//! A result counts only if the state has not changed since its call began. A probe that has run for
//! `probe_lease` has failed at that instant, so a lost probe cannot keep the circuit half-open. A
//! [cancelled](#cancelled-calls) call does not count, and a cancelled probe releases its slot.
//! Timeouts are failures, as with every rule.
//!
//! It is a combination of settings: [`Rule::Textbook`] changes the following defaults. Each setting
//! that you set still applies. In a file, it is one line:
//!
//! ```toml
//! breaker = { rule = "textbook", consecutive_failures = 5, open_base = "30s", probes = 3 }
//! ```
//!
//! | Setting | Default with `Rule::Textbook` |
//! |---|---|
//! | `failure_ratio` | 50 %; off if `consecutive_failures` is set |
//! | `min_calls` | 20, or the size of a smaller window by count |
//! | `probe_successes` | `probes` |
//! | `jitter`, `overdue_factor` | 0 |
//! | `pushback` | [`Ignore`](OnPushback::Ignore) |
//! | `forget_failures` | `false` |
//!
//! # States
//! ```text
//!              a ratio at the minimum calls, or consecutive failures
//!        +--------+ ------------------------------------------------> +------+
//!   +--> | closed |                                                   | open | <-- open_for
//!   |    +--------+            n - k + 1 probes failed                +------+
//!   |      ^                                                           ^   |
//! reset    | k of n probes     +---------------------------------------+   | the open duration
//!   |      | succeeded         |                                           | has ended, and a call
//!   |      |               +-----------+                                   | arrives: first probe
//!   |      +---------------| half-open | <---------------------------------+
//!   |                      +-----------+
//!   |    +-------------+                 +----------+
//!   +--- | forced open | <-- force_open  | disabled | <-- disable
//!   |    +-------------+                 +----------+
//!   +--------------------------------------+
//! ```
//! The methods of the handle work in every state.
//!
//! **Closed.** Results are recorded in the window. After each failed or slow call, the ratios of
//! the window are compared with their limits. So a success never opens the circuit.
//!
//! - Results that the classifier returns as [`Outcome::Ignored`](crate::Outcome::Ignored) are not
//!   counted, such as a rejection by an inner layer.
//! - An [uncounted](crate::Failure::with_counted) failure, such as an exhausted quota, counts as a
//!   success if there was a response.
//! - With [`Rule::Ratio`], a call in flight counts as a success if it has already run longer than
//!   the failures took. So a few quick failures in a burst of slow calls do not open the circuit.
//!
//! **Open.** Calls are rejected for the *open duration*. It starts at `open_base`, and doubles
//! after each half-open state that fails, up to `open_max`. The jitter shortens it by a random
//! part.
//!
//! - The default is 250 ms each time. A probe costs the service little. A recovery that is noticed
//!   late costs every caller, and in a chain of services once per breaker.
//! - If the failure that opens the circuit asks callers to retry later, the circuit stays open for
//!   at least that time, within a limit. See [`OnPushback`].
//!
//! **Half-open.** The circuit admits `probes` calls as *probes*, and closes when `probe_successes`
//! of them have succeeded. Each probe has a *lease*, the time within which it must succeed.
//!
//! - A probe that is dropped or has an ignored outcome releases its slot for another call.
//! - A probe that hangs blocks its slot for one more open duration, or for a hundredth of the
//!   oldest probe's age if that is longer. It counts as failed when its lease ends.
//! - A probe that succeeds within its lease counts, even if quicker probes have failed meanwhile.
//!
//! So neither hung nor dropped probes can keep the circuit half-open without admitting calls. With
//! [`Rule::Textbook`], a probe keeps its slot for its whole lease, and a late success is ignored.
//!
//! **Closed again.** With a [`ramp`](BreakerConfig::ramp), the share of admitted calls grows
//! gradually, so that the recovered service does not get the full load at once.
//!
//! # Outages
//! With [`Rule::Outage`], the default, the circuit opens only if the service is down. The window
//! must have `min_calls` results and reach the `failure_ratio`. In addition, the breaker looks at
//! the *run*: the failures since the last success. The run must meet four conditions.
//!
//! 1. **Bad luck does not explain it.** The run must be about twenty times as long as the usual
//!    number of failures between two successes. While few successes are known, it must be longer. A
//!    run of 500 is always enough. If the service has never failed before, any run is enough.
//! 2. **Few calls in flight may still succeed.** A call that has already run longer than the
//!    failures took may be a slow success. The run needs 50 failures for each such call. This
//!    condition ends when the run has lasted one `probe_lease`, or when its latest failure is a
//!    timeout.
//! 3. **It has lasted long enough.** An open circuit notices a recovery only after a delay, and
//!    rejects good calls meanwhile. The breaker estimates that delay as the usual duration of a
//!    success, or as four times the duration of a failure if that is shorter. The run must have
//!    lasted ten times the delay.
//! 4. **It is the newest evidence.** Its latest call must have begun after the latest call that
//!    succeeded. So the timeouts of old calls do not open the circuit after a recovery.
//!
//! A circuit that has opened in this way closes at the first sign of life. The following rules do
//! not apply if `probe_successes` is above 1, or if a `slow_ratio` is set.
//!
//! - The circuit closes when any call succeeds that began during the run or later. That call need
//!   not be a probe.
//! - The circuit also closes when three probes have each run for four times the duration of a
//!   failure, because they will probably succeed. Probes that have run for four times the usual
//!   duration of a success seem to hang, and do not close it.
//! - After a pause in the calls, the last failure is old evidence, and a burst may come. So the
//!   circuit then admits every call as a probe. It does so until a probe fails, and for no longer
//!   than the pause has lasted. The pause counts from the time at which a probe was due, and must
//!   be longer than each of these times:
//!   - the open duration, because calls in steady traffic have shorter gaps;
//!   - a hundredth of the outage so far, so that a long outage is spared most bursts;
//!   - 10 s, if the failed calls came one at a time, because such a client rarely sends a burst.
//! - If a failure asks callers to retry later, the circuit stays open for that time, but for no
//!   more than a hundredth of the outage so far. It always allows 1 s, and never more than 10 s.
//!   With an `open_max`, only that setting limits the time. The retry layer waits for the whole
//!   time in any case.
//!
//! # Old failures
//! The default breaker forgets its failures after about a minute. **A breaker whose rule you have
//! chosen does not**, unless you set [`forget_failures`](BreakerConfig::forget_failures).
//!
//! You have chosen the rule if one of these settings differs from its default: `rule`, `window`,
//! `min_calls`, `failure_ratio`, `slow_ratio`, `consecutive_failures`, `open_base`, `open_max`,
//! `pushback`, `probes`, `probe_successes` or `ramp`. Only the values matter, so a file that spells
//! out the defaults still forgets.
//!
//! In a breaker that forgets, failed and slow calls expire together, when both of these times have
//! passed:
//!
//! - 55 s since the latest of them began,
//! - the open duration and 25 s more since it ended. If `open_max` is set, it replaces the open
//!   duration here.
//!
//! The expiry has these effects:
//!
//! - An open or half-open circuit closes at the next call, without a probe, whatever has opened it.
//!   If a probe has been running for 10 s or more, the service may still hang, so the circuit waits
//!   for the end of that probe. A ramp counts from the expiry, not from the call.
//! - A closed circuit sets its count of consecutive failures to zero, and empties a window by
//!   count. A window by time keeps its calls for its own length.
//!
//! So calls that are more than 55 s apart never open such a circuit, unless `open_base` or
//! `open_max` is about as long as the gap between them. A circuit that is forced open, or open
//! without an end, never closes by itself.
//!
//! # Late results
//! Every transition begins a new *epoch*, and every call belongs to the epoch in which it was
//! admitted. A result from an earlier epoch is ignored and counted as stale. The exceptions are the
//! success of a probe within its lease, and a success that ends an [outage](#outages). So a call
//! from before the outage can neither close the circuit nor open it again.
//!
//! # Services that hang
//! A hung service returns no results, and its callers often leave before a timeout ends. The
//! breaker therefore counts a cancelled call as a failure if it is *overdue*.
//!
//! - A call is overdue if it took at least [`overdue_factor`](BreakerConfig::overdue_factor) times
//!   the mean duration of recent successful calls, and at least 100 ms.
//! - A call that is dropped after 8 s or more is taken for a long poll, and does not count. If your
//!   callers wait that long, give them a deadline, or set [`Cancelled::FailureAfter`]. If you have
//!   shorter polls, set `overdue_factor(0)`.
//! - A call that an outer timeout layer of this crate ends, such as that of `Stack::server`, is not
//!   taken for a long poll. Keep that timeout above the duration of your polls.
//! - Overdue calls that are cancelled within 2 ms count as one failure, because one user may have
//!   left a page of many calls. Once three failures have followed each other without a success,
//!   every overdue call counts.
//!
//! With a [`slow_ratio`](BreakerConfig::slow_ratio), a call also counts as slow while it is still in
//! flight, once it is older than [`slow_duration`](BreakerConfig::slow_duration).
//!
//! # Cancelled calls
//! [`Cancelled`] determines how a dropped call is counted. By default it is not counted unless it
//! is overdue, because a caller may be impatient with a healthy service.
//!
//! - The same applies if an inner layer ended the call because the caller's
//!   [`Deadline`](crate::Deadline) passed.
//! - A timeout *below* the breaker in the stack is always a failure. So is an attempt that ends
//!   after nine tenths of its stack's deadline.
//! - A response future that is dropped before its first poll also counts as cancelled, because the
//!   inner service was called.
//! - A panic of the inner service propagates to the caller and counts as a failure, whatever its
//!   cause.
//! - A call that is dropped because its caller panics counts as cancelled.
//!
//! # When a call is settled
//! By default a call is settled with its response ([`AtResponse`]). Some failures come after the
//! head of the response, such as those in gRPC trailers. To count them, pass a strategy to
//! [`settle`](BreakerLayer::settle) that keeps the call [`Unsettled`] until its result is known.
//!
//! - The result counts in the epoch in which the call was admitted.
//! - A probe keeps its slot until it is settled or its lease ends. The strategies for HTTP and gRPC
//!   settle a probe as a success with its first data.
//! - A call that is dropped unsettled counts as cancelled, and is never overdue.
//! - The duration of the call is the time until its response, so a long stream is not a slow call.
//!
//! # Readiness
//! An open circuit is ready, so that `call` can reject at once. It does not poll the inner service.
//!
//! - If a call is rejected after the inner service was polled, the breaker replaces that instance
//!   with a clone. This releases any permit or queue place. The inner service must therefore be
//!   `Clone`; otherwise put `tower::buffer` below the breaker.
//! - If the circuit closes between `poll_ready` and `call`, that one call is still rejected,
//!   because the inner service was not polled.
//! - If the circuit opens while a task waits for the inner service, the task is woken.
//! - When the open duration ends, the inner service is polled again. The breaker is not ready until
//!   the inner service is.
//! - An instance that is ready but not used keeps the readiness of the inner service, as with any
//!   other layer.
//! - Errors of the inner `poll_ready` pass through and are not counted.
//!
//! For load balancers, [`not_ready_while_open`](BreakerLayer::not_ready_while_open) makes the
//! services not ready instead, and wakes the waiting tasks when they can continue.
//!
//! # A trial
//! With [`trial`](BreakerConfig::trial), the circuit decides as usual, but rejects no call.
//! It counts each call that it would have rejected in `mainstay_trial_rejections_total`, and logs
//! it at level debug. [`guide::limits`](crate::guide::limits) shows a rollout.
//!
//! - A call that passes only because of the trial is not a probe, and its result is not recorded.
//! - The handle, its watch, the metrics and the log show a closed circuit, and the service stays
//!   ready. [`BreakerSnapshot::trial_state`] has the state that the circuit would have.
//! - If the trial ends while the circuit would be open, the circuit rejects calls at once.
//! - [`force_open`](BreakerHandle::force_open) and [`open_for`](BreakerHandle::open_for) are orders
//!   of an operator. They reject calls in a trial too.
//!
//! # Rejections
//! | Kind | Executed | When | `retry_after` |
//! |---|---|---|---|
//! | [`CircuitOpen`](crate::Kind::CircuitOpen) | `No` | the circuit is open | the remaining open duration at `poll_ready`, or at `call` if the circuit has opened again since |
//! | | `No` | all probe slots are taken | the time until another probe is admitted |
//! | | `No` | the ramp rejects its share | the time until the ramp ends |
//! | | `No` | the circuit is forced open, or open without an end | none |
//! | [`DeadlineExceeded`](crate::Kind::DeadlineExceeded) | `No` | the caller's deadline had passed before the call | none |
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`window`](BreakerConfig::window) | 10 s in 10 buckets | from 1 ms, 1 to 120 buckets; or 1 to 100 000 calls |
//! | [`min_calls`](BreakerConfig::min_calls) | 20 | from 1; at most the size of a window by count |
//! | [`failure_ratio`](BreakerConfig::failure_ratio) | 90 % | above 0, or off |
//! | [`rule`](BreakerConfig::rule) | [`Outage`](Rule::Outage) from a `failure_ratio` of 90 % up, otherwise [`Ratio`](Rule::Ratio) | |
//! | [`slow_ratio`](BreakerConfig::slow_ratio) | off | above 0 |
//! | [`slow_duration`](BreakerConfig::slow_duration) | 5 s | above zero |
//! | [`consecutive_failures`](BreakerConfig::consecutive_failures) | off | 1 to 16 777 215 |
//! | [`open_base`](BreakerConfig::open_base) | 250 ms | above zero |
//! | [`open_max`](BreakerConfig::open_max) | `open_base`; 10 s for times that the service requests | from `open_base` |
//! | [`jitter`](BreakerConfig::jitter) | 10 % | any share |
//! | [`pushback`](BreakerConfig::pushback) | [`Extend`](OnPushback::Extend) | |
//! | [`probes`](BreakerConfig::probes) | 1 | 1 to 64 |
//! | [`probe_successes`](BreakerConfig::probe_successes) | 1 | 1 to `probes` |
//! | [`probe_lease`](BreakerConfig::probe_lease) | 30 s | above zero |
//! | [`ramp`](BreakerConfig::ramp) | off | above zero; [`Duration::MAX`](std::time::Duration::MAX) needs a `ramp_floor` above 0 |
//! | [`ramp_floor`](BreakerConfig::ramp_floor) | 10 % | any share |
//! | [`cancelled`](BreakerConfig::cancelled) | [`Ignore`](Cancelled::Ignore) | |
//! | [`overdue_factor`](BreakerConfig::overdue_factor) | 5 | 0 turns it off |
//! | [`forget_failures`](BreakerConfig::forget_failures) | `true`, unless you have [chosen the rule](#old-failures) | |
//! | [`trial`](BreakerConfig::trial) | `false` | |
//!
//! In every duration, [`Duration::MAX`](std::time::Duration::MAX) means no limit.
//!
//! The lease of a probe and the limit of a timeout layer are both 30 s by default. With a timeout
//! below the breaker, a hung probe therefore ends at about the same time as its lease.
//!
//! `docs/measurements/figures.md` shows the traffic in which these defaults reject calls that would
//! have succeeded.
//!
//! # Cost
//! - A call through a closed circuit reads the clock when it begins and when it ends. It locks only
//!   its thread's shard of the circuit. Threads share a lock only for a window by count.
//! - A call that fails, is slow or is a probe also takes the circuit's lock.
//! - A rejection by an open circuit reads the clock once, in `poll_ready`.
//! - Calls do not allocate. A rejection allocates once if the stack's error is boxed
//!   ([`tower::BoxError`]), but not with [`mainstay::Error`](crate::Error).
//! - The memory of the window is fixed when the layer is created or reconfigured: 24 bytes per
//!   bucket and processor (at most 16 processors), or 2 bits per call.
//!
//! # Telemetry
//! | Metric | Meaning |
//! |---|---|
//! | `mainstay_calls_total`, `mainstay_rejections_total` | as for every layer, with `layer="breaker"`. `outcome` is `error` for an error, and for a response that the classifier calls a failure |
//! | `mainstay_call_duration_seconds` | histogram, only if the layer's [name](crate::Name::timed) is `timed()`: time until the response, for calls that were not cancelled |
//! | `mainstay_breaker_state{state}` | gauge: 1 for the current state, 0 for the others |
//! | `mainstay_breaker_transitions_total{to}` | transitions, by the new state |
//! | `mainstay_breaker_stale_total` | results that came too late to count |
//! | `mainstay_breaker_probes_in_flight` | gauge: probes in flight, also after their lease has ended |
//!
//! | Event | Level | When |
//! |---|---|---|
//! | `circuit opened` | info | an outage begins; it has the cause, the failed calls and the last failure |
//! | `circuit closed` | info | the outage ends; it has the duration, and the rejected and failed calls |
//! | `circuit closed untested` | info | the same if the failures have expired; the service may still be down |
//! | `circuit keeps opening` | info | the circuit has opened again twice, each time within 25 s. This outage ends once it stays closed for 25 s; its other transitions are at level debug |
//! | `circuit forced open`, `circuit disabled` | info | the handle was used |
//! | `circuit half open`, `probe failed`, `rejected a call` | debug | during an outage |
//!
//! The `detail` of a transition begins with its [epoch](#late-results), which orders the events of
//! one circuit.
//!
//! Layers with the same name, or in the same [family](crate::Name::in_family), add up in one gauge.
//! Use a family if each host has its own circuit.
//!
//! # Anti-patterns
//! - **Client errors as failures.** If the classifier counts every 4xx as a failure, one bad caller
//!   can open the circuit for all.
//! - **[`OnPushback::Trip`] in front of a service that sheds load** or has limits per tenant. A
//!   single rejection would then block every caller.
//! - **A lease shorter than successful calls take.** Every probe then fails, and the circuit may
//!   never close.
//! - **A breaker per request or connection.** It never sees enough calls. Create the layer once,
//!   and clone the layer or its services.
//!
//! # In a stack
//! Put it below the retry, so that each attempt is counted, and no attempt is spent on an open
//! circuit. Put it above the timeout of a single attempt, so that timeouts count as failures.

// A healthy call: `service` asks `circuit`, which looks into `shards` for the phase (`state`).
// `future` holds the permit and returns the result to `circuit` and `shards`, which record it in
// the `window`.
//
// For all other calls, `circuit` asks `policy`. It opens by `opening`, `evidence` and `hung_calls`,
// and closes by `open_duration`, `half_open` and `ramp`. `report` writes metrics, and `log` events.

mod circuit;
mod config;
mod defaults;
mod evidence;
#[cfg(feature = "serde")]
mod file;
mod future;
mod half_open;
mod hung_calls;
mod layer;
mod log;
mod open_duration;
mod opening;
mod permit;
mod policy;
#[cfg(feature = "http")]
mod presets;
mod ramp;
mod report;
mod service;
mod shards;
mod state;
mod window;

#[cfg(all(test, mainstay_loom))]
mod loom_tests;
#[cfg(all(test, not(mainstay_loom)))]
mod model_tests;
#[cfg(test)]
mod policy_tests;

pub use config::{BreakerConfig, Cancelled, OnPushback, Rule};
pub use future::{AtResponse, ResponseFuture, Settle, Unsettled};
pub use layer::{BreakerHandle, BreakerLayer};
pub use report::StateWatch;
pub use service::Breaker;
#[expect(deprecated, reason = "the former name keeps working")]
pub use state::Snapshot;
pub use state::{BreakerSnapshot, Cause, State};
pub use window::Window;
