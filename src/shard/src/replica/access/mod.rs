//! Who is on each connection, and what every node does with that: it judges reads and watches, and counts requests
//! (`docs/internals/access.md`).

mod exchange;
mod meters;
mod quotas;
mod rates;
mod staleness;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_machine::{InForce, Party};
use palisade_types::access::{Document, Need, Rights, Verb};
use palisade_types::usage::AccountKind;
use palisade_types::{Caller, ConnId, Refusal, Time};

use self::exchange::Exchange;
pub use self::exchange::MeterPage;
pub(crate) use self::exchange::take_page;
use self::meters::{MeterId, Meters};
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
    meter: MeterId,
    watches: u64,
    /// Before this time, a refusal for the client's rate is not explained again.
    explains_at: Time,
}

/// All of them. A connection that was not introduced is anonymous.
pub(crate) struct Clients {
    places: Table<ConnId, usize>,
    /// The first is the anonymous one.
    clients: Vec<Option<Box<Client>>>,
    free: Vec<usize>,
    /// The last connection that was asked for, and its place: requests come in runs.
    last: (ConnId, usize),
    pub(crate) meters: Meters,
    pub(crate) exchange: Exchange,
    /// The policy by which the meters are charged.
    policy: Option<Arc<Document>>,
}

const PLACED: &str = "a connection's place holds its client";

impl Client {
    fn new(caller: Arc<Caller>, meter: MeterId) -> Box<Client> {
        Box::new(Client {
            party: Party::new(caller),
            is_early: false,
            meter,
            watches: 0,
            explains_at: Time::ZERO,
        })
    }
}

impl Clients {
    pub(crate) fn new(hash_seed: u64) -> Clients {
        let mut meters = Meters::default();
        let clients = Vec::from([Some(Client::new(Arc::new(Caller::anonymous()), meters.unlisted()))]);
        let places = Table::new(hash_seed);
        Clients {
            places,
            clients,
            free: Vec::new(),
            last: (ConnId(0), 0),
            meters,
            exchange: Exchange::default(),
            policy: None,
        }
    }

    /// The meter of a caller's name. Without a policy, anonymous callers have one for each IP address.
    fn meter_of(&mut self, caller: &Arc<Caller>) -> MeterId {
        let address = caller.address().filter(|_| caller.is_anonymous() && self.policy.is_none());
        let meter = match address.and_then(|address| address.rsplit_once(':')) {
            Some((ip, _)) => self.meters.of(AccountKind::Address, ip),
            None => self.meters.of(AccountKind::Name, caller.name()),
        };
        self.meters[meter].caller = Some(Arc::clone(caller));
        meter
    }

    /// Adds a connection and its watches to its meter (1), or subtracts them (-1).
    fn charge(&mut self, client: &Client, sign: i64) {
        let meter = &mut self.meters[client.meter];
        meter.connections = meter.connections.saturating_add_signed(sign);
        meter.watches = meter.watches.saturating_add_signed(sign * client.watches.cast_signed());
    }

    /// Takes note of a new policy. The first one puts all anonymous connections into one account.
    fn follow(&mut self, document: &Arc<Document>) {
        self.meters.reset_for_policy();
        if self.policy.replace(Arc::clone(document)).is_some() {
            return;
        }
        let mut clients = core::mem::take(&mut self.clients);
        for client in clients.iter_mut().skip(1).flatten() {
            self.charge(client, -1);
            client.meter = self.meter_of(client.party.caller());
            self.charge(client, 1);
        }
        self.clients = clients;
    }

    pub(crate) fn open(&mut self, conn: ConnId, caller: Arc<Caller>) {
        self.close(conn);
        let place = self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() - 1
        });
        let meter = self.meter_of(&caller);
        let client = Client::new(caller, meter);
        self.charge(&client, 1);
        self.clients[place] = Some(client);
        self.places.insert(conn, place);
        self.last = (conn, place);
    }

    pub(crate) fn close(&mut self, conn: ConnId) {
        if let Some(place) = self.places.remove(conn) {
            let client = self.clients[place].take().expect(PLACED);
            self.charge(&client, -1);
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
        self.with_meters(conn).0
    }

    #[inline]
    fn with_meters(&mut self, conn: ConnId) -> (&mut Client, &mut Meters) {
        if self.last.0 != conn {
            self.last = (conn, self.place(conn));
        }
        (self.clients[self.last.1].as_mut().expect(PLACED), &mut self.meters)
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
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
