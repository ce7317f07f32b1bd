//! The open and finished tickets of sessions, as plainly as the rest of the model.

use super::*;

impl Model {
    pub(super) fn held_by(&self, session: SessionId, ticket: Ticket) -> Option<(Key, Claim)> {
        self.live(session)?;
        let holds = |c: &&Claim| c.session == session && c.ticket == ticket;
        self.locks.iter().find_map(|(k, l)| Some((k.clone(), l.holders.iter().find(holds)?.clone())))
    }

    pub(super) fn awaited_by(&self, session: SessionId, ticket: Ticket) -> Option<(Key, usize)> {
        let waits = |c: &Claim| c.session == session && c.ticket == ticket;
        self.locks.iter().find_map(|(k, l)| Some((k.clone(), l.queue.iter().position(waits)?)))
    }

    /// The keys a session holds and awaits, by ticket, with the epochs of its grants.
    pub(super) fn claims_of(&self, session: SessionId) -> Vec<(Ticket, Key, u64)> {
        let mut all = Vec::new();
        for (key, lock) in &self.locks {
            let claims = lock.holders.iter().chain(&lock.queue).filter(|c| c.session == session);
            all.extend(claims.map(|c| (c.ticket, key.clone(), c.epoch)));
        }
        all.sort();
        all
    }

    /// How many open tickets and ranges of finished ones the session would have with these finished.
    pub(super) fn ticket_weight(&self, session: &Session, also: Option<Ticket>) -> usize {
        let mut set: Vec<u64> = session.finished.keys().chain(&also).map(|t| t.0).collect();
        set.sort_unstable();
        let ranges = set.iter().enumerate().filter(|&(i, &t)| i == 0 || set[i - 1] + 1 != t).count();
        ranges + self.claims_of(session.id).len()
    }

    pub(super) fn finish(&mut self, session: SessionId, ticket: Ticket, outcome: Outcome) {
        self.remember((session, ticket), outcome, None);
        let s = self.sessions.iter_mut().find(|s| s.id == session).expect("only the living finish tickets");
        s.finished.insert(ticket, outcome);
        s.order.push(ticket);
        s.lost.extend((outcome == Outcome::Forced).then_some(ticket));
        if self.version.0 < 6 {
            s.lost.retain(|lost| s.order.iter().rev().take(256).any(|kept| kept == lost));
        } else if s.lost.len() > self.most_keys as usize {
            s.lost.remove(0);
        }
    }

    pub(super) fn outcome(session: &Session, ticket: Ticket) -> Option<Outcome> {
        let outcome = *session.finished.get(&ticket)?;
        let kept = session.order.iter().rev().take(256).any(|&t| t == ticket);
        Some(if kept { outcome } else { Outcome::Unknown })
    }
}
