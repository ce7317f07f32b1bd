//! The closing rule (`docs/clients/contract.md`): the grace, the signal, and the wait for the last block. A *block*
//! lasts from a grant until the application releases it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use palisade_client_core::{ClaimId, SessionHandle};
use palisade_types::{Key, Time};
use tokio::sync::oneshot;

use super::Driver;
use crate::errors::error::{CallError, LostReason};
use crate::state::claim::{End, Report};
use crate::state::command::{ClosePlan, Confirmations, Drained, Scope};

pub(super) struct OpenBlock {
    pub(super) key: Key,
    pub(super) report: Arc<Report>,
}

/// A close that waits for blocks.
pub(super) struct Drain {
    plan: ClosePlan,
    has_signalled: bool,
    /// Taken when the close gives up. The sessions are then still closed after the last block.
    reply: Option<oneshot::Sender<Drained>>,
}

impl Drain {
    pub(super) fn next_step(&self) -> Time {
        match self.reply {
            None => Time::FAR,
            Some(_) if self.has_signalled => self.plan.gives_up_at,
            Some(_) => self.plan.signal_at,
        }
    }

    fn covers(&self, session: SessionHandle) -> bool {
        !matches!(self.plan.scope, Scope::Session(_, other) if other != session)
    }
}

impl Driver {
    /// Why a close does not let a claim be sent or wait. If a session is over, the router says so.
    pub(super) fn refusal_by_close(&self, session: SessionHandle, is_job: bool) -> Option<End> {
        match self.sessions.get(&session)?.lease.signal() {
            Some(reason) => Some(End::failed(CallError::SessionLost(reason))),
            None => (is_job && self.drains.iter().any(|drain| drain.covers(session))).then_some(End::Closing),
        }
    }

    /// The block of a job lasts until its result is recorded.
    pub(super) fn end_block(&mut self, report: &Report) {
        if let Some(claim) = report.id.get().filter(|claim| !self.unsettled.contains_key(claim)) {
            self.blocks.remove(&(report.session, *claim));
        }
    }

    fn blocks_in(&self, scope: Scope) -> impl Iterator<Item = &OpenBlock> {
        let (first, last) = match scope {
            Scope::Client => (SessionHandle(0), SessionHandle(u64::MAX)),
            Scope::Session(_, session) => (session, session),
        };
        self.blocks.range((first, ClaimId(0))..=(last, ClaimId(u64::MAX))).map(|(_, block)| block)
    }

    fn sessions_in(&self, scope: Scope) -> Vec<SessionHandle> {
        match scope {
            Scope::Client => self.sessions.keys().copied().collect(),
            Scope::Session(_, session) => vec![session],
        }
    }

    pub(super) fn drain(&mut self, now: Time, plan: ClosePlan, reply: oneshot::Sender<Drained>) {
        let scope = plan.scope;
        self.drains.push(Drain { plan, has_signalled: false, reply: Some(reply) });
        self.end_refused_waits(now, scope);
    }

    /// The callers that are parked behind these waits are refused when their turn comes.
    fn end_refused_waits(&mut self, now: Time, scope: Scope) {
        for session in self.sessions_in(scope) {
            for claim in Vec::from_iter(self.router.claims(session)) {
                let wait = self.claims.get(&claim).filter(|entry| !entry.is_granted());
                if let Some(end) = wait.and_then(|entry| self.refusal_by_close(session, entry.is_job)) {
                    self.give_up(now, claim, end);
                }
            }
        }
    }

    /// Takes the steps that are due. Returns whether there were any.
    pub(super) fn advance_drains(&mut self, now: Time) -> bool {
        let mut has_advanced = false;
        for mut drain in std::mem::take(&mut self.drains) {
            let (scope, is_late) = (drain.plan.scope, drain.next_step() <= now);
            if !drain.has_signalled {
                let delays_signal = |block: &OpenBlock| block.report.delays_signal.load(Ordering::Acquire);
                if is_late || !self.blocks_in(scope).any(delays_signal) {
                    self.give_signal(now, scope, &drain.plan.reason);
                    (drain.has_signalled, has_advanced) = (true, true);
                }
            } else if self.blocks_in(scope).next().is_none() {
                let confirmations = self.close_all(now, scope);
                let _ = drain.reply.map(|reply| reply.send(Ok(confirmations)));
                has_advanced = true;
                continue;
            } else if let Some(reply) = drain.reply.take_if(|_| is_late) {
                let _ = reply.send(Err(self.leave_open(now, scope)));
            }
            self.drains.push(drain);
        }
        has_advanced
    }

    /// The flags come first, so that work that notices the signal in any way can no longer succeed.
    fn give_signal(&mut self, now: Time, scope: Scope, reason: &LostReason) {
        if let Scope::Client = scope {
            let _ = self.client_signal.set(());
        }
        for entry in self.sessions_in(scope).iter().filter_map(|session| self.sessions.get(session)) {
            entry.lose(entry.lease.give_signal(reason.clone()));
        }
        self.blocks_in(scope).for_each(|block| block.report.lose(reason.clone()));
        self.end_refused_waits(now, scope);
    }

    /// Stops renewing, and returns the keys of the blocks. They stay held until they are released or the lease ends.
    fn leave_open(&mut self, now: Time, scope: Scope) -> Vec<String> {
        self.sessions_in(scope).into_iter().for_each(|session| self.let_expire(now, session));
        let keys = Vec::from_iter(self.blocks_in(scope).map(|block| block.key.to_string()));
        tracing::warn!(
            ?keys,
            "work did not stop in time, so its locks stay held until it ends or the lease expires"
        );
        keys
    }

    pub(super) fn let_expire(&mut self, now: Time, session: SessionHandle) {
        let Some(entry) = self.sessions.get(&session) else { return };
        entry.lease.miss(entry.lease.signal().unwrap_or(LostReason::Closed));
        self.router.stop_renewing(now, session);
    }

    fn close_all(&mut self, now: Time, scope: Scope) -> Confirmations {
        let tags = match scope {
            Scope::Client => {
                self.session_tags.keys().chain(self.leftovers.sessions.keys()).copied().collect()
            }
            Scope::Session(tag, _) => vec![tag],
        };
        let close = |tag| {
            let (reply, confirmation) = oneshot::channel();
            self.close(now, tag, Some(reply));
            confirmation
        };
        tags.into_iter().map(close).collect()
    }
}
