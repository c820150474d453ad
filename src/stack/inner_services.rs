//! Caches the services that one key's stack has built, one for each inner service.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::mem;
use std::ptr;
use std::sync::{Arc, Weak};

use crate::sync::Lock;

/// The services of one key, indexed by the id of their inner service. axum makes an inner service
/// for each route of each connection.
#[derive(Default)]
pub(super) struct Services {
    /// Stored outside the map, so that a client, which has one inner service, allocates no map.
    first: Option<(usize, AnyService)>,
    /// Each key has this map, and an empty `BTreeMap` is half the size of an empty `HashMap`.
    others: BTreeMap<usize, AnyService>,
}

type AnyService = Box<dyn Any + Send>;

impl Services {
    pub(super) fn get(&self, number: usize) -> Option<&AnyService> {
        match &self.first {
            Some((first, service)) if *first == number => Some(service),
            _ => self.others.get(&number),
        }
    }

    pub(super) fn insert(&mut self, number: usize, service: AnyService) {
        if self.first.is_none() {
            self.first = Some((number, service));
        } else {
            self.others.insert(number, service);
        }
    }

    fn remove(&mut self, number: usize) -> Option<AnyService> {
        match self.first.take_if(|(first, _)| *first == number) {
            Some((_, service)) => Some(service),
            None => self.others.remove(&number),
        }
    }
}

/// Identifies an inner service and its clones. Dropping it removes their cached services from all
/// keys.
#[derive(Default)]
pub(super) struct InnerId {
    keys: Lock<Vec<Weak<Lock<Services>>>>,
}

impl InnerId {
    /// Returns this value's address as its id. The address cannot be reused before `drop` has
    /// removed the cached services.
    pub(super) fn number(&self) -> usize {
        ptr::from_ref(self).addr()
    }

    pub(super) fn add_key(&self, services: &Arc<Lock<Services>>) {
        let mut keys = self.keys.lock();
        if keys.len() == keys.capacity() {
            keys.retain(|key| key.strong_count() > 0);
            // Reserve spare capacity. Otherwise, with a full key table, each new key would scan the
            // list.
            let live = keys.len();
            keys.reserve(live);
        }
        keys.push(Arc::downgrade(services));
    }
}

impl Drop for InnerId {
    fn drop(&mut self) {
        let keys = mem::take(&mut *self.keys.lock());
        for services in keys.iter().filter_map(Weak::upgrade) {
            let service = services.lock().remove(self.number());
            // Dropped outside the lock, because closing a transport can be slow.
            drop(service);
        }
    }
}

impl fmt::Debug for InnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InnerId").finish_non_exhaustive()
    }
}
