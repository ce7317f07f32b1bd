//! What must hold between records that are well linked: what `Machine::check` asserts beyond that.

use super::links::{Checked, require};
use crate::containers::slab::NONE;
use crate::containers::steps::StepBudget;
use crate::machine::Machine;
use crate::records::locks::Role;

impl Machine {
    pub(super) async fn judge(&self, budget: &mut StepBudget) -> Checked {
        self.judge_sessions(budget).await?;
        self.judge_locks(budget).await?;
        self.judge_limits()
    }

    async fn judge_sessions(&self, budget: &mut StepBudget) -> Checked {
        for (_, session) in self.sessions.records.iter() {
            budget.one().await;
            let keys = session.keys();
            require(
                session.opened.0 > 0 && session.opened <= self.applied,
                "a session is newer than the snapshot",
            )?;
            require(
                keys <= self.limits_past.highest.keys_per_session as usize,
                "a session has too many keys",
            )?;
            if session.is_live() {
                let is_ended = self.ended.find(session.opened).is_some()
                    || self.ended.spender_of(session.token).is_some();
                require(!is_ended, "a session is both live and ended")?;
                let tickets = session.tickets.count() + session.open.len();
                require(tickets <= self.ticket_ranges_max(), "a session has too many tickets")?;
            }
        }
        Ok(())
    }

    async fn judge_locks(&self, budget: &mut StepBudget) -> Checked {
        for (slot, lock) in self.locks.records.iter() {
            budget.one().await;
            require(lock.queue.len <= self.limits_past.highest.waiters_per_key, "a queue is too long")?;
            require(
                self.pool_fits(slot, lock),
                "a pool has both free places and waiters, or a place is not a plain key",
            )?;
            let is_served = lock.holder != NONE || !self.is_step(lock.queue.head);
            require(is_served && self.steps_fit(lock), "a step waits in the wrong place")?;
            if lock.role == Role::Pool {
                continue;
            }
            let both = [lock.holder, lock.queue.head];
            let is_open = lock.queue.len > 0
                && !self.is_closed(lock)
                && both.into_iter().all(|claim| self.claims.records[claim].is_shared());
            require(!is_open || lock.is_due(), "a waiter could be granted the lock, but is not due")?;
            require(!lock.is_due() || lock.holder != NONE, "a free key is due for a grant")?;
            require(self.runs_fit(lock), "a running job has no holder")?;
            require(self.pause_fits(lock), "a run of a paused job could start")?;
        }
        let mut candidates = 0;
        for (slot, claim) in self.claims.records.iter() {
            budget.one().await;
            let is_candidate = self.locks.records[claim.lock].has_value_for(claim);
            let has_said = self.candidates.said(slot).is_some();
            require(
                is_candidate == has_said,
                "a candidate has no value, or a claim that is not a candidate has a value",
            )?;
            require(self.bid_fits(slot, claim), "the claim of a job is not for its slot")?;
            require(self.place_fits(slot, claim), "a claim does not match its pool")?;
            candidates += usize::from(is_candidate);
        }
        require(candidates == self.candidates.len(), "a candidate has no claim")
    }

    fn judge_limits(&self) -> Checked {
        let (counts, limits) = (self.counts(), self.limits_past.highest);
        let bounds = [
            (counts.sessions, limits.sessions),
            (counts.claims, limits.claims),
            (counts.idle_keys, limits.idle_keys),
            (counts.ended_sessions, limits.ended_sessions),
            (counts.resource_claims, limits.resource_claims),
        ];
        let is_within = bounds.into_iter().all(|(count, most)| count <= u64::from(most));
        require(is_within, "the state exceeds the highest limits that were ever set")
    }
}
