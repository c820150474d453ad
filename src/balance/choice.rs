//! Chooses an endpoint within a tier: the better of two random ones, or by rendezvous hashing.

use super::member::{Member, Moment};
use crate::value::hash::{fraction, mix};

/// An endpoint is unhealthy if its penalty exceeds this multiple of a healthy endpoint's penalty,
/// or of its rival's.
const TROUBLE: f64 = 2.0;

/// An endpoint is worse than another if its penalty exceeds this multiple of the other's. A single
/// failure is enough.
const WORSE: f64 = 1.2;

/// A smaller difference in the shares of error responses may be chance.
const TOLERATED_ERRORS: f64 = 0.15;

/// The maximum number of endpoints that the first pick is compared with. The comparisons go on only
/// while the best endpoint so far is unhealthy.
const RIVALS: usize = 4;

/// With sticky keys, an endpoint's capacity is this multiple of its share of the calls in flight,
/// and at least `LEAST_ROOM` calls. Without the minimum, a few concurrent calls would already move
/// keys to other endpoints.
const ROOM: f64 = 1.25;
const LEAST_ROOM: f64 = 8.0;

/// Derives all random values of one call from a single seed.
#[derive(Debug)]
pub(super) struct Dice {
    seed: u64,
    rolls: u64,
}

impl Dice {
    pub(super) const fn new(seed: u64) -> Self {
        Self { seed, rolls: 0 }
    }

    /// Returns a number between 0 and 1.
    pub(super) fn roll(&mut self) -> f64 {
        self.rolls = self.rolls.wrapping_add(1);
        fraction(mix(self.rolls, self.seed))
    }

    /// Returns true with this probability.
    pub(super) fn chance(&mut self, probability: f64) -> bool {
        probability >= 1.0 || self.roll() < probability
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
struct Drawn<'a> {
    span: Span,
    member: &'a Member,
    penalty: f64,
    unserved: f64,
    streams: u32,
    /// False if the endpoint is in its slow start, and this call is outside its share.
    is_willing: bool,
}

impl Drawn<'_> {
    /// Returns true if this endpoint should get the call instead of the best one so far.
    fn beats(&self, holder: &Self) -> bool {
        // An endpoint with a lower weight is mostly idle, and would win too often. It wins only if
        // the costs differ by more than the square of the ratio of the weights. So the loads can
        // range from equal to that square, with the ratio itself in the middle.
        let weight = |it: &Self| it.span.weight * it.member.ramp;
        let mut handicap = (weight(holder) / weight(self)).max(1.0).powi(2);
        if holder.penalty > TROUBLE * self.penalty {
            handicap = 1.0;
        }
        self.cost(holder) * handicap < holder.cost(self)
    }

    /// Returns the cost of a call here, compared with `other`.
    ///
    /// Quick error responses keep an endpoint idle, which would attract calls. So an endpoint with
    /// more of them is also charged for the other's load. It is charged all of that load once half
    /// of its responses are such errors.
    fn cost(&self, other: &Self) -> f64 {
        let excess = Some(self.unserved - other.unserved).filter(|it| *it >= TOLERATED_ERRORS);
        let borne = 2.0 * excess.unwrap_or(0.0) * other.load(self);
        (self.load(other) + 1.0 + borne) * self.penalty
    }

    /// Returns the calls in flight plus the open streams. An unhealthy endpoint loses its streams
    /// and looks idle. So if `other` is worse, this counts no more streams than `other` has.
    fn load(&self, other: &Self) -> f64 {
        let streams = if other.penalty > WORSE * self.penalty {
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
        dice: &mut Dice,
        now: Moment,
    ) -> Option<usize> {
        let mut draw = |except: Option<Span>| {
            let span = self.draw(except, dice.roll())?;
            let member = members.get(span.index)?;
            let means = member.means(now);
            Some(Drawn {
                span,
                member,
                penalty: means.penalty(),
                unserved: means.unserved,
                streams: member.streams.load(now.at),
                is_willing: dice.chance(member.ramp),
            })
        };
        let mut best = draw(None)?;
        for _ in 0..RIVALS {
            let Some(mut rival) = draw(Some(best.span)) else {
                break;
            };
            if rival.is_willing && !best.is_willing {
                std::mem::swap(&mut rival, &mut best);
            }
            if rival.beats(&best) {
                best = rival;
            }
            if best.penalty <= TROUBLE {
                break;
            }
        }
        Some(best.span.index)
    }

    /// Picks one random endpoint by weight, regardless of its load and health.
    pub(super) fn any(&self, dice: &mut Dice) -> Option<usize> {
        self.draw(None, dice.roll()).map(|span| span.index)
    }

    fn draw(&self, except: Option<Span>, roll: f64) -> Option<Span> {
        let (gap_start, gap) = except.map_or((0.0, 0.0), |span| (span.start, span.weight));
        let point = roll * (self.total - gap);
        let point = point + if point >= gap_start { gap } else { 0.0 };
        let after = self.spans.partition_point(|span| span.start <= point);
        let span = self.spans.get(after.checked_sub(1)?).copied();
        span.filter(|_| self.total > gap)
    }

    /// Returns the position of the first working endpoint with free capacity, in the key's order.
    ///
    /// This is rendezvous hashing with weights: each endpoint's score depends only on itself.
    pub(super) fn first_with_room(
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
            // Streams on healthy endpoints must not push their keys to an unhealthy endpoint.
            let streams = match member.streams.load(now.at) {
                own if own < most_streams && member.means(now).penalty() > WORSE => most_streams,
                own => own,
            };
            let own_load = f64::from(member.in_flight.saturating_add(streams));
            let has_room = own_load < room(span.weight / self.total, load);
            let hash = mix(member.hash, key);
            let score = span.weight * member.ramp / -fraction(hash).ln();
            // Positive floats sort in the same order as their bits.
            Some((
                !member.is_skipped(now),
                has_room,
                score.to_bits(),
                hash,
                span.index,
            ))
        });
        scored.max().map(|(.., index)| index)
    }
}

/// Returns the maximum calls in flight for an endpoint with this share of the total weight.
fn room(share: f64, in_flight: u32) -> f64 {
    (ROOM * share * (f64::from(in_flight) + 1.0)).max(LEAST_ROOM)
}
