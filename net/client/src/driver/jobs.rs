//! Settles the runs of jobs, whether or not their callers are still there.
//!
//! A run that is merely released counts as an attempt without a result. So the driver keeps a claim until its result is
//! recorded, and records a run whose work never began as stopped. A session closes only when its runs are settled.

use palisade_client_core::{ClaimId, SessionHandle, WriteId};
use palisade_types::Time;

use super::Driver;
use crate::errors::error::{CallError, LostReason};
use crate::state::claim::{End, Report};
use crate::state::command::{Answer, RunResult};

pub(super) struct Unsettled {
    session: SessionHandle,
    /// Otherwise the caller has left, and the answer to its claim is awaited.
    is_recording: bool,
}

/// A result on its way to the cluster.
pub(super) struct Recording {
    claim: ClaimId,
    session: SessionHandle,
    reply: Option<Answer<()>>,
}

impl Driver {
    pub(super) fn finish_run(&mut self, now: Time, report: &Report, result: RunResult, reply: Answer<()>) {
        let Some((claim, entry)) = self.claim_of(report) else {
            self.abandon(now, report);
            let reason = report.lost_now().unwrap_or(LostReason::Closed);
            return drop(reply.send(Err(CallError::SessionLost(reason))));
        };
        let session = entry.queue.session;
        self.record(now, Recording { claim, session, reply: Some(reply) }, result);
        self.end_claim(claim, End::Released);
    }

    fn record(&mut self, now: Time, recording: Recording, RunResult { status, stopped }: RunResult) {
        let Recording { claim, session, .. } = recording;
        self.keep(claim, Unsettled { session, is_recording: true });
        let write = match stopped {
            true => self.router.stop_run(now, claim, status),
            false => self.router.finish_run(now, claim, status),
        };
        self.recordings.insert(write, recording);
    }

    fn keep(&mut self, claim: ClaimId, job: Unsettled) {
        let session = self.sessions.get_mut(&job.session);
        if let (None, Some(session)) = (self.unsettled.insert(claim, job), session) {
            session.unsettled_jobs += 1;
        }
    }

    /// Gives up the claim to a run whose work has not begun.
    pub(super) fn withdraw_job(
        &mut self,
        now: Time,
        claim: ClaimId,
        session: SessionHandle,
        is_granted: bool,
    ) {
        if is_granted {
            self.record(now, Recording { claim, session, reply: None }, RunResult::NOT_BEGUN);
        } else if self.router.awaits_answer(claim) {
            self.keep(claim, Unsettled { session, is_recording: false });
        } else {
            self.router.abandon(now, claim);
        }
    }

    /// The cluster has answered a claim, which may be that of a withdrawn job.
    pub(super) fn job_answered(&mut self, now: Time, claim: ClaimId, is_granted: bool) {
        let Some(&Unsettled { session, is_recording: false }) = self.unsettled.get(&claim) else { return };
        // An offer can follow the answer so closely that the router is asking again.
        self.withdraw_job(now, claim, session, is_granted);
        if !is_granted && !self.router.awaits_answer(claim) {
            self.settle(now, claim);
        }
    }

    /// A write has ended, which may be the result of a run.
    pub(super) fn job_recorded(
        &mut self,
        now: Time,
        write: WriteId,
        result: impl FnOnce(&Driver, SessionHandle) -> Result<(), CallError>,
    ) {
        let Some(Recording { claim, session, reply }) = self.recordings.remove(&write) else { return };
        if let Some(reply) = reply {
            let _ = reply.send(result(self, session));
        }
        self.settle(now, claim);
    }

    pub(super) fn settle(&mut self, now: Time, claim: ClaimId) {
        let Some(Unsettled { session, .. }) = self.unsettled.remove(&claim) else { return };
        self.router.abandon(now, claim);
        self.blocks.remove(&(session, claim));
        let Some(entry) = self.sessions.get_mut(&session) else { return };
        entry.unsettled_jobs -= 1;
        if entry.unsettled_jobs == 0 && entry.is_closing() {
            self.end_session(now, session);
        }
    }
}
