//! Which connection speaks for which session: only one that has presented the session's token may
//! use it, and grants are pushed there.

use alloc::collections::btree_set::{self, BTreeSet};
use alloc::collections::{BTreeMap, VecDeque};

use palisade_machine::Garbage;
use palisade_types::{ConnId, SessionId};

use crate::table::Table;

/// Sessions of closed connections that a step forgets.
const FORGET: usize = 1_000;

/// The attachments of a leader. Gone with its leadership.
#[derive(Debug)]
pub(crate) struct Attachments {
    /// Asked by every request.
    conn_of: Table<SessionId, ConnId>,
    sessions_of: BTreeMap<ConnId, BTreeSet<SessionId>>,
    /// Connections that are closed, and those of their sessions that are still to be taken out of `conn_of`.
    closed: VecDeque<(ConnId, btree_set::IntoIter<SessionId>)>,
}

impl Attachments {
    /// Nothing attached. The seed of the hash changes nothing that can be seen.
    pub(crate) fn new(hash_seed: u64) -> Attachments {
        Attachments { conn_of: Table::new(hash_seed), sessions_of: BTreeMap::new(), closed: VecDeque::new() }
    }

    /// The connection has proved that it owns the session; an older connection loses it.
    pub(crate) fn attach(&mut self, conn: ConnId, session: SessionId) {
        self.detach(session);
        self.conn_of.insert(session, conn);
        self.sessions_of.entry(conn).or_default().insert(session);
        self.forget_closed();
    }

    /// The session ended, or moved to another connection.
    pub(crate) fn detach(&mut self, session: SessionId) {
        let Some(conn) = self.conn_of.remove(session) else { return };
        if let Some(sessions) = self.sessions_of.get_mut(&conn) {
            sessions.remove(&session);
            if sessions.is_empty() {
                self.sessions_of.remove(&conn);
            }
        }
    }

    /// The connection stays open, and speaks for no session any more.
    pub(crate) fn detach_all(&mut self, conn: ConnId) {
        for session in self.sessions_of.remove(&conn).unwrap_or_default() {
            self.conn_of.remove(session);
        }
    }

    /// The connection is closed.
    pub(crate) fn close(&mut self, conn: ConnId) {
        if let Some(sessions) = self.sessions_of.remove(&conn) {
            self.closed.push_back((conn, sessions.into_iter()));
            self.forget_closed();
        }
    }

    /// One connection may have had a hundred thousand sessions: they go in steps, with what is attached later.
    fn forget_closed(&mut self) {
        for _ in 0..FORGET {
            let Some((conn, sessions)) = self.closed.front_mut() else { return };
            let Some(session) = sessions.next() else {
                self.closed.pop_front();
                continue;
            };
            // Another connection may speak for it by now, or this one again: an answer to it was on its way.
            let is_again = self.sessions_of.get(conn).is_some_and(|again| again.contains(&session));
            if self.conn_of.get(session) == Some(conn) && !is_again {
                self.conn_of.remove(session);
            }
        }
    }

    /// The connection that speaks for a session.
    pub(crate) fn conn_of(&self, session: SessionId) -> Option<ConnId> {
        let is_open = |conn: &&ConnId| self.closed.is_empty() || self.sessions_of.contains_key(conn);
        self.conn_of.get(session).filter(is_open).copied()
    }

    /// Whether this connection, which is open, speaks for that session.
    pub(crate) fn owns(&self, conn: ConnId, session: SessionId) -> bool {
        self.conn_of.get(session) == Some(&conn)
    }

    /// Whether this connection speaks for any session.
    pub(crate) fn has_sessions(&self, conn: ConnId) -> bool {
        self.sessions_of.contains_key(&conn)
    }

    /// Leaves the tables to be freed in steps.
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        let Attachments { conn_of, sessions_of, closed, .. } = self;
        garbage.add(conn_of.into_entries());
        // One connection may have a hundred thousand sessions.
        garbage.add(sessions_of.into_values().flatten());
        garbage.add(closed.into_iter().flat_map(|(_, sessions)| sessions));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Revision, ShardId};

    fn session(n: u64) -> SessionId {
        SessionId { shard: ShardId(0), opened: Revision(n) }
    }

    #[test]
    fn a_connection_with_many_sessions_is_gone_at_once_and_forgotten_in_steps() {
        let (many, mut links) = (10 * FORGET as u64, Attachments::new(1));
        (0..many).for_each(|n| links.attach(ConnId(1), session(n)));
        links.close(ConnId(1));
        assert!(links.conn_of.len() > many as usize / 2, "all were forgotten in one step");
        assert!((0..many).all(|n| links.conn_of(session(n)).is_none()));
        // Some come back with another connection, and one of them ends.
        let back = many - 100;
        (back..many).for_each(|n| links.attach(ConnId(2), session(n)));
        links.detach(session(back));
        (back + 1..many).for_each(|n| assert!(links.owns(ConnId(2), session(n))));
        assert!(links.closed.is_empty() && links.conn_of(session(back)).is_none());
        assert_eq!(links.conn_of.len(), 99);
    }
}
