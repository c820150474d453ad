//! A circuit breaker: rejects calls while the inner service fails, so that callers do not wait and
//! the service can recover.
//!
//! Start with [the guide](crate::guide::breaker), which helps you choose between the default and
//! the textbook breaker. This page is the reference.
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
//! # States
//! ```text
//!              a ratio at the minimum calls, or consecutive failures
//!        +--------+ ------------------------------------------------> +------+
//!   +--> | closed |                                                   | open | <-- open_for
//!   |    +--------+            n - k + 1 probes failed                +------+
//!   |      ^                                                           ^   |
//! reset    | k of n probes     +---------------------------------------+   | first call
//!   |      | succeeded         |                                           | after the
//!   |      |               +-----------+                                   | open duration
//!   |      +---------------| half-open | <---------------------------------+
//!   |                      +-----------+
//!   |    +-------------+                 +----------+
//!   +--- | forced open | <-- force_open  | disabled | <-- disable
//!   |    +-------------+                 +----------+
//!   +--------------------------------------+
//! ```
//! You can call `reset`, `force_open`, `open_for` and `disable` on the [`BreakerHandle`] in every
//! state. In the diagram, n is `probes`, and k is `probe_successes`.
//!
//! **Closed.** The breaker records results in a sliding window. A [classifier](crate::Classify)
//! decides which results are failures. After each failed or slow call, the breaker compares the
//! window's ratios with their thresholds. So a success never opens the circuit.
//!
//! - A result that is classified as [`Outcome::Ignored`](crate::Outcome::Ignored) is not recorded.
//!   An example is a rejection by an inner layer.
//! - A failure that is marked as [not counted](crate::Failure::with_counted), such as an exhausted
//!   quota, is recorded as a success if the service responded.
//! - With [`Rule::Ratio`], a call in flight counts as a success if it has already run longer than
//!   the failures took. So a few quick failures in a burst of slow calls do not open the circuit.
//!
//! **Open.** Calls are rejected for the *open duration*. It starts at `open_base`, and doubles each
//! time that the probes fail, up to `open_max`. Jitter shortens it by a random amount.
//!
//! - The default is 250 ms each time, because one test call costs the service little. Noticing a
//!   recovery late affects every caller, and in a chain of services each breaker adds its own
//!   delay.
//! - If the failure that opens the circuit asks callers to retry later, the circuit stays open for
//!   at least that time, within a limit. See [`OnPushback`].
//! - With the default open duration, an [extra probe](#the-extra-probe) can end it early.
//!
//! **Half-open.** The circuit admits `probes` test calls, the *probes*, and closes when
//! `probe_successes` of them have succeeded. Each probe must succeed within its time limit,
//! `probe_lease`.
//!
//! - A probe that is dropped or has an ignored outcome releases its slot for another call. A probe
//!   with an [old idempotency key](#idempotency-keys) is an exception: it can also count as a
//!   failure or as a success.
//! - If a probe hangs, the next probe is admitted after one more open duration, or after a
//!   hundredth of the oldest probe's age if that is longer. The hung probe counts as failed at its
//!   time limit.
//! - A probe that succeeds within its time limit counts, even if quicker probes have failed
//!   meanwhile.
//!
//! So neither hung nor dropped probes can keep the circuit half-open without admitting calls. With
//! [`Rule::Textbook`], a probe keeps its slot until it ends or reaches its time limit, and a late
//! success is ignored.
//!
//! **Closed again.** With a [`ramp`](BreakerConfig::ramp), the share of admitted calls grows
//! gradually, so that the recovered service does not get the full load at once.
//!
//! # The textbook breaker
//! The default breaker opens only for an [outage](#outages), and has several rules that avoid
//! rejecting calls that would succeed. [`BreakerConfig::textbook`] has none of these rules. It
//! opens and closes at your thresholds, [as the guide
//! describes](crate::guide::breaker#the-textbook-breaker). In detail:
//!
//! - Only calls that have ended count, and only if the state has not changed since they began.
//! - If you set both `consecutive_failures` and `failure_ratio`, either one opens the circuit.
//! - A probe counts as failed as soon as it has run for `probe_lease`, so a hung probe cannot keep
//!   the circuit half-open.
//! - Timeouts are failures. A [cancelled](#cancelled-calls) call does not count, and a cancelled
//!   probe releases its slot. So to detect a service that hangs, **set a timeout below your
//!   callers' deadline,** or use [`Cancelled::FailureAfter`].
//! - The rules for [old idempotency keys](#idempotency-keys) apply to this breaker too. They can
//!   close the circuit without a successful call.
//! - It has no [extra probe](#the-extra-probe). So a [first call that always
//!   fails](crate::guide::breaker#a-first-call-that-always-fails) keeps its circuit open.
//!
//! In a settings file:
//!
//! ```toml
//! breaker = { rule = "textbook", consecutive_failures = 5, open_base = "30s", probes = 3 }
//! ```
//!
//! [`Rule::Textbook`] changes the following defaults. A value that you set yourself still applies.
//!
//! | Setting | Default with `Rule::Textbook` |
//! |---|---|
//! | `failure_ratio` | 50 %; off if `consecutive_failures` is set |
//! | `min_calls` | 20, or the size of a count-based window if that is smaller |
//! | `probe_successes` | `probes` |
//! | `jitter`, `overdue_factor` | 0 |
//! | `pushback` | [`Ignore`](OnPushback::Ignore) |
//! | `forget_failures` | `false` |
//!
//! # Outages
//! With [`Rule::Outage`], the default, the circuit opens only if the service is down. The window
//! must have `min_calls` results, and reach the `failure_ratio`. In addition, the *failure streak*,
//! which is all failures since the last success, must meet four conditions.
//!
//! 1. **It is too long to be chance.** The streak must be about twenty times as long as the usual
//!    number of failures between two successes. That average covers about the last 16 successes.
//!    It takes at most 20 failures from a streak that opened the circuit, if at least half of the
//!    calls before that streak succeeded. Every other streak counts in full. The streak must be
//!    longer while the breaker has seen few successes. A streak of 500 is always enough. If the
//!    service has never failed before, any streak is enough.
//! 2. **Few calls in flight may still succeed.** A call that has already run longer than the
//!    failures took may be a slow success. The streak needs 50 failures for each such call. This
//!    condition no longer applies once the streak has lasted one `probe_lease`, or if its latest
//!    failure is a timeout.
//! 3. **It has lasted long enough.** An open circuit notices a recovery only after a delay, and
//!    rejects good calls meanwhile. The breaker estimates that delay as the usual duration of a
//!    success, or as four times the duration of a failure if that is shorter. The streak must have
//!    lasted ten times the delay.
//! 4. **It is newer than the last success.** Its latest call must have begun after the latest
//!    successful call. So the timeouts of old calls do not open the circuit after a recovery.
//!
//! A circuit that has opened in this way closes as early as possible, by the following rules. They
//! do not apply if `probe_successes` is above 1, or if a `slow_ratio` is set.
//!
//! - Any successful call closes the circuit, if it began during the streak or later. It need not be
//!   a probe.
//! - The circuit also closes when three probes have each run for four times the duration of a
//!   failure, because they will probably succeed. Probes that have run for four times the usual
//!   duration of a success seem to hang, and do not close it.
//! - During a pause in the calls, the service may have recovered, and a burst may follow. So after
//!   a pause, the circuit admits every call as a probe. It does so until a probe fails, and for no
//!   longer than the pause has lasted. The pause counts from the time at which a probe was due, and
//!   must be longer than each of these times:
//!   - the open duration, because calls in steady traffic have shorter gaps;
//!   - a hundredth of the outage so far, so that most bursts are still rejected in a long outage;
//!   - 10 s, if the failed calls came one at a time, because such a client rarely sends a burst.
//! - If a failure asks callers to retry later, the circuit stays open for that time, up to a cap.
//!   The cap is a hundredth of the outage so far, but at least 1 s and at most 10 s. If you set
//!   `open_max`, that is the cap instead. The retry layer always waits for the whole requested
//!   time.
//!
//! # The extra probe
//! If a client makes its calls in a fixed order, its first call takes every probe. That call may
//! always fail. So an open or half-open circuit sometimes admits a call that it would reject. This
//! *extra probe* makes the circuit half-open, and its result counts as that of any probe.
//!
//! - The extra probe follows a *countdown* of 0 to 63 rejections. The number changes each time.
//! - A countdown begins with an ordinary probe, or when a closed circuit opens. At least 2.5 s must
//!   have passed since the previous countdown began, or else since the first rejection.
//! - If failures are slow, that interval is ten times the longest failure that has opened the
//!   circuit in it.
//! - The schedule starts anew when an ordinary probe closes the circuit, and with
//!   [`reset`](BreakerHandle::reset). After any other closing it continues, so one call can pass
//!   early at the next opening. If that call fails, the first open duration still ends on time.
//! - An extra probe can overlap another probe. If both fail, and only the slower one requests a
//!   wait, that wait still applies. This holds until the next ordinary probe begins.
//!
//! There is no extra probe:
//!
//! - with [`Rule::Textbook`], or if `open_base`, `open_max`, `probes` or `slow_ratio` differs from
//!   its default. Only the values matter, so `probes(1)` does not turn it off, but any `open_max`
//!   does;
//! - if the handle has opened the circuit, until a probe has failed;
//! - if the failure that last opened the circuit has requested a wait, unless `pushback` is
//!   [`Ignore`](OnPushback::Ignore).
//!
//! [The guide](crate::guide::breaker#a-first-call-that-always-fails) lists the clients that stay
//! locked out, and the remedies.
//!
//! # Old failures
//! The default breaker's failures expire after about a minute. **A customised breaker's failures do
//! not,** unless you set [`forget_failures`](BreakerConfig::forget_failures).
//!
//! A breaker is customised if one of these settings differs from its default: `rule`, `window`,
//! `min_calls`, `failure_ratio`, `slow_ratio`, `consecutive_failures`, `open_base`, `open_max`,
//! `pushback`, `probes`, `probe_successes` or `ramp`. Only the values matter, so a settings file
//! that repeats the defaults changes nothing.
//!
//! All failed and slow calls expire together, when both of these times have passed:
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
//! - A closed circuit sets its count of consecutive failures to zero, and empties a count-based
//!   window. A time-based window keeps its calls for its usual length.
//!
//! The usual number of failures between two successes does not expire. Only successes lower it, and
//! [`reset`](BreakerHandle::reset) clears it.
//!
//! So if failures expire, calls that are more than 55 s apart never open the circuit, unless
//! `open_base` or `open_max` is about as long as the gap between them. A circuit that is forced
//! open, or whose open duration is unlimited, never closes by itself.
//!
//! # Late results
//! Every transition begins a new *epoch*, and every call belongs to the epoch in which it was
//! admitted. A result from an earlier epoch is ignored and counted as stale. The exceptions are the
//! success of a probe within its time limit, a success that ends an [outage](#outages), and a
//! requested wait after an [extra probe](#the-extra-probe). So a call from before the outage can
//! neither close the circuit nor open it again.
//!
//! # Services that hang
//! A hung service returns no results, and its callers often leave before a timeout ends. The
//! breaker therefore counts a cancelled call as a failure if it is *overdue*.
//!
//! - A call is overdue if it took at least [`overdue_factor`](BreakerConfig::overdue_factor) times
//!   the mean duration of recent successful calls, and at least 100 ms.
//! - A call that its caller drops after 8 s or more is assumed to be a long poll, and does not
//!   count. If your callers wait that long for ordinary calls, give them a deadline, or set
//!   [`Cancelled::FailureAfter`].
//! - An outer timeout layer of this crate, such as that of `Stack::server`, is treated as the
//!   caller's deadline. An overdue call that it ends counts, even after 8 s. So keep that timeout
//!   above the duration of your long polls.
//! - Set `overdue_factor(0)` if your long polls are dropped before 8 s, or are ended by a deadline
//!   or by such a timeout.
//! - Overdue calls that are cancelled within 2 ms of each other count as one failure, because one
//!   user may have left a web page that made many calls. After three consecutive failures, every
//!   overdue call counts.
//!
//! With a [`slow_ratio`](BreakerConfig::slow_ratio), a call also counts as slow while it is still
//! in flight, once it is older than [`slow_duration`](BreakerConfig::slow_duration).
//!
//! # Cancelled calls
//! [`Cancelled`] determines how a dropped call is counted. By default it is not counted unless it
//! is overdue, because a caller may be impatient with a healthy service.
//!
//! - The same applies if an inner layer ended the call because the caller's
//!   [`Deadline`](crate::Deadline) passed.
//! - A timeout *inside* the breaker is always a failure. So is an attempt that is cancelled after
//!   it has used nine tenths of its own stack's deadline.
//! - A response future that is dropped before its first poll also counts as cancelled, because the
//!   inner service was called.
//! - A panic of the inner service propagates to the caller and counts as a failure, whatever its
//!   cause.
//! - A call that is dropped because its caller panics counts as cancelled.
//!
//! # When a call is settled
//! To *settle* a call means to record its result. By default, the breaker does so when the response
//! arrives ([`AtResponse`]). Some failures come after the response headers, such as those in gRPC
//! trailers. To count them, pass a strategy to [`settle`](BreakerLayer::settle) that keeps the call
//! [`Unsettled`] until its result is known.
//!
//! - The result counts in the epoch in which the call was admitted.
//! - A probe keeps its slot until it is settled or reaches its time limit. The strategies for HTTP
//!   and gRPC settle a probe as a success with its first data.
//! - A call that is dropped unsettled counts as cancelled, and is never overdue.
//! - The duration of the call is the time until its response, so a long stream is not a slow call.
//!
//! # Idempotency keys
//! A server that has seen a request's idempotency key before may return a stored failure:
//! `outcome_unknown`, or the replay of a server error. The classifiers for HTTP and gRPC recognise
//! these responses. The following applies to every [`Rule`], also to the textbook breaker.
//!
//! - If the stack has generated the key for this call, the failure always counts. The key cannot be
//!   old, so a proxy has resent the request.
//! - On a retry, the failure counts too, because it usually comes from an earlier attempt of the
//!   same call.
//! - Otherwise the key is *old*: an earlier call has used it, perhaps long ago. The breaker ignores
//!   the failure.
//!
//! Old keys could take every probe slot, so a half-open circuit has two exceptions:
//!
//! - If another probe fails, the probes with old keys count as failures too.
//! - A probe *blocks* a call if that call is rejected while the probe runs. A wait of 10 s begins
//!   when the first probe that has blocked a call ends with an old key's failure. After the wait,
//!   each such probe counts as a success, unless an older probe is still running. So the circuit
//!   can close without a successful call.
//!
//! [The guide](crate::guide::breaker#requests-with-an-idempotency-key) describes the effects of
//! proxies that retry, and of handlers that hang.
//!
//! # Readiness
//! An open circuit is ready, so that `call` can reject at once. It does not poll the inner service.
//!
//! - If a call is rejected after the inner service was polled, the breaker replaces that instance
//!   with a clone. This releases any permit or queue position that it has reserved. The inner
//!   service must therefore be `Clone`; otherwise wrap it in `tower::buffer`.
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
//! # Dry run
//! The setting [`trial`](BreakerConfig::trial) turns on a dry run, also known as shadow mode. The
//! breaker decides as usual, but rejects no call. It counts each call that it would have rejected
//! in `mainstay_trial_rejections_total`, and logs it at level debug.
//! [`guide::limits`](crate::guide::limits) shows a rollout.
//!
//! - A call that passes only because of the dry run is not a probe, and its result is not recorded.
//! - The handle, its watch, the metrics and the log show a closed circuit, and the service stays
//!   ready. [`BreakerSnapshot::trial_state`] has the state that the circuit would have.
//! - If the dry run ends while the circuit would be open, the circuit rejects calls at once.
//! - [`force_open`](BreakerHandle::force_open) and [`open_for`](BreakerHandle::open_for) are manual
//!   overrides, so they reject calls in a dry run too.
//!
//! # Rejections
//! | Kind | Executed | When | `retry_after` |
//! |---|---|---|---|
//! | [`CircuitOpen`](crate::Kind::CircuitOpen) | `No` | the circuit is open | the remaining open duration at `poll_ready`, or at `call` if the circuit has opened again since |
//! | | `No` | all probe slots are taken | the time until another probe is admitted |
//! | | `No` | the ramp does not admit this call yet | the time until the ramp ends |
//! | | `No` | the circuit is forced open, or its open duration is unlimited | none |
//! | [`DeadlineExceeded`](crate::Kind::DeadlineExceeded) | `No` | the caller's deadline had passed before the call | none |
//!
//! # Defaults
//! | Setting | Default | Range |
//! |---|---|---|
//! | [`window`](BreakerConfig::window) | 10 s in 10 buckets | from 1 ms, 1 to 120 buckets; or 1 to 100 000 calls |
//! | [`min_calls`](BreakerConfig::min_calls) | 20 | from 1; at most the size of a count-based window |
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
//! | [`forget_failures`](BreakerConfig::forget_failures) | `true`, unless the breaker is [customised](#old-failures) | |
//! | [`trial`](BreakerConfig::trial) | `false` | |
//!
//! In every duration, [`Duration::MAX`](std::time::Duration::MAX) means no limit.
//!
//! `probe_lease` and the limit of a timeout layer are both 30 s by default. With a timeout inside
//! the breaker, a hung probe therefore times out at about the time when the breaker counts it as
//! failed.
//!
//! `docs/measurements/figures.md` shows the traffic in which these defaults reject calls that would
//! have succeeded.
//!
//! # Cost
//! - A call through a closed circuit reads the clock when it begins and when it ends. It locks only
//!   its thread's shard of the circuit. Threads share a lock only for a count-based window.
//! - A call that fails, is slow or is a probe also takes the circuit's lock.
//! - A rejection by an open circuit reads the clock once, in `poll_ready`. The first rejection, and
//!   those of a [countdown](#the-extra-probe), read it again and take the circuit's lock.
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
//! | `mainstay_breaker_probes_in_flight` | gauge: probes in flight, also after their time limit |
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
//! - **A `probe_lease` shorter than successful calls take.** Every probe then fails, and the
//!   circuit may never close.
//! - **A breaker per request or connection.** It never sees enough calls. Create the layer once,
//!   and clone the layer or its services.
//!
//! # In a stack
//! Put it inside the retry, so that each attempt is counted, and no attempt is spent on an open
//! circuit. Put it outside the timeout of a single attempt, so that timeouts count as failures.

// A healthy call: `service` calls `circuit`, which reads the phase (`state`) from `shards`.
// `future` holds the permit and returns the result to `circuit` and `shards`, which record it in
// the `window`.
//
// For all other calls, `circuit` calls `policy`, the state machine. Start there to read the rules.
// It uses `opening` and `hung_calls` to open the circuit, and `open_duration`, `half_open` and
// `ramp` to close it. `report` writes the metrics, and `log` writes the events.

mod circuit;
mod config;
#[cfg(feature = "serde")]
mod config_serde;
mod defaults;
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
mod protocols;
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
