//! Clients on their way in, and what all that are in are told: who leads, and who belongs to the cluster. Some in
//! each turn, after the log, the peers and those who have asked for something. The shard's admission queue decides who.

use palisade_shard::Shard;
use palisade_shard::admission_queue::Admission;
use palisade_types::health::{Reason, Trouble};
use palisade_types::{ClusterIdentity, ConnId, Explain, Term, Time};
use palisade_wire::{ClientHello, Errand, Frame, HelloRefused, Push, RefusedReason};

use super::{Clients, Followed, rights};
use crate::group::Group;
use crate::sockets::conn::{Conn, Role};
use crate::sockets::{Order, Sockets};

/// Clients let in or turned away in one turn.
const ADMISSIONS_PER_TURN: usize = 64;
/// Slots of connections looked at in one turn, to tell clients of the members.
const SLOTS_PER_TURN: usize = 256;
/// When a client may come again whose name has all its connections. Each attempt costs the node a handshake.
const QUOTA_RETRY_MS: u32 = 2_000;

impl Clients {
    /// A client has introduced itself: it joins the queue, or is relayed.
    pub(crate) fn on_hello(
        &mut self,
        id: ConnId,
        frame: &Frame<'_>,
        followed: Followed,
        now: Time,
        sockets: &mut Sockets,
    ) {
        let Some(version) = sockets.negotiate(id, frame) else { return };
        let (hello, purpose) = match ClientHello::decode_with_errand(frame) {
            Ok(hello) => hello,
            Err(error) => return sockets.refuse(id, RefusedReason::Malformed, error.to_string()),
        };
        // Before the cluster is compared, so that a stranger does not learn which cluster this is.
        if let Err(denial) = sockets.authenticate(id, &hello.credentials, now) {
            let needs_tls = sockets.get(id).is_some_and(|conn| sockets.guard().needs_tls(conn.channel()));
            let reason = match needs_tls {
                true => RefusedReason::NeedsTls,
                // Clients try again after this one, and keep their sessions.
                false if denial.is_temporary => RefusedReason::Stopping,
                false => RefusedReason::Credentials,
            };
            return sockets.refuse(id, reason, denial.text);
        }
        if hello.cluster.is_some_and(|cluster| cluster != self.hello.cluster) {
            let cluster = match self.hello.identity {
                Some(identity) => format!("cluster {identity}"),
                None => "a cluster that is still forming".to_owned(),
            };
            let text = format!(
                "this node belongs to {cluster} ({}), but the client expects another cluster",
                self.cluster_name
            )
            .hint(
                "check that all endpoints belong to one cluster (nodes that were restored from different \
                 backups form separate clusters)",
            );
            return sockets.refuse(id, RefusedReason::Cluster, text);
        }
        if let Some(Errand::Relay { leader }) = purpose {
            return self.relay(id, (leader, followed), !hello.credentials.is_empty(), sockets);
        }
        sockets.introduce(id, Role::Waiting);
        if let Some(conn) = sockets.get_mut(id) {
            conn.version = version;
            conn.is_visitor = purpose == Some(Errand::Visit);
            conn.is_standby = purpose == Some(Errand::StandBy);
        }
        self.metrics.client_handshakes.one();
        self.queue.arrive(now, id, purpose);
    }

    /// A connection has ended that was in, or in the queue.
    pub(crate) fn on_closed(&mut self, id: ConnId) {
        self.queue.closed(id);
    }

    /// Keeps the members in the hello current, and tells the connected clients of a change.
    pub(crate) fn follow_members(&mut self, group: &Group) {
        if group.shard().is_some_and(|shard| self.announcement.follow(shard)) {
            self.update_hello();
            self.telling_members = Some(0);
        }
        self.hello.members_at = self.announcement.position();
    }

    pub(super) fn update_hello(&mut self) {
        self.hello.members = self.announcement.members().to_vec();
        self.hello.members_at = self.announcement.position();
        self.addresses.announce(&self.hello);
    }

    /// The cluster is formed: its ID goes into every greeting.
    pub(crate) fn on_formed(&mut self, identity: ClusterIdentity) {
        self.hello.identity = Some(identity);
    }

    pub(crate) fn queued(&self) -> usize {
        self.queue.in_line()
    }

    pub(crate) fn standbys(&self) -> usize {
        self.queue.standbys()
    }

    /// Whether somebody is to be let in or told something.
    pub(crate) fn has_work(&self) -> bool {
        self.queue.has_line() || self.queue.is_telling() || self.telling_members.is_some()
    }

    /// Lets in some of those who wait, tells some of those who are in what is new, and looks after pending connections.
    pub(crate) fn admit(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) {
        if let Some(shard) = group.shard() {
            self.queue.note_leader(shard.raft().term(), shard.leader());
        }
        if sockets.take_shortage() {
            self.relieve_shortage(now, sockets, group);
        }
        if self.has_work() {
            self.admit_some(now, sockets, group);
            self.tell_some(now, sockets);
            self.flush(sockets);
        }
        sockets.set_spare(self.queue.places_left());
        sockets.tend_pending(now);
    }

    /// Closes as many standbys as clients are let in in a turn.
    fn relieve_shortage(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) {
        for _ in 0..ADMISSIONS_PER_TURN {
            let Some(dismissal) = self.queue.dismiss(now) else { break };
            self.carry_out_admission(dismissal, now, sockets, group);
        }
        self.flush(sockets);
    }

    fn admit_some(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) {
        if let Some(policy) = group.shard().and_then(Shard::status_document) {
            self.queue.check_permissions(|conn| rights::has_any(conn, policy, sockets));
        }
        for _ in 0..ADMISSIONS_PER_TURN {
            let Some(admission) = self.queue.admit(now) else { return };
            self.carry_out_admission(admission, now, sockets, group);
        }
    }

    fn carry_out_admission(
        &mut self,
        admission: Admission,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        match admission {
            Admission::Enter { conn, instead_of } => {
                if let Some(other) = instead_of {
                    let why = "closed to admit another client, because this node is at its connection limit";
                    self.order(other, Order::Shed(other, why), now, sockets);
                }
                if let Some(refusal) = rights::over_quota(conn, sockets, group) {
                    self.queue.closed(conn);
                    let text = refusal.hint("close unused clients, which `palisade usage` counts");
                    return sockets.refuse_until(
                        conn,
                        HelloRefused { reason: RefusedReason::Full, text },
                        Some(QUOTA_RETRY_MS),
                    );
                }
                self.greet(conn, sockets, group);
                rights::identify(conn, now, sockets, group);
                if let Some(orders) = self.cores.of(conn) {
                    orders.extend(sockets.lend(conn).map(Order::Adopt));
                }
            }
            Admission::TurnAway { conn, retry_after_ms } => self.turn_away(conn, retry_after_ms, sockets),
            Admission::Dismiss { conn, retry_after_ms } => {
                self.metrics.standbys_shed.one();
                self.order(conn, Order::Dismiss(conn, retry_after_ms), now, sockets);
            }
        }
    }

    fn greet(&mut self, id: ConnId, sockets: &mut Sockets, group: &Group) {
        sockets.introduce(id, Role::Client);
        tracing::debug!(conn = %id, caller = ?sockets.caller(id), "accepted a client");
        let Some(&Conn { version, is_standby, .. }) = sockets.get(id) else { return };
        sockets.count_as_standby(id, is_standby);
        (self.hello.version, self.hello.leader) = (version, group.shard().and_then(Shard::leader));
        self.hello.term = group.shard().map_or(Term(0), |shard| shard.raft().term());
        if let Some(out) = sockets.out(id) {
            self.hello.encode(out);
        }
    }

    /// The warning of a node that has no room for new clients.
    pub(crate) fn limit_warning(&self) -> Option<Trouble> {
        let text = || {
            "this node is at its connection limit, and rejects new clients"
                .hint("raise `connections_max` or the limit on open files")
        };
        (self.queue.is_full() && self.queue.standbys() == 0).then(|| Reason::Limit.because(text()))
    }

    fn turn_away(&self, id: ConnId, retry_after_ms: u32, sockets: &mut Sockets) {
        if sockets.get(id).is_some_and(|conn| conn.is_standby) {
            self.metrics.standbys_shed.one();
        } else {
            self.metrics.told_to_come_again.one();
            self.metrics.shed.one();
        }
        let why = match self.queue.is_full() {
            true => "this node is at its connection limit (`connections_max`, or the limit on open files)",
            false => "clients are connecting faster than this node can accept them",
        };
        let text = why.hint(format!("try another node, or retry in {retry_after_ms} ms"));
        let refused = HelloRefused { reason: RefusedReason::Full, text };
        sockets.refuse_until(id, refused, Some(retry_after_ms));
    }

    fn tell_some(&mut self, now: Time, sockets: &mut Sockets) {
        if self.queue.is_telling() {
            let (news, clients) = self.queue.tell();
            self.tell(clients, &news, now, sockets);
        }
        if let Some(at) = self.telling_members {
            let (clients, next) = sockets.clients_from(at, SLOTS_PER_TURN);
            self.telling_members = next;
            self.tell(clients, &self.announcement.push(), now, sockets);
        }
    }

    fn tell(&mut self, clients: Vec<ConnId>, push: &Push, now: Time, sockets: &mut Sockets) {
        for conn in clients {
            self.order(conn, Order::Push { conn, push: push.clone(), is_signed: false }, now, sockets);
        }
    }
}
