//! Who is on each connection, and what every node does with that: it judges reads and watches, and counts requests
//! (`docs/internals/access.md`).

mod rates;
mod staleness;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_machine::{InForce, Party};
use palisade_types::access::{Document, Need, Rights, Verb};
use palisade_types::{Caller, ConnId, Refusal};

pub(crate) use self::rates::Rates;
pub use self::staleness::REVOKED_WITHIN;
pub(crate) use self::staleness::Staleness;
use crate::replica::Replica;
use crate::table::Table;

/// A client's connection.
pub(crate) struct Client {
    pub(crate) party: Party,
    /// It got a session while the cluster's version had no names, so the session may still be anonymous.
    pub(crate) is_early: bool,
}

/// All of them. A connection that was not introduced is anonymous.
pub(crate) struct Clients {
    places: Table<ConnId, usize>,
    /// The first is the anonymous one.
    clients: Vec<Option<Box<Client>>>,
    free: Vec<usize>,
    /// The last connection that was asked for, and its place: requests come in runs.
    last: (ConnId, usize),
}

const PLACED: &str = "a connection's place holds its client";

impl Client {
    fn new(caller: Arc<Caller>) -> Box<Client> {
        Box::new(Client { party: Party::new(caller), is_early: false })
    }
}

impl Clients {
    pub(crate) fn new(hash_seed: u64) -> Clients {
        let clients = Vec::from([Some(Client::new(Arc::new(Caller::anonymous())))]);
        Clients { places: Table::new(hash_seed), clients, free: Vec::new(), last: (ConnId(0), 0) }
    }

    pub(crate) fn open(&mut self, conn: ConnId, caller: Arc<Caller>) {
        self.close(conn);
        let place = self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() - 1
        });
        self.clients[place] = Some(Client::new(caller));
        self.places.insert(conn, place);
        self.last = (conn, place);
    }

    pub(crate) fn close(&mut self, conn: ConnId) {
        if let Some(place) = self.places.remove(conn) {
            self.clients[place] = None;
            self.free.push(place);
            self.last = (conn, 0);
        }
    }

    #[inline(never)]
    fn place(&self, conn: ConnId) -> usize {
        self.places.get(conn).copied().unwrap_or(0)
    }

    #[inline]
    pub(crate) fn get(&mut self, conn: ConnId) -> &mut Client {
        if self.last.0 != conn {
            self.last = (conn, self.place(conn));
        }
        self.clients[self.last.1].as_mut().expect(PLACED)
    }

    pub(crate) fn caller(&self, conn: ConnId) -> &Arc<Caller> {
        self.clients[self.place(conn)].as_ref().expect(PLACED).party.caller()
    }

    pub(crate) fn rights(&mut self, conn: ConnId, in_force: &InForce) -> &Rights {
        self.get(conn).party.rights(in_force)
    }
}

impl Replica {
    /// Whether a connection has a right by the newest document that is applied here.
    pub(crate) fn must(&mut self, conn: ConnId, need: Need<'_>) -> Result<(), Refusal> {
        self.machine.access().map_or(Ok(()), |in_force| self.clients.get(conn).party.must(in_force, need))
    }

    /// The same, where no refusal is sent.
    pub(crate) fn may(&mut self, conn: ConnId, need: Need<'_>) -> bool {
        self.machine.access().is_none_or(|in_force| self.clients.rights(conn, in_force).meet(need))
    }

    /// See [`crate::Shard::status_document`].
    pub(crate) fn status_document(&self) -> Option<&Arc<Document>> {
        self.staleness.unapplied().or(self.machine.access().map(|in_force| &in_force.document))
    }

    /// Whether a document in force lets a connection change the limits. It must then be able to read their revision.
    pub(crate) fn may_set_limits(&mut self, conn: ConnId) -> bool {
        self.machine.access().is_some() && self.may(conn, Need::All(Verb::Access))
    }

    pub(crate) fn shows_status(&self, conn: ConnId) -> Result<(), Refusal> {
        let caller = self.clients.caller(conn);
        if self.is_joining() && self.config.authenticates && !caller.is_admin() {
            // Without a leader's name, or the client would take that node's status for this one's.
            return Err(Refusal::NotLeader { leader: None });
        }
        self.status_document().map_or(Ok(()), |document| document.allows(caller, Need::Status))
    }
}
