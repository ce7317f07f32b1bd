//! A client that was let in moves to the set of a socket core. It keeps its number, and its slot here stays reserved
//! until that core has closed it.

use std::io;
use std::sync::Arc;

use palisade_shard::CoreId;
use palisade_types::{Caller, ConnId, Time};

use super::conn::{Conn, Role};
use super::{Secure, Sockets};

/// A socket core is handed so many bytes of a connection's events before it has to say that they are sent.
const EVENT_BYTES_MAX: usize = 256 << 10;

/// What the lender still knows of a client.
pub(super) struct Lent {
    pub(super) id: ConnId,
    pub(super) caller: Option<Arc<Caller>>,
    pub(super) fingerprints: Option<[Option<u64>; 2]>,
    pub(super) is_plain: bool,
    /// Of events, since it was last asked to confirm them.
    event_bytes: usize,
}

impl Sockets {
    /// An empty set for a socket core, with the limits, the guard and the signer of this one.
    pub(crate) fn borrower(&self, core: CoreId) -> io::Result<Sockets> {
        let mut empty = Sockets::with(None, self.limits, Arc::clone(&self.metrics))?;
        if self.bulk.is_some() {
            empty.send_in_bulk();
        }
        let secure = Secure::new(Arc::clone(&self.secure.guard), None);
        Ok(Sockets { signer: Arc::clone(&self.signer), secure, core, ..empty })
    }

    /// Takes a client out, for [`super::Order::Adopt`].
    pub(crate) fn lend(&mut self, id: ConnId) -> Option<Box<Conn>> {
        if self.epoll.remove(&self.get(id)?.stream).is_err() {
            self.close(id);
        }
        let (slot, caller) = (Self::slot(id), self.caller(id).cloned());
        let conn = self.slots[slot].take()?;
        self.unread.remove(&id);
        self.secure.stop_reviews(&conn);
        self.lent.resize_with(self.slots.len(), || None);
        self.lent[slot] = Some(Lent {
            id,
            caller,
            fingerprints: conn.pass.as_ref().map(|pass| pass.fingerprints),
            is_plain: conn.is_plain_client(),
            event_bytes: 0,
        });
        Some(conn)
    }

    /// Takes over a client, with what it has sent and what it is to be sent.
    pub(super) fn adopt(&mut self, mut conn: Box<Conn>, now: Time) {
        let (id, slot) = (conn.id, Self::slot(conn.id));
        let is_watched = self.epoll.add(&conn.stream, conn.interest, id.0).is_ok();
        self.secure.adopt(&conn, now);
        conn.dirty = true;
        self.slots.resize_with(self.slots.len().max(slot + 1), || None);
        self.slots[slot] = Some(conn);
        self.dirty.push(id);
        self.resumable.push(id);
        if !is_watched {
            self.shed(id, "cannot register the connection with epoll");
        }
    }

    /// The socket core has closed a client. That is reported by [`Sockets::take_closed`] like any end.
    pub(crate) fn lent_is_closed(&mut self, id: ConnId) {
        if let Some(lent) = self.lent[Self::slot(id)].take() {
            self.secure.plain_clients -= usize::from(lent.is_plain);
            self.secure.plain_standbys.remove(&id);
            self.free.push(Self::slot(id));
            self.closed.push((id, Role::Client));
        }
    }

    pub(super) fn lent(&self, id: ConnId) -> Option<&Lent> {
        self.lent.get(Self::slot(id))?.as_ref().filter(|lent| lent.id == id)
    }

    /// Counts events for a client that is lent. Returns true if its watches must now wait for [`super::Order::ConfirmSent`]:
    /// a core that is held up would not say in time that the client takes no more.
    pub(crate) fn owes_confirmation(&mut self, id: ConnId, bytes: usize) -> bool {
        let Some(lent) =
            self.lent.get_mut(Self::slot(id)).and_then(Option::as_mut).filter(|lent| lent.id == id)
        else {
            return false;
        };
        lent.event_bytes += bytes;
        let owes = lent.event_bytes > EVENT_BYTES_MAX;
        if owes {
            lent.event_bytes = 0;
            self.congestion.push((id, true));
        }
        owes
    }

    /// Has [`Sockets::report_congestion`] say when all that is encoded for a client is sent.
    pub(super) fn confirm_sent(&mut self, id: ConnId) {
        if let Some(conn) = self.get_mut(id) {
            conn.congested = true;
        }
    }
}
