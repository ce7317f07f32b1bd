//! What was special about a grant, for its row in the history. Nothing here is part of the replicated state.

use alloc::boxed::Box;

use palisade_types::history::{Quarantine, TenureDetails, TenureRun};
use palisade_types::{Cause, Class, RunState};

use crate::machine::Machine;
use crate::records::claims::Claim;

/// Whether the holder of a session that ended so may still be at work.
pub(crate) fn leads_to_quarantine(cause: Cause) -> bool {
    matches!(cause, Cause::Expired { .. } | Cause::Evicted { .. })
}

impl Machine {
    /// The details of a claim that holds its key.
    pub(crate) fn details_of(&self, claim: &Claim) -> TenureDetails {
        let (lock, session) = (&self.locks.records[claim.lock], &self.sessions.records[claim.session]);
        let mut details = TenureDetails::default();
        details.is_election = lock.class == Class::Election;
        if lock.is_job() {
            // An offer that was not taken has no run.
            let run = self.jobs.newest(&lock.key).filter(|(epoch, _)| *epoch == lock.epoch);
            details.run = run.map(|(_, run)| TenureRun { slot: run.slot.clone(), state: run.state });
        }
        let Some(last_cause) = session.ended() else { return details };
        let death = self.deaths.get(&session.opened);
        details.outage = death.and_then(|death| death.outage);
        if claim.guards_work() {
            // The report that ends a quarantine replaces the cause in the session's record.
            let remembered = || self.ended.find(session.opened).map(|ended| ended.cause);
            let cause = death.map(|death| death.cause).or_else(remembered).unwrap_or(last_cause);
            let since_ms = death.and_then(|death| self.calendar.known_date_of(death.stamp));
            details.quarantine = leads_to_quarantine(cause).then_some(Quarantine { cause, since_ms });
        }
        details
    }

    /// The details of a claim that is leaving its key, if it has any.
    #[cold]
    pub(crate) fn final_details(&self, claim: &Claim) -> Option<Box<TenureDetails>> {
        let mut details = self.details_of(claim);
        if let Some(run) = details.run.as_mut().filter(|run| run.state == RunState::Running) {
            run.state = RunState::Lost;
        }
        (!details.is_empty()).then(|| Box::new(details))
    }
}
