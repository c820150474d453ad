//! Chooses an endpoint within a tier: the better of two random ones, or by rendezvous hashing.

use super::member::{Member, Moment};
use crate::value::hash::{fraction, mix};

/// An endpoint is unhealthy if its penalty exceeds this multiple of a healthy endpoint's penalty,
/// or of the penalty of the endpoint that it is compared with.
const UNHEALTHY_PENALTY: f64 = 2.0;

/// An endpoint is worse than another if its penalty exceeds this multiple of the other's. A single
/// failure is enough.
const WORSE_PENALTY_RATIO: f64 = 1.2;

/// A smaller difference in the shares of error responses may be chance.
const MIN_ERROR_SHARE_DIFFERENCE: f64 = 0.15;

/// The maximum number of endpoints that the first pick is compared with. The comparisons go on only
/// while the best endpoint so far is unhealthy.
const MAX_COMPARISONS: usize = 4;

/// With sticky keys, an endpoint's capacity is this multiple of its share of the calls in flight,
/// and at least `MIN_KEY_CAPACITY` calls. Without the minimum, a few concurrent calls would already
/// move keys to other endpoints.
const KEY_LOAD_FACTOR: f64 = 1.25;
const MIN_KEY_CAPACITY: f64 = 8.0;

/// Derives all random values of one call from a single seed.
#[derive(Debug)]
pub(super) struct CallRng {
    seed: u64,
    counter: u64,
}

impl CallRng {
    pub(super) const fn new(seed: u64) -> Self {
        Self { seed, counter: 0 }
    }

    /// Returns a number between 0 and 1.
    pub(super) fn next_fraction(&mut self) -> f64 {
        self.counter = self.counter.wrapping_add(1);
        fraction(mix(self.counter, self.seed))
    }

    /// Returns true with this probability.
    pub(super) fn chance(&mut self, probability: f64) -> bool {
        probability >= 1.0 || self.next_fraction() < probability
    }
}

/// The endpoints that a call may go to. For a weighted random choice, each endpoint owns a span of
/// `0..total` that is as long as its weight.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    spans: Vec<Span>,
    total: f64,
}

#[derive(Clone, Copy, Debug)]
struct Span {
    /// The position of the endpoint in the list.
    index: usize,
    start: f64,
    weight: f64,
}

/// A randomly picked endpoint, with the values that the comparison needs.
struct Contender<'a> {
    span: Span,
    member: &'a Member,
    penalty: f64,
    unserved: f64,
    streams: u32,
    /// False if the endpoint is in its slow start, and this call is outside its share.
    passes_slow_start: bool,
}

impl Contender<'_> {
    /// Returns true if this endpoint should get the call instead of the best one so far.
    fn beats(&self, best: &Self) -> bool {
        // An endpoint with a lower weight is mostly idle, and would win too often. It wins only if
        // the costs differ by more than the square of the ratio of the weights. So the ratio of
        // the loads stays between 1 and that square, whose geometric mean is the ratio of the
        // weights. This rule does not apply against an unhealthy endpoint.
        let weight = |it: &Self| it.span.weight * it.member.ramp;
        let mut handicap = (weight(best) / weight(self)).max(1.0).powi(2);
        if best.penalty > UNHEALTHY_PENALTY * self.penalty {
            handicap = 1.0;
        }
        self.cost(best) * handicap < best.cost(self)
    }

    /// Returns the cost of a call to this endpoint, compared with `other`.
    ///
    /// Quick error responses keep an endpoint idle, which would attract calls. So an endpoint with
    /// more of them is also charged for the other's load. It is charged all of that load once half
    /// of its responses are such errors.
    fn cost(&self, other: &Self) -> f64 {
        let excess =
            Some(self.unserved - other.unserved).filter(|it| *it >= MIN_ERROR_SHARE_DIFFERENCE);
        let added_load = 2.0 * excess.unwrap_or(0.0) * other.load(self);
        (self.load(other) + 1.0 + added_load) * self.penalty
    }

    /// Returns the calls in flight plus the open streams. If `other` is less healthy, the streams
    /// are capped at its number of streams. Otherwise an endpoint whose streams have failed would
    /// look idle, and win.
    fn load(&self, other: &Self) -> f64 {
        let streams = if other.penalty > WORSE_PENALTY_RATIO * self.penalty {
            self.streams.min(other.streams)
        } else {
            self.streams
        };
        f64::from(self.member.in_flight.saturating_add(streams))
    }
}

impl Candidates {
    /// Collects the endpoints that are in use and pass the filter.
    pub(super) fn of(members: &[Member], filter: impl Fn(&Member) -> bool) -> Self {
        let mut all = Self::default();
        for (index, member) in members.iter().enumerate() {
            if member.is_in_use() && filter(member) {
                let (start, weight) = (all.total, f64::from(member.weight));
                all.spans.push(Span {
                    index,
                    start,
                    weight,
                });
                all.total += weight;
            }
        }
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Picks two random endpoints by weight, and returns the position of the better one.
    pub(super) fn better_of_two(
        &self,
        members: &[Member],
        rng: &mut CallRng,
        now: Moment,
    ) -> Option<usize> {
        let mut sample = |except: Option<Span>| {
            let span = self.sample(except, rng.next_fraction())?;
            let member = members.get(span.index)?;
            let averages = member.averages(now);
            Some(Contender {
                span,
                member,
                penalty: averages.penalty(),
                unserved: averages.unserved,
                streams: member.streams.load(now.at),
                passes_slow_start: rng.chance(member.ramp),
            })
        };
        let mut best = sample(None)?;
        for _ in 0..MAX_COMPARISONS {
            let Some(mut rival) = sample(Some(best.span)) else {
                break;
            };
            if rival.passes_slow_start && !best.passes_slow_start {
                std::mem::swap(&mut rival, &mut best);
            }
            if rival.beats(&best) {
                best = rival;
            }
            if best.penalty <= UNHEALTHY_PENALTY {
                break;
            }
        }
        Some(best.span.index)
    }

    /// Picks one random endpoint by weight, regardless of its load and health.
    pub(super) fn random_by_weight(&self, rng: &mut CallRng) -> Option<usize> {
        self.sample(None, rng.next_fraction())
            .map(|span| span.index)
    }

    fn sample(&self, except: Option<Span>, random: f64) -> Option<Span> {
        let (gap_start, gap) = except.map_or((0.0, 0.0), |span| (span.start, span.weight));
        let point = random * (self.total - gap);
        let point = point + if point >= gap_start { gap } else { 0.0 };
        let after = self.spans.partition_point(|span| span.start <= point);
        let span = self.spans.get(after.checked_sub(1)?).copied();
        span.filter(|_| self.total > gap)
    }

    /// Returns the position of the first working endpoint with free capacity, in the order in which
    /// `key` ranks the endpoints.
    ///
    /// This is rendezvous hashing with weights: each endpoint's score depends only on itself.
    pub(super) fn first_with_capacity(
        &self,
        members: &[Member],
        in_flight: u32,
        key: u64,
        now: Moment,
    ) -> Option<usize> {
        let own = self.spans.iter().filter_map(|span| members.get(span.index));
        let streams = own.map(|member| member.streams.load(now.at));
        let load = streams.clone().fold(in_flight, u32::saturating_add);
        let most_streams = streams.max().unwrap_or(0);
        let scored = self.spans.iter().filter_map(|span| {
            let member = members.get(span.index)?;
            // An unhealthy endpoint counts as having as many streams as the busiest endpoint.
            // Otherwise it would seem to have capacity, and get the keys of healthy endpoints that
            // are full of streams.
            let streams = match member.streams.load(now.at) {
                own if own < most_streams
                    && member.averages(now).penalty() > WORSE_PENALTY_RATIO =>
                {
                    most_streams
                }
                own => own,
            };
            let own_load = f64::from(member.in_flight.saturating_add(streams));
            let has_capacity = own_load < key_capacity(span.weight / self.total, load);
            let hash = mix(member.hash, key);
            let score = span.weight * member.ramp / -fraction(hash).ln();
            // Positive floats sort in the same order as their bits.
            Some((
                !member.is_skipped(now),
                has_capacity,
                score.to_bits(),
                hash,
                span.index,
            ))
        });
        scored.max().map(|(.., index)| index)
    }
}

/// Returns the maximum calls in flight for an endpoint with this share of the total weight.
fn key_capacity(share: f64, in_flight: u32) -> f64 {
    (KEY_LOAD_FACTOR * share * (f64::from(in_flight) + 1.0)).max(MIN_KEY_CAPACITY)
}
