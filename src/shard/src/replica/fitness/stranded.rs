//! The clients that wait at a follower, and say that they do not reach its leader.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;

use palisade_types::{ConnId, Term, Time};
use palisade_wire::UNREACHED_HOLDS;

/// A client counts once however many connections it has, and a connection speaks for one client.
#[derive(Debug, Default)]
pub(super) struct Stranded {
    /// Whose leader they speak of.
    term: Term,
    /// The client of each connection, and when its word lapses.
    reports: BTreeMap<ConnId, (u64, Time)>,
    /// How many of them each client has.
    clients: BTreeMap<u64, u32>,
}

impl Stranded {
    pub(super) fn add(&mut self, now: Time, term: Term, conn: ConnId, client: u64) {
        self.follow(term);
        self.forget(conn);
        self.reports.insert(conn, (client, now + UNREACHED_HOLDS));
        *self.clients.entry(client).or_default() += 1;
    }

    pub(super) fn forget(&mut self, conn: ConnId) {
        if let Some((client, _)) = self.reports.remove(&conn) {
            drop_one(&mut self.clients, client);
        }
    }

    /// The connections for which `is_void` holds are forgotten until they report again.
    pub(super) fn count(&mut self, now: Time, term: Term, is_void: impl Fn(ConnId) -> bool) -> usize {
        self.follow(term);
        for (_, (client, _)) in
            self.reports.extract_if(.., |conn, (_, lapses)| now >= *lapses || is_void(*conn))
        {
            drop_one(&mut self.clients, client);
        }
        self.clients.len()
    }

    fn follow(&mut self, term: Term) {
        if self.term != term {
            *self = Stranded { term, ..Stranded::default() };
        }
    }
}

fn drop_one(clients: &mut BTreeMap<u64, u32>, client: u64) {
    if let Entry::Occupied(mut reports) = clients.entry(client) {
        *reports.get_mut() -= 1;
        if *reports.get() == 0 {
            reports.remove();
        }
    }
}
