//! Explained waits, and the list of waits.

use palisade_types::pool::place_of;
use palisade_types::waits::{ClaimState, HeldGrants};

use super::*;

impl Model {
    pub(super) fn explain_wait(&mut self, session: SessionId, ticket: Ticket, holding: HeldGrants) -> Reply {
        if !self.sessions.iter().any(|live| live.id == session) {
            return self.gone(session);
        }
        let mut queued = self.locks.values_mut().flat_map(|lock| &mut lock.queue);
        if let Some(claim) = queued.find(|claim| (claim.session, claim.ticket) == (session, ticket)) {
            claim.holding = Some(holding);
        }
        Reply::WaitExplained
    }

    /// Each waiting claim, by key and session, with its explanation.
    pub fn waiters(&self) -> Vec<(Key, SessionId, ClaimState)> {
        let locks = self.locks.iter().filter(|(_, lock)| lock.class != Class::Election);
        let queued = locks.flat_map(|(key, lock)| lock.queue.iter().map(move |claim| (key, claim)));
        queued
            .map(|(key, claim)| {
                (key.clone(), claim.session, ClaimState::Waits { holding: claim.holding.clone() })
            })
            .collect()
    }

    /// Each grant of a lock or a pool that has a waiter: that key, the session and the epoch.
    pub fn awaited_grants(&self) -> Vec<(Key, SessionId, Epoch)> {
        let mut grants = Vec::new();
        for (key, lock) in &self.locks {
            let pool = place_of(key).and_then(|(pool, _)| self.locks.get_key_value(pool));
            let (key, asked) = pool.filter(|(_, pool)| pool.size.is_some()).unwrap_or((key, lock));
            if asked.class != Class::Election && lock.size.is_none() && !asked.queue.is_empty() {
                grants.extend(lock.granted().map(|claim| (key.clone(), claim.session, Epoch(claim.epoch))));
                let reserved = self.reservation(key, 0);
                grants.extend(reserved.map(|it| (key.clone(), SessionId::default(), it.epoch)));
            }
        }
        grants
    }
}
