//! Which connection last asked for a queued claim by its session's token: the end of the wait is pushed there. Claims of
//! attached sessions are not listed. One more connection may await all claims of a session.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::fmt::Debug;

use palisade_machine::Garbage;
use palisade_types::{ConnId, SessionId, Ticket};

/// How many entries of closed connections a step forgets.
const FORGET: usize = 1_000;

/// A connection for each key, and the keys of each connection.
#[derive(Debug, Default)]
struct ConnMap<K> {
    conn_of: BTreeMap<K, ConnId>,
    keys_of: BTreeMap<ConnId, BTreeSet<K>>,
}

impl<K: Copy + Debug + Ord + Send + Sync + 'static> ConnMap<K> {
    /// Returns the connection that the key had before.
    fn insert(&mut self, key: K, conn: ConnId) -> Option<ConnId> {
        let before = self.remove(key);
        self.conn_of.insert(key, conn);
        self.keys_of.entry(conn).or_default().insert(key);
        before
    }

    #[inline]
    fn remove(&mut self, key: K) -> Option<ConnId> {
        let conn = self.conn_of.remove(&key)?;
        let keys = self.keys_of.get_mut(&conn)?;
        keys.remove(&key);
        if keys.is_empty() {
            self.keys_of.remove(&conn);
        }
        Some(conn)
    }

    /// Removes one key of a connection. Returns whether it had any.
    fn remove_one_of(&mut self, conn: ConnId) -> bool {
        let key = self.keys_of.get(&conn).and_then(BTreeSet::first).copied();
        key.and_then(|key| self.remove(key)).is_some()
    }

    fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.conn_of);
        garbage.add(self.keys_of.into_values().flatten());
    }

    #[cfg(any(test, feature = "sim"))]
    fn check(&self, waits: impl Fn(K) -> bool) {
        self.conn_of
            .keys()
            .for_each(|&key| assert!(waits(key), "a connection waits for {key:?}, which is over"));
        assert_eq!(self.conn_of.len(), self.keys_of.values().map(BTreeSet::len).sum::<usize>());
    }
}

/// Where a leader pushes the ends of waits. Gone with its leadership.
#[derive(Debug, Default)]
pub(crate) struct WaiterConns {
    /// Who last asked for each queued claim.
    claims: ConnMap<(SessionId, Ticket)>,
    /// Who awaits all claims of a session.
    sessions: ConnMap<SessionId>,
    /// Connections that are closed, and still have entries here.
    closed: VecDeque<ConnId>,
}

impl WaiterConns {
    /// The claim waits, and this connection is the last that has asked for it.
    pub(crate) fn asked(&mut self, conn: ConnId, session: SessionId, ticket: Ticket) {
        self.claims.insert((session, ticket), conn);
    }

    /// This connection awaits all claims of the session from now on. Returns the one that did before.
    pub(crate) fn await_all(&mut self, conn: ConnId, session: SessionId) -> Option<ConnId> {
        self.sessions.insert(session, conn)
    }

    #[inline]
    pub(crate) fn awaiter(&self, session: SessionId) -> Option<ConnId> {
        self.sessions.conn_of.get(&session).copied()
    }

    /// Forgets a claim. Returns who asked for it.
    #[inline]
    pub(crate) fn take(&mut self, session: SessionId, ticket: Ticket) -> Option<ConnId> {
        self.claims.remove((session, ticket))
    }

    /// Forgets a session. Returns who asked for any of its claims, or awaited all.
    pub(crate) fn take_session(&mut self, session: SessionId) -> BTreeSet<ConnId> {
        let claims = self.claims.conn_of.range((session, Ticket(0))..=(session, Ticket(u64::MAX)));
        let claims: Vec<_> = claims.map(|(claim, _)| *claim).collect();
        claims
            .into_iter()
            .filter_map(|claim| self.claims.remove(claim))
            .chain(self.sessions.remove(session))
            .collect()
    }

    /// The connection is closed.
    pub(crate) fn close(&mut self, conn: ConnId) {
        if self.claims.keys_of.contains_key(&conn) || self.sessions.keys_of.contains_key(&conn) {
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
            let Some(&conn) = self.closed.front() else { return };
            if !self.claims.remove_one_of(conn) && !self.sessions.remove_one_of(conn) {
                self.closed.pop_front();
            }
        }
    }

    /// Leaves the tables to be freed in steps.
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        self.claims.discard(garbage);
        self.sessions.discard(garbage);
    }

    /// Nothing outlives its wait.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self, machine: &palisade_machine::Machine) {
        use palisade_machine::ClaimView;

        self.claims
            .check(|(session, ticket)| matches!(machine.claim(session, ticket), Some(ClaimView::Queued)));
        self.sessions.check(|session| machine.session(session).is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_claims_of_a_closed_connection_go_in_steps_but_not_those_that_another_has_asked_for_since() {
        let (session, many, mut conns) = (SessionId::default(), 3 * FORGET as u64, WaiterConns::default());
        (1..=many).for_each(|n| conns.asked(ConnId(1), session, Ticket(n)));
        conns.await_all(ConnId(1), session);
        conns.close(ConnId(1));
        conns.forget_closed();
        assert_eq!(conns.claims.conn_of.len(), 2 * FORGET);
        conns.asked(ConnId(2), session, Ticket(many));
        (0..3).for_each(|_| conns.forget_closed());
        assert_eq!(conns.await_all(ConnId(3), session), None);
        assert_eq!(conns.take_session(session), [ConnId(2), ConnId(3)].into());
        assert!(!conns.has_closed() && conns.claims.conn_of.is_empty() && conns.claims.keys_of.is_empty());
    }
}
