//! What TLS adds to a set of sockets: connections leave for their handshakes and come back, and a client is closed
//! when its pass lapses. The slot of a connection that is away stays reserved.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use palisade_tls::{MEMBER_PROTOCOL, STANDBY_PROTOCOL, Side, server_name};
use palisade_types::reply::TlsStatus;
use palisade_types::{Caller, ConnId, NodeId, Time};
use palisade_wire::ProtocolError;

use super::Sockets;
use super::conn::{Conn, Role};
use crate::sys;
use crate::tls::{Denial, Failure, Finished, Guard, Handshakes, Purpose};

/// Clients closed in one turn because their passes have lapsed.
const LAPSES_PER_TURN: usize = 64;
/// The ClientHello of a node, or of a standby, is shorter.
const OWN_HELLO_BYTES: usize = 1 << 10;

/// See the module. The default is that of a node without TLS or tokens.
#[derive(Default)]
pub(crate) struct Secure {
    pub(super) guard: Arc<Guard>,
    /// Present unless TLS is off.
    pub(super) handshakes: Option<Handshakes>,
    /// For the records that any connection sends.
    pub(super) scratch: Vec<u8>,
    /// When to look at the pass of a client.
    reviews: BTreeSet<(Time, ConnId)>,
    /// [`Guard::withdrawals`] when all passes were last looked at.
    withdrawals: u64,
    /// What dialled peers have said in their alerts.
    alerts: BTreeMap<ConnId, Failure>,
    /// Standbys included.
    pub(super) plain_clients: usize,
    pub(super) plain_standbys: BTreeSet<ConnId>,
}

impl Secure {
    pub(crate) fn new(guard: Arc<Guard>, handshakes: Option<Handshakes>) -> Secure {
        Secure { guard, handshakes, ..Secure::default() }
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.reviews.first().map_or(Time::FAR, |(at, _)| *at)
    }

    /// A connection is closed.
    pub(super) fn forget(&mut self, conn: &Conn) {
        self.plain_clients -= usize::from(conn.is_plain_client());
        self.plain_standbys.remove(&conn.id);
        self.stop_reviews(conn);
    }

    /// A client comes from another set. Its pass may have been withdrawn on the way.
    pub(super) fn adopt(&mut self, conn: &Conn, now: Time) {
        self.plain_clients += usize::from(conn.is_plain_client());
        let ends = conn.pass.as_ref().and_then(|pass| pass.ends());
        self.reviews.extend(ends.into_iter().chain([now]).map(|at| (at, conn.id)));
    }

    pub(super) fn stop_reviews(&mut self, conn: &Conn) {
        if let Some(ends) = conn.pass.as_ref().and_then(|pass| pass.ends()) {
            self.reviews.remove(&(ends, conn.id));
        }
    }

    /// A receive has failed. A peer that refuses this node's certificate says so after the handshake.
    pub(super) fn note_failure(&mut self, conn: &Conn, error: &io::Error) {
        if let (Role::Dialled(_), Some(failure)) = (conn.role, Failure::of(error, Side::Client)) {
            self.alerts.insert(conn.id, failure);
        }
    }
}

/// The end of a handshake with a peer that this node has dialled. After a failure the connection is closed.
pub(crate) struct DialEnded {
    pub(crate) id: ConnId,
    pub(crate) node: NodeId,
    pub(crate) address: SocketAddr,
    pub(crate) result: Result<(), Failure>,
}

impl Sockets {
    /// The same set with TLS or tokens.
    pub(crate) fn secured(self, secure: Secure) -> Sockets {
        Sockets { secure, ..self }
    }

    pub(crate) fn guard(&self) -> &Guard {
        &self.secure.guard
    }

    /// Who a client is, from its hello until it is closed.
    pub(crate) fn caller(&self, id: ConnId) -> Option<&Arc<Caller>> {
        match self.get(id) {
            Some(conn) => Some(&conn.pass.as_ref()?.caller),
            None => self.lent(id)?.caller.as_ref(),
        }
    }

    /// The fingerprints of the credentials with which a client was let in.
    pub(crate) fn fingerprints(&self, id: ConnId) -> Option<[Option<u64>; 2]> {
        match self.get(id) {
            Some(conn) => Some(conn.pass.as_ref()?.fingerprints),
            None => self.lent(id)?.fingerprints,
        }
    }

    /// Clients that use this node without TLS.
    pub(crate) fn plain_clients(&self) -> usize {
        self.secure.plain_clients - self.secure.plain_standbys.len()
    }

    /// A client that is in stands by, or no longer does.
    pub(crate) fn count_as_standby(&mut self, id: ConnId, is_standby: bool) {
        let is_plain = self.get(id).is_some_and(Conn::is_plain_client)
            || self.lent(id).is_some_and(|lent| lent.is_plain);
        if is_standby && is_plain {
            self.secure.plain_standbys.insert(id);
        } else {
            self.secure.plain_standbys.remove(&id);
        }
    }

    pub(crate) fn tls_status(&self) -> TlsStatus {
        self.guard().status(self.plain_clients())
    }

    /// Why a dialled peer has closed a connection, if it has said so.
    pub(crate) fn take_alert(&mut self, id: ConnId) -> Option<Failure> {
        self.secure.alerts.remove(&id)
    }

    /// An accepted connection has begun with these bytes of TLS.
    pub(super) fn accept_tls(&mut self, id: ConnId, first: &[u8]) {
        let is_off = self.secure.handshakes.is_none();
        let Some(conn) = self.get_mut(id) else { return };
        if is_off {
            // Any frame tells a TLS client that this is not TLS.
            let (from, text) = (conn.remote, "the connection uses TLS, but `tls` is off on this node");
            ProtocolError { text: text.to_owned() }.encode(&mut conn.out);
            self.guard().refused(&from, text);
            self.metrics.shed.one();
            return self.close_when_sent(id);
        }
        conn.rest = first.to_vec();
        let offers = |name: &[u8]| first.windows(name.len()).take(OWN_HELLO_BYTES).any(|bytes| bytes == name);
        let purpose = match (offers(MEMBER_PROTOCOL), offers(STANDBY_PROTOCOL)) {
            (true, _) => Purpose::Member,
            (false, true) => Purpose::Standby,
            (false, false) => Purpose::Client,
        };
        self.send_away(id, purpose);
    }

    /// Begins TLS on a connection to the peer at this address.
    pub(crate) fn dial_tls(&mut self, id: ConnId, address: &str) {
        let Some(conn) = self.get(id) else { return };
        let host = server_name(address).unwrap_or_else(|| conn.remote.ip().into());
        self.send_away(id, Purpose::Dial(host));
    }

    fn send_away(&mut self, id: ConnId, purpose: Purpose) {
        let is_free = self.get(id).is_some_and(|conn| self.epoll.remove(&conn.stream).is_ok());
        let Some(handshakes) = self.secure.handshakes.as_mut().filter(|_| is_free) else {
            return self.close(id);
        };
        if let Some(conn) = self.slots[Self::slot(id)].take() {
            handshakes.begin(*conn, purpose);
        }
    }

    /// Takes a connection back from its handshake.
    pub(crate) fn take_back(
        &mut self,
        Finished { mut conn, result }: Finished,
        now: Time,
    ) -> Option<DialEnded> {
        let slot = Self::slot(conn.id);
        if conn.role == Role::New {
            // Under a new name its time for the hello begins anew.
            conn.id = self.name(slot);
            self.acceptor.await_hello(conn.id, now);
        }
        let (id, role, address) = (conn.id, conn.role, conn.remote);
        conn.interest = sys::READ;
        let watch =
            |()| self.epoll.add(&conn.stream, sys::READ, id.0).map_err(|error| error.to_string().into());
        let result = result.and_then(watch);
        self.slots[slot] = Some(Box::new(conn));
        match &result {
            // epoll knows nothing of what was decrypted with the handshake.
            Ok(()) => self.resumable.push(id),
            Err(failure) => self.shed(id, &failure.why),
        }
        let Role::Dialled(node) = role else { return None };
        Some(DialEnded { id, node, address, result })
    }

    /// Judges a client at its hello, and keeps who it is.
    ///
    /// # Errors
    /// What the client is told.
    pub(crate) fn authenticate(&mut self, id: ConnId, token: &[u8], now: Time) -> Result<(), Denial> {
        let conn = Self::find(&mut self.slots, id).ok_or("the connection is closed")?;
        let guard = &self.secure.guard;
        guard.note_client(conn.channel());
        let pass = guard.admit(conn.channel(), conn.remote, token, now).inspect_err(|denial| {
            guard.refused(&conn.remote, &denial.text);
            // A proxy without an identity of its own tries whether it may connect without one.
            let is_trial = token.is_empty() && matches!(conn.channel(), crate::tls::Channel::Tls(None));
            if !is_trial && !denial.is_temporary {
                guard.refused_clients.note(now, conn.remote.ip(), &denial.text, denial.unknown_token);
            }
        })?;
        let pass = guard.track(conn.channel(), pass, now);
        self.secure.reviews.extend(pass.ends().map(|ends| (ends, id)));
        conn.pass = Some(Box::new(pass));
        Ok(())
    }

    /// A token or an authority was taken out.
    fn review_passes(&mut self, now: Time) {
        let guard = &self.secure.guard;
        let has_lapsed =
            |conn: &&Conn| conn.pass.as_ref().is_some_and(|pass| guard.lapse(pass, now).is_some());
        self.secure.reviews.extend(
            self.slots.iter().flatten().map(Box::as_ref).filter(has_lapsed).map(|conn| (now, conn.id)),
        );
    }

    /// Closes the connections with nodes whose CA was removed. A node with a newer certificate connects again.
    fn close_distrusted_links(&mut self) {
        let is_distrusted = |conn: &&Conn| {
            let is_of_node = conn.pass.is_none() && conn.role != Role::New;
            is_of_node
                && matches!(conn.channel(), crate::tls::Channel::Tls(Some(proof)) if proof.is_distrusted())
        };
        let links: Vec<_> = self
            .slots
            .iter()
            .flatten()
            .map(Box::as_ref)
            .filter(is_distrusted)
            .map(|conn| (conn.id, conn.remote))
            .collect();
        for (id, remote) in links {
            tracing::info!(%remote, "closing a connection with a node whose CA is no longer trusted");
            self.close(id);
        }
    }

    /// Closes some of the clients whose passes have lapsed. Their sessions stay, and can be attached again.
    /// Call it before the sockets are read: the core may have stood still while a pass lapsed.
    pub(crate) fn close_lapsed(&mut self, now: Time) {
        let withdrawals = self.guard().withdrawals();
        if std::mem::replace(&mut self.secure.withdrawals, withdrawals) != withdrawals {
            self.review_passes(now);
            self.close_distrusted_links();
        }
        for _ in 0..LAPSES_PER_TURN {
            if now < self.secure.next_deadline() {
                return;
            }
            let Some((_, id)) = self.secure.reviews.pop_first() else { return };
            let Some(Conn { pass: Some(pass), remote, .. }) = self.get(id) else { continue };
            if let Some(why) = self.guard().lapse(pass, now) {
                self.guard().refused(&format_args!("{remote} ({})", pass.caller), &why);
                self.shed(id, why);
            }
        }
    }
}
