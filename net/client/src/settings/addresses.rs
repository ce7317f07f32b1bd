//! The members' addresses, shared by all tasks of a client or proxy.
//!
//! A task learns of a membership change only through its own connections. A task that starts later, or that was idle
//! during the change, would otherwise know only the configured endpoints.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use palisade_client_core::{Driven, Learned};
use palisade_wire::ServerHello;

use crate::settings::choice::Choice;

/// What the tasks with the same endpoints have learned about the members. Clones share the content.
#[derive(Clone, Debug, Default)]
pub struct AddressBook(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Rises with each change, so that a task needs no lock to see that nothing is new.
    version: AtomicU64,
    content: Mutex<Content>,
    choice: Choice,
}

#[derive(Debug, Default)]
struct Content {
    learned: Learned,
    /// The nodes of the first list that a task has received.
    first_nodes: BTreeSet<String>,
}

/// The versions of the book and of a task's pure client at their last exchange.
#[derive(Default, PartialEq)]
pub(crate) struct Seen {
    book: u64,
    client: u64,
}

impl AddressBook {
    fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.content.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn choice(&self) -> &Choice {
        &self.0.choice
    }

    /// Records the members in the hello of the node in whose process the tasks run.
    pub fn announce(&self, hello: &ServerHello) {
        let mut content = self.lock();
        content.learned.announce(hello);
        self.0.version.fetch_add(1, Ordering::Relaxed);
    }

    /// Passes news in both directions. Returns whether there was any.
    pub(crate) fn exchange(&self, client: &mut impl Driven, seen: &mut Seen) -> bool {
        let version = || self.0.version.load(Ordering::Relaxed);
        if *seen == (Seen { book: version(), client: client.learned_version() }) {
            return false;
        }
        let mut content = self.lock();
        if seen.book != version() {
            client.learn(&content.learned);
        }
        if seen.client != client.learned_version() {
            content.learned = client.learned();
            if content.first_nodes.is_empty() {
                content.first_nodes = content.learned.nodes();
            }
            self.0.version.fetch_add(1, Ordering::Relaxed);
        }
        *seen = Seen { book: version(), client: client.learned_version() };
        true
    }

    /// See [`crate::Client::current_endpoints`].
    pub(crate) fn endpoints(&self, given: &[String]) -> Vec<String> {
        let Content { learned, first_nodes } = &*self.lock();
        if learned.nodes() == *first_nodes { given.to_vec() } else { learned.endpoints(given) }
    }
}
