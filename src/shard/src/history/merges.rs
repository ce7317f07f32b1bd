//! Searches whose answers have gaps, and which therefore wait for the pages of other nodes.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::history::HistoryPage;
use palisade_types::{NodeId, Time};

use super::{Message, Search};

/// How long a search waits for other nodes.
const PATIENCE: Duration = Duration::from_secs(1);
/// For so long, no search waits for a node that was late. Otherwise that node would delay every page of a long answer.
const PASSED_OVER_FOR: Duration = Duration::from_secs(5);

struct Merge<T> {
    search: Search,
    asker: T,
    awaited: Vec<NodeId>,
    until: Time,
}

/// `T` says where an answer goes.
pub struct Merges<T> {
    open: BTreeMap<u64, Merge<T>>,
    number: u64,
    late_until: BTreeMap<NodeId, Time>,
}

impl<T> Merges<T> {
    /// The first number must be random, so that no search gets a page that was meant for an earlier process.
    pub fn new(number: u64) -> Merges<T> {
        Merges { open: BTreeMap::new(), number, late_until: BTreeMap::new() }
    }

    /// Takes a search that has run on this node. Returns what to send to each of the peers, if anything.
    pub fn begin(&mut self, now: Time, search: Search, asker: T, peers: &[NodeId]) -> Option<Message> {
        self.number = self.number.wrapping_add(1);
        self.late_until.retain(|_, until| now < *until);
        let message = search.open_question().map(|it| Message::Ask(self.number, it.clone()));
        let awaited = peers.iter().copied().filter(|peer| !self.late_until.contains_key(peer)).collect();
        self.open.insert(self.number, Merge { search, asker, awaited, until: now + PATIENCE });
        message
    }

    pub fn hear(&mut self, from: NodeId, number: u64, page: HistoryPage) {
        let Some(Merge { search, awaited, .. }) = self.open.get_mut(&number) else { return };
        awaited.retain(|peer| *peer != from);
        if let Some(rows) = search.open_question().map(|it| it.query.rows as usize) {
            search.page.merge(page, rows);
        }
    }

    /// The searches that have no gaps, or nobody left to wait for, or no time.
    pub fn finished(&mut self, now: Time) -> Vec<(Search, T)> {
        let is_finished = |_: &u64, it: &mut Merge<T>| {
            if now >= it.until {
                self.late_until.extend(it.awaited.drain(..).map(|peer| (peer, now + PASSED_OVER_FOR)));
            }
            it.awaited.is_empty() || it.search.open_question().is_none()
        };
        self.open.extract_if(.., is_finished).map(|(_, it)| (it.search, it.asker)).collect()
    }

    pub fn next_deadline(&self) -> Time {
        self.open.values().map(|it| it.until).min().unwrap_or(Time::FAR)
    }
}
