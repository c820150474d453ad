//! The effects and responses of a random history, and the checks of the guarantees.

use std::collections::HashMap;
use std::sync::Mutex;

use mainstay::{Executed, Rejection, StackError};

use crate::fixtures::{CallResult, Request};

/// An effect of a handler that cannot be undone.
#[derive(Clone, Debug)]
pub(crate) struct Effect {
    pub(crate) client: u64,
    pub(crate) tenant: &'static str,
    pub(crate) key: String,
    pub(crate) body: &'static str,
    pub(crate) attempt: u64,
}

pub(crate) const BODIES: [&str; 3] = ["pay 5", "pay 5", "pay 6"];
pub(crate) const KEYS: [&str; 2] = ["k-1", "k-2"];
pub(crate) const TENANTS: [&str; 2] = ["acme", "apex"];
/// The effects, responses and purges of a history.
#[derive(Default)]
pub(crate) struct HistoryLog {
    pub(crate) effects: Mutex<Vec<Effect>>,
    pub(crate) results: Mutex<Vec<(u64, Request, CallResult)>>,
    pub(crate) purges: Mutex<HashMap<(&'static str, String), usize>>,
}

impl HistoryLog {
    pub(crate) fn check(&self, is_once: bool) {
        let effects = self.effects.lock().unwrap();
        let results = self.results.lock().unwrap();
        let purges = self.purges.lock().unwrap();
        for tenant in TENANTS {
            for key in KEYS {
                let key = key.to_owned();
                let renewed = purges.get(&(tenant, key.clone())).copied().unwrap_or(0);
                let for_key = effects
                    .iter()
                    .filter(|e| e.tenant == tenant && e.key == key);
                let for_key: Vec<_> = for_key.collect();
                let mut by_attempt = HashMap::<u64, usize>::new();
                for effect in &for_key {
                    assert!(effect.attempt > 0);
                    *by_attempt.entry(effect.attempt).or_default() += 1;
                }
                // At most one effect for each attempt. A purge allows one more.
                assert!(
                    by_attempt.values().all(|many| *many <= 1 + renewed),
                    "{for_key:?}"
                );
                if is_once {
                    assert!(for_key.len() <= 1 + renewed, "{for_key:?}");
                }
                if renewed == 0 {
                    let same = for_key.iter().all(|effect| effect.body == for_key[0].body);
                    assert!(same, "the fingerprint was not compared: {for_key:?}");
                }
                let of_key = |request: &Request| {
                    request.tenant == Some(tenant) && request.key.as_deref() == Some(&key)
                };
                let mut texts = results
                    .iter()
                    .filter(|(_, request, _)| of_key(request))
                    .filter_map(|(_, _, result)| result.as_ref().ok())
                    .map(|response| response.text.as_str());
                if is_once && renewed == 0 {
                    let first = texts.next();
                    assert!(
                        texts.all(|text| Some(text) == first),
                        "two different responses: {results:?}"
                    );
                }
            }
        }
        for (client, request, result) in results.iter() {
            let ran = effects.iter().any(|effect| effect.client == *client);
            match result {
                Ok(response) => {
                    let text = response.text.trim_start_matches("huge ");
                    let is_own = text.split('#').next() == Some(claim_of(request).as_str());
                    assert!(is_own, "wrong response: {request:?} {response:?}");
                    let author = text.split('#').nth(1).unwrap();
                    let author: u64 = author.parse().unwrap();
                    assert_eq!(response.is_replay, author != *client, "{response:?}");
                    let has_run = effects.iter().any(|effect| effect.client == author);
                    assert!(has_run, "nothing ran: {response:?}");
                }
                Err(error) => {
                    let executed = error.rejection().map(Rejection::executed);
                    let is_denied = executed == Some(Executed::No);
                    assert!(!(ran && is_denied), "reported as not run: {error}");
                }
            }
        }
    }
}

pub(crate) fn claim_of(request: &Request) -> String {
    let key = request.key.as_deref().unwrap();
    format!("{}/{key}/{}", request.tenant.unwrap(), request.body)
}
