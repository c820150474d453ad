//! A key that lets `search_tests` merge equivalent states of an acceptor. Acceptors with equal keys
//! behave the same from then on. The key leaves out the id and the current time.

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::coordination) struct AcceptorKey {
    durable: Option<TokenRecord>,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Quarantined {
        left: Duration,
    },
    Serving {
        promised: Option<Ballot>,
        released: Option<Ballot>,
        candidate: Option<Candidate>,
        lease: Option<(Ballot, Duration)>,
    },
    Failed,
}

impl Acceptor {
    pub(in crate::coordination) const fn durable(&self) -> Option<TokenRecord> {
        self.durable
    }

    pub(in crate::coordination) fn key(&self, now: Moment) -> AcceptorKey {
        let Self {
            id: _,
            ttl_max: _,
            held: _,
            durable,
            state,
        } = *self;
        let serving = |Serving {
                           promised,
                           lease,
                           released,
                           candidate,
                       }| Stage::Serving {
            promised,
            released,
            // A candidate matters only until the promise is above it.
            candidate: candidate.filter(|it| promised.is_none_or(|by| by.counter <= it.counter)),
            // Every handler first drops a lease that has ended.
            lease: lease
                .filter(|lease| now < lease.until)
                .map(|Lease { ballot, until }| (ballot, until.since(now))),
        };
        let stage = match state {
            State::Quarantined { until } if now < until => Stage::Quarantined {
                left: until.since(now),
            },
            // When its quarantine has ended, an acceptor serves with the default state.
            State::Quarantined { .. } => serving(Serving::default()),
            State::Serving(now_serving) => serving(now_serving),
            State::Failed => Stage::Failed,
        };
        AcceptorKey { durable, stage }
    }
}
