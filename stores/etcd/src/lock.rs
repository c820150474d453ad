//! The keys of one lock in etcd, and the requests that use them.
//!
//! The first key exists while the lock is held, and belongs to an etcd lease of its holder. The
//! token of a term is the revision that created this key, plus an offset.
//!
//! The second key has the offset. It is missing while the offset is zero. Only a transaction that
//! takes the lock can change it. So the offset of the present holder is always the present one.

use std::sync::Arc;

use etcd_client::{
    Client, Compare, CompareOp, GetResponse, KeyValue, LeaseGrantOptions, PutOptions,
    ResponseHeader, Txn, TxnOp, TxnOpResponse, TxnResponse, WatchOptions, WatchStream,
};
use mainstay::coordination::{FencingToken, Timing};
use mainstay::{ConfigError, Name};

use crate::error::is;
use crate::record::{Record, offset_value, parse_offset, token};
use crate::requests::{Requests, reconnecting};
use crate::{Error, EtcdConfig};

#[derive(Clone, Debug)]
pub(crate) struct Lock {
    pub(crate) requests: Requests,
    key: Arc<str>,
    offset_key: Arc<str>,
}

/// The state of a lock at one revision of etcd.
#[derive(Clone, Debug)]
pub(crate) struct State {
    pub(crate) revision: i64,
    pub(crate) holder: Option<Holder>,
    pub(crate) offset: Offset,
}

/// The owner of the lock's key.
#[derive(Clone, Debug)]
pub(crate) struct Holder {
    /// The etcd lease. Each attempt to take the lock has its own.
    pub(crate) lease: i64,
    /// The token and the record. `None` if this version cannot read the value.
    pub(crate) term: Option<(FencingToken, Record)>,
}

/// The offset, and the revision that wrote it: zero if it is not stored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Offset {
    pub(crate) value: u64,
    pub(crate) written: i64,
}

impl Lock {
    /// Checks the settings.
    pub(crate) fn new(
        name: Name,
        client: Client,
        config: &EtcdConfig,
    ) -> Result<(Self, Timing), ConfigError> {
        let timing = config.validate()?;
        if name.is_empty() {
            return Err(ConfigError::new("name", "empty", "at least one character"));
        }
        let lock = Self {
            key: format!("{}lock/{name}", config.prefix).into(),
            offset_key: format!("{}offset/{name}", config.prefix).into(),
            requests: Requests::new(name, client, timing.ttl()),
        };
        Ok((lock, timing))
    }

    pub(crate) async fn read(&self) -> Result<State, Error> {
        let read = Txn::new().and_then(self.get_both());
        let send = |mut client: Client| {
            let read = read.clone();
            async move { client.txn(read).await }
        };
        self.state(&self.requests.hedged("read", send).await?)
    }

    /// Creates an etcd lease with this id. A duplicate request finds the lease of the first one.
    pub(crate) async fn grant(&self, lease: i64, seconds: i64) -> Result<(), Error> {
        let send = move |mut client: Client| async move {
            let options = LeaseGrantOptions::new().with_id(lease);
            match client.lease_grant(seconds, Some(options)).await {
                Err(error) if !is(&error, "lease already exists") => Err(error),
                _ => Ok(()),
            }
        };
        self.requests.hedged("grant", send).await
    }

    /// Takes the lock if it is free and if `seen` is still the offset. Returns the resulting state.
    /// Its holder has `lease` if this request or an earlier duplicate has taken the lock.
    pub(crate) async fn take(
        &self,
        lease: i64,
        record: &Record,
        seen: Offset,
    ) -> Result<State, Error> {
        let is_free = Compare::create_revision(&*self.key, CompareOp::Equal, 0);
        let options = PutOptions::new().with_lease(lease);
        let mut write = vec![TxnOp::put(&*self.key, record.to_string(), Some(options))];
        if record.offset != seen.value {
            let offset = offset_value(record.offset);
            write.push(TxnOp::put(&*self.offset_key, offset, None));
        }
        write.extend(self.get_both());
        let take = Txn::new()
            .when([is_free, self.has_offset(seen)])
            .and_then(write)
            .or_else(self.get_both());
        let send = |mut client: Client| {
            let take = take.clone();
            async move { client.txn(take).await }
        };
        self.state(&self.requests.hedged("take", send).await?)
    }

    /// Renews the lease, and returns true if the lock still belongs to this term.
    pub(crate) async fn keep(&self, lease: i64, token: FencingToken) -> Result<bool, Error> {
        let send = |client: Client| {
            let key = Arc::clone(&self.key);
            async move {
                // Hedging alone is too slow: with one of three members down, 5 of 9 pairs fail.
                let kept = reconnecting(|| async { client.clone().lease_keep_alive(lease).await });
                let kept = kept.await;
                // The key decides, because an operator may have deleted it.
                let found = reconnecting(|| async { client.clone().get(&*key, None).await });
                let found = found.await?;
                let term = found.kvs().first().and_then(|key| Holder::new(key).term);
                if term.is_none_or(|(found, _)| found != token) {
                    return Ok(false);
                }
                kept.map(|_| true)
            }
        };
        self.requests.hedged("renew", send).await
    }

    /// Ends the lease. This deletes the lock's key if it belongs to the lease.
    pub(crate) async fn revoke(&self, lease: i64) -> Result<(), Error> {
        let send = move |mut client: Client| async move {
            match client.lease_revoke(lease).await {
                Err(error) if !is(&error, "lease not found") => Err(error),
                _ => Ok(()),
            }
        };
        self.requests.hedged("revoke", send).await
    }

    /// Returns all changes of the lock's key after `revision`.
    pub(crate) async fn watch(&self, revision: i64) -> Result<WatchStream, Error> {
        let next = revision.saturating_add(1);
        let send = |mut client: Client| {
            let key = Arc::clone(&self.key);
            let options = WatchOptions::new().with_start_revision(next);
            async move { client.watch(&*key, Some(options)).await }
        };
        self.requests.hedged("watch", send).await
    }

    /// Applies `txn` if the holder of `token` still has the lock. `Err` contains the offset that
    /// was found instead.
    pub(crate) async fn fenced(
        &self,
        token: FencingToken,
        seen: Offset,
        txn: Txn,
    ) -> Result<Result<TxnResponse, Offset>, Error> {
        let revision = token.number().checked_sub(seen.value);
        // No key has the revision -1.
        let revision = revision.and_then(|revision| i64::try_from(revision).ok());
        let revision = revision.filter(|revision| *revision > 0).unwrap_or(-1);
        let is_held = Compare::create_revision(&*self.key, CompareOp::Equal, revision);
        let fenced = Txn::new()
            .when([is_held, self.has_offset(seen)])
            .and_then([TxnOp::txn(txn)])
            .or_else(self.get_both());
        let send = |mut client: Client| {
            let fenced = fenced.clone();
            async move { client.txn(fenced).await }
        };
        let response = self.requests.once("fenced", send).await?;
        match response.op_responses().pop() {
            Some(TxnOpResponse::Txn(mut inner)) => {
                // Only the outer header has the revision.
                inner.0.header = response.0.header;
                Ok(Ok(inner))
            }
            _ => Ok(Err(self.state(&response)?.offset)),
        }
    }

    fn has_offset(&self, seen: Offset) -> Compare {
        Compare::mod_revision(&*self.offset_key, CompareOp::Equal, seen.written)
    }

    fn get_both(&self) -> [TxnOp; 2] {
        [&self.key, &self.offset_key].map(|key| TxnOp::get(&**key, None))
    }

    /// Reads the responses to [`get_both`](Self::get_both).
    fn state(&self, response: &TxnResponse) -> Result<State, Error> {
        let mut values = response.op_responses().into_iter().filter_map(|response| {
            let TxnOpResponse::Get(mut found) = response else {
                return None;
            };
            Some(GetResponse::take_kvs(&mut found).pop())
        });
        let holder = values.next().flatten().as_ref().map(Holder::new);
        let offset = match values.next().flatten() {
            None => Offset::default(),
            Some(found) => Offset {
                value: parse_offset(found.value())
                    .ok_or_else(|| Error::Unreadable(self.offset_key.to_string()))?,
                written: found.mod_revision(),
            },
        };
        Ok(State {
            revision: response.header().map_or(0, ResponseHeader::revision),
            holder,
            offset,
        })
    }
}

impl Holder {
    pub(crate) fn new(key: &KeyValue) -> Self {
        let term = || {
            let record = Record::parse(key.value())?;
            Some((token(key.create_revision(), record.offset)?, record))
        };
        Self {
            lease: key.lease(),
            term: term(),
        }
    }
}
