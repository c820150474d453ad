//! Warns if two `in_process` elections of one name lead at once.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::telemetry::{Labels, warning};
use crate::value::Name;

use super::Term;

/// Limits the memory and the log of a program that creates its names from requests.
const WARNINGS_MAX: usize = 32;

static LEADERS: LazyLock<Mutex<Leaders>> = LazyLock::new(Mutex::default);

#[derive(Debug, Default)]
struct Leaders {
    /// The latest term of each name that has a leader.
    terms: HashMap<NameOnRuntime, Term>,
    warned: Vec<NameOnRuntime>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct NameOnRuntime {
    name: Name,
    /// The thread of a current-thread runtime. tokio 1.47 has no id of a runtime, so all
    /// multi-thread runtimes count as one.
    thread: Option<ThreadId>,
}

/// Lists the term of an `in_process` election, until this value is dropped.
#[derive(Debug)]
pub(super) struct ListedTerm {
    key: NameOnRuntime,
    term: Term,
}

impl ListedTerm {
    /// Lists `term`, and warns if another election of this name leads. Call it in the driver.
    pub(super) fn new(name: Name, term: Term) -> Self {
        let has_one_thread = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let thread = has_one_thread.then(|| thread::current().id());
        let key = NameOnRuntime { name, thread };
        let should_warn = leaders().add(&key, &term);
        if should_warn {
            warning(
                &Labels::new("election", key.name.clone()),
                "two `in_process` elections of one name lead at once",
                format_args!(
                    "each call of `in_process` creates a separate lock; create the election once, \
                     and give each task a clone"
                ),
            );
        }
        Self { key, term }
    }
}

impl Drop for ListedTerm {
    fn drop(&mut self) {
        let mut leaders = leaders();
        let latest = leaders.terms.get(&self.key);
        if latest.is_some_and(|latest| Arc::ptr_eq(&latest.shared, &self.term.shared)) {
            leaders.terms.remove(&self.key);
        }
    }
}

impl Leaders {
    /// Adds a term. Returns true if it needs a warning.
    fn add(&mut self, key: &NameOnRuntime, term: &Term) -> bool {
        let other = self.terms.insert(key.clone(), term.clone());
        // `is_valid` would read this runtime's clock, and could so end another runtime's term.
        let both_lead = other.is_some_and(|other| !other.ended_early());
        if !both_lead || self.warned.len() >= WARNINGS_MAX || self.warned.contains(key) {
            return false;
        }
        self.warned.push(key.clone());
        true
    }
}

fn leaders() -> MutexGuard<'static, Leaders> {
    LEADERS.lock().unwrap_or_else(PoisonError::into_inner)
}
