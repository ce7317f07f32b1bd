//! Clients on their way in, and what all that are in are told: who leads, and who belongs to the cluster. Some in
//! each turn, after the log, the peers and those who have asked for something; who, decides
//! [`palisade_shard::reception`].

use palisade_shard::Shard;
use palisade_shard::reception::Admission;
use palisade_types::{ConnId, Time};
use palisade_wire::{
    ClientHello, FRAME_BYTES_MAX, Frame, HelloRefused, Push, RefusedReason, ServerHello, VERSION_ERRANDS,
    VERSION_MAX, VERSION_MEMBERS, VERSION_MIN, common_version,
};

use crate::node::Core;
use crate::sockets::conn::Role;

/// Clients let in or turned away in one turn.
const ADMISSIONS_PER_TURN: usize = 64;
/// Places of connections looked at in one turn, to tell clients of the members.
const LOOKS_PER_TURN: usize = 256;

impl Core {
    /// A client has introduced itself: it waits in line.
    pub(crate) fn client_hello(&mut self, id: ConnId, frame: &Frame<'_>, now: Time) {
        let (hello, errand) = match ClientHello::decode_with_errand(frame) {
            Ok(hello) => hello,
            Err(error) => return self.refuse(id, RefusedReason::Malformed, error.to_string()),
        };
        // First, so that a stranger does not learn which cluster this is.
        if let Err(text) = self.sockets.authenticate(id, &hello.credentials, now) {
            return self.refuse(id, RefusedReason::Credentials, text);
        }
        let identity = self.members.identity();
        let Some(version) = common_version(hello.version_min, hello.version_max) else {
            let text = format!("this node speaks protocol versions {VERSION_MIN} to {VERSION_MAX}");
            return self.refuse(id, RefusedReason::Version, text);
        };
        if hello.cluster.is_some_and(|c| c != identity.cluster) {
            let text = format!(
                "this is cluster {} ({}): the endpoints name nodes of several; those restored from a backup without the \
                 same --as-of are not one cluster",
                identity.cluster, identity.cluster_name
            );
            return self.refuse(id, RefusedReason::Cluster, text);
        }
        self.sockets.introduce(id, Role::Waiting);
        if let Some(conn) = self.sockets.get_mut(id) {
            conn.version = version;
        }
        self.reception.arrive(now, id, version, errand);
    }

    /// Whether somebody is to be let in or told something.
    pub(crate) fn has_clients_to_receive(&self) -> bool {
        self.reception.has_line() || self.reception.is_telling() || self.telling_members.is_some()
    }

    /// Lets in some of those who wait, tells some of those who are in what is new, and looks after the door.
    pub(crate) fn receive_clients(&mut self, now: Time) {
        if let Some(shard) = &mut self.shard {
            self.reception.note_leader(shard.raft().term(), shard.leader());
            shard.note_crowd(self.reception.expects_crowd(self.sockets.clients_in_handshakes()));
        }
        if self.has_clients_to_receive() {
            self.admit_some(now);
            self.tell_some();
            self.flush();
        }
        self.sockets.lend_places(self.reception.places_left());
        self.sockets.tend_door(now);
    }

    fn admit_some(&mut self, now: Time) {
        for _ in 0..ADMISSIONS_PER_TURN {
            match self.reception.admit(now) {
                Some(Admission::Enter { conn, instead_of }) => {
                    if let Some(visitor) = instead_of {
                        self.shed_client(visitor, "it makes room for a client that has a session");
                    }
                    self.greet(conn);
                    self.identify(conn, now);
                    self.place_client(conn);
                }
                Some(Admission::TurnAway { conn, retry_after_ms }) => self.turn_away(conn, retry_after_ms),
                None => return,
            }
        }
    }

    fn greet(&mut self, id: ConnId) {
        self.sockets.introduce(id, Role::Client);
        tracing::debug!(conn = %id, caller = ?self.sockets.caller(id), "a client is let in");
        let Some(version) = self.sockets.get(id).map(|conn| conn.version) else { return };
        let identity = self.members.identity();
        let answer = ServerHello {
            version,
            node: identity.node,
            cluster: identity.cluster,
            shards: identity.shards,
            leader: self.shard.as_ref().and_then(Shard::leader),
            members: self.settings.members.clone(),
            frame_bytes_max: FRAME_BYTES_MAX as u32,
            inflight_max: self.settings.in_flight,
            election_timeout_ms: self.settings.election_min_ms,
        };
        if let Some(out) = self.sockets.out(id) {
            answer.encode(out);
        }
    }

    fn turn_away(&mut self, id: ConnId, retry_after_ms: u32) {
        self.metrics.told_to_come_again.one();
        let why = match self.reception.is_full() {
            true => {
                "this node has as many clients as it takes (`connections_max`, or its limit on open files)"
            }
            false => "more clients come to this node at once than it can let in soon",
        };
        let text = format!("{why}: try another node, or come again in {retry_after_ms} ms");
        // Earlier versions read no time.
        let knows_time = self.sockets.get(id).is_some_and(|conn| conn.version >= VERSION_ERRANDS);
        let refused = HelloRefused { reason: RefusedReason::Full, text };
        self.refuse_until(id, refused, knows_time.then_some(retry_after_ms));
    }

    fn tell_some(&mut self) {
        if self.reception.is_telling() {
            let (leader, clients) = self.reception.tell();
            self.push_to(clients, &Push::LeaderChanged { leader });
        }
        if let Some(at) = self.telling_members {
            let (clients, next) = self.sockets.clients_from(at, LOOKS_PER_TURN, VERSION_MEMBERS);
            self.telling_members = next;
            self.push_to(clients, &Push::MembersChanged { members: self.settings.members.clone() });
        }
    }

    fn push_to(&mut self, clients: Vec<ConnId>, push: &Push) {
        clients.into_iter().for_each(|conn| self.push(conn, push.clone()));
    }
}
