//! Which connection last asked for a queued claim by its session's token: the end of the wait is pushed there. Claims of
//! attached sessions are not listed. One more connection may await all claims of a session.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use palisade_machine::{ClaimView, Garbage, Machine};
use palisade_types::{ConnId, SessionId, Ticket};

/// Claims of closed connections that a step forgets.
const FORGET: usize = 1_000;

/// Stands for all claims of a session. No claim has this ticket.
const ALL: Ticket = Ticket(0);

type Claim = (SessionId, Ticket);

/// The waiter_conns of a leader. Gone with its leadership.
#[derive(Debug, Default)]
pub(crate) struct WaiterConns {
    conn_of: BTreeMap<Claim, ConnId>,
    claims_of: BTreeMap<ConnId, BTreeSet<Claim>>,
    /// Connections that are closed, and still have claims here.
    closed: VecDeque<ConnId>,
}

impl WaiterConns {
    /// The claim waits, and this connection is the last that has asked for it.
    pub(crate) fn asked(&mut self, conn: ConnId, session: SessionId, ticket: Ticket) {
        self.take(session, ticket);
        self.conn_of.insert((session, ticket), conn);
        self.claims_of.entry(conn).or_default().insert((session, ticket));
    }

    /// This connection awaits all claims of the session from now on. Returns the one that did before.
    pub(crate) fn await_all(&mut self, conn: ConnId, session: SessionId) -> Option<ConnId> {
        let before = self.awaiter(session);
        self.asked(conn, session, ALL);
        before
    }

    #[inline]
    pub(crate) fn awaiter(&self, session: SessionId) -> Option<ConnId> {
        self.conn_of.get(&(session, ALL)).copied()
    }

    /// Forgets a claim. Returns who asked for it.
    #[inline]
    pub(crate) fn take(&mut self, session: SessionId, ticket: Ticket) -> Option<ConnId> {
        let conn = self.conn_of.remove(&(session, ticket))?;
        let claims = self.claims_of.get_mut(&conn)?;
        claims.remove(&(session, ticket));
        if claims.is_empty() {
            self.claims_of.remove(&conn);
        }
        Some(conn)
    }

    /// Forgets the claims of a session. Returns who asked for any.
    pub(crate) fn take_session(&mut self, session: SessionId) -> BTreeSet<ConnId> {
        let claims = self.conn_of.range((session, Ticket(0))..=(session, Ticket(u64::MAX)));
        let tickets: Vec<Ticket> = claims.map(|((_, ticket), _)| *ticket).collect();
        tickets.into_iter().filter_map(|ticket| self.take(session, ticket)).collect()
    }

    /// The connection is closed.
    pub(crate) fn close(&mut self, conn: ConnId) {
        if self.claims_of.contains_key(&conn) {
            self.closed.push_back(conn);
        }
    }

    /// Whether [`WaiterConns::forget_closed`] has work.
    pub(crate) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// One proxy may have had a hundred thousand waiters: they go in steps.
    pub(crate) fn forget_closed(&mut self) {
        for _ in 0..FORGET {
            let Some(conn) = self.closed.front() else { return };
            match self.claims_of.get(conn).and_then(BTreeSet::first) {
                Some(&(session, ticket)) => self.take(session, ticket),
                None => self.closed.pop_front(),
            };
        }
    }

    /// Leaves the tables to be freed in steps.
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.conn_of);
        garbage.add(self.claims_of.into_values().flatten());
    }

    /// Nothing outlives its wait.
    pub(crate) fn check(&self, machine: &Machine) {
        for &(session, ticket) in self.conn_of.keys() {
            let waits = match ticket {
                ALL => machine.session(session).is_some(),
                _ => matches!(machine.claim(session, ticket), Some(ClaimView::Queued)),
            };
            assert!(waits, "an asker of {session}, ticket {ticket}, which does not wait");
        }
        assert_eq!(self.conn_of.len(), self.claims_of.values().map(BTreeSet::len).sum::<usize>());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_claims_of_a_closed_connection_go_in_steps_but_not_those_that_another_has_asked_for_since() {
        let (session, many, mut waiter_conns) =
            (SessionId::default(), 3 * FORGET as u64, WaiterConns::default());
        (1..=many).for_each(|n| waiter_conns.asked(ConnId(1), session, Ticket(n)));
        waiter_conns.close(ConnId(1));
        waiter_conns.forget_closed();
        assert_eq!(waiter_conns.conn_of.len(), 2 * FORGET);
        waiter_conns.asked(ConnId(2), session, Ticket(many));
        (0..2).for_each(|_| waiter_conns.forget_closed());
        assert_eq!(waiter_conns.take_session(session), [ConnId(2)].into());
        assert!(
            !waiter_conns.has_closed()
                && waiter_conns.conn_of.is_empty()
                && waiter_conns.claims_of.is_empty()
        );
    }
}
