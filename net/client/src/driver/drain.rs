//! The steps before a session is closed: refusing new claims, counting the remaining guards, and ending the renewals.

use palisade_client_core::{ClaimId, SessionHandle};
use palisade_types::Time;
use tokio::sync::{oneshot, watch};

use super::Driver;
use crate::errors::error::{CallError, LostReason};
use crate::state::caller::Caller;
use crate::state::claim::End;
use crate::state::command::{Drain, Scope, Tag};

impl Driver {
    /// A session that is about to close makes no new claims, except for a job. If a session is over, the router says so.
    pub(super) fn admit(&self, session: SessionHandle, caller: &Caller) -> Result<(), CallError> {
        let stopping = self.sessions.get(&session).and_then(|entry| {
            let is_spared = caller.may_be_job && !entry.refuses_locks && !entry.lease.is_given_up();
            entry.stopping.clone().filter(|_| !is_spared)
        });
        stopping.map_or(Ok(()), |reason| Err(CallError::SessionLost(reason)))
    }

    fn sessions_in(&self, scope: Scope) -> Vec<(Tag, SessionHandle)> {
        match scope {
            Scope::Client => self.session_tags.iter().map(|(tag, handle)| (*tag, *handle)).collect(),
            Scope::Session(tag) => {
                self.session_tags.get(&tag).map(|handle| (tag, *handle)).into_iter().collect()
            }
        }
    }

    /// The grants or the waits of a session.
    fn claims_of(&self, session: SessionHandle, is_granted: bool) -> Vec<ClaimId> {
        let is_meant =
            |claim: &ClaimId| self.claims.get(claim).is_some_and(|it| it.is_granted() == is_granted);
        self.router.claims(session).filter(is_meant).collect()
    }

    /// Stops the sessions for a close, and returns their tags.
    pub(super) fn stop_all(&mut self, now: Time, scope: Scope, spares_locks: bool) -> Vec<Tag> {
        self.is_closed |= scope == Scope::Client;
        for (_, session) in self.sessions_in(scope) {
            match spares_locks {
                true => self.begin_to_stop(now, session, &LostReason::Closed),
                false => self.stop(now, session, &LostReason::Closed),
            }
        }
        match scope {
            Scope::Client => {
                self.session_tags.keys().chain(self.leftovers.sessions.keys()).copied().collect()
            }
            Scope::Session(tag) => vec![tag],
        }
    }

    /// Fails the waits and all later claims. The grants stay, and the session is still renewed.
    pub(super) fn stop(&mut self, now: Time, session: SessionHandle, reason: &LostReason) {
        self.sessions.entry(session).and_modify(|entry| entry.refuses_locks = true);
        self.begin_to_stop(now, session, reason);
    }

    /// Marks the session as stopping, and fails the waits that it would no longer admit.
    fn begin_to_stop(&mut self, now: Time, session: SessionHandle, reason: &LostReason) {
        let Some(entry) = self.sessions.get_mut(&session) else { return };
        entry.stopping.get_or_insert_with(|| reason.clone());
        entry.lose(reason.clone());
        self.wake_starved(session);
        for claim in self.claims_of(session, false) {
            if self.admit(session, &self.claims[&claim].reporter.caller).is_ok() {
                continue;
            }
            self.queues.fail_parked(&self.claims[&claim].queue, reason);
            self.give_up(now, claim, End::failed(CallError::SessionLost(reason.clone())));
        }
    }

    /// Ends the grants that the close of their session must not simply free.
    pub(super) fn settle_grants(&mut self, now: Time, session: SessionHandle) {
        for claim in self.claims_of(session, true) {
            if self.claims[&claim].is_unused_run() || self.claims[&claim].has_quarantine {
                self.give_up(now, claim, End::failed(CallError::SessionLost(LostReason::Closed)));
            }
        }
    }

    pub(super) fn let_all_expire(&mut self, now: Time, scope: Scope) {
        self.sessions_in(scope).into_iter().for_each(|(_, session)| self.let_expire(now, session));
    }

    /// Stops renewing. The grants count as lost, but nobody else gets them before they are released or the lease ends.
    pub(super) fn let_expire(&mut self, now: Time, session: SessionHandle) {
        let Some(entry) = self.sessions.get_mut(&session) else { return };
        let reason = entry.stopping.get_or_insert(LostReason::ShuttingDown).clone();
        entry.lose(reason.clone());
        entry.lease.miss(reason.clone());
        self.router.stop_renewing(now, session);
        for claim in self.claims_of(session, true) {
            self.claims[&claim].reporter.lose(reason.clone());
        }
    }

    pub(super) fn drain(&mut self, now: Time, tag: Tag, reply: oneshot::Sender<watch::Receiver<Drain>>) {
        let Some(session) = self.session_tags.get(&tag).copied() else { return };
        if !self.drains.contains_key(&session) {
            self.stop(now, session, &LostReason::ShuttingDown);
            let grants = self.claims_of(session, true);
            for claim in &grants {
                self.claims[claim].reporter.ask_to_stop(LostReason::ShuttingDown);
            }
            self.drains.insert(
                session,
                watch::Sender::new(Drain { left: grants.into_iter().collect(), over: None }),
            );
        }
        let _ = reply.send(self.drains[&session].subscribe());
    }

    pub(super) fn note_guard_gone(&self, session: SessionHandle, claim: ClaimId) {
        if let Some(draining) = self.drains.get(&session) {
            draining.send_if_modified(|drain| drain.left.remove(&claim));
        }
    }
}
