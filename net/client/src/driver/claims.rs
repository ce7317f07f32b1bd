//! Passes claims from their handles to the router, and reports their progress back.

use std::time::Duration;

use palisade_client_core::{CallId, ClaimId, ClaimResult, SessionHandle};
use palisade_types::{Class, Fence, HolderInfo, Refusal, Time};
use palisade_wire::Wait;
use tokio::sync::oneshot;

use super::Driver;
use crate::claim::{End, Report, Reporter, Shown};
use crate::clock;
use crate::command::ClaimSpec;
use crate::error::{AcquireError, CallError, LostReason};

/// A claim whose wait is over has so much longer to reach a leader, and is looked at so often while a leader is slow.
const GRACE: Duration = Duration::from_millis(500);

type Downgraded = oneshot::Sender<Result<Shown, Refusal>>;

pub(super) struct ClaimEntry {
    pub(super) session: SessionHandle,
    pub(super) reporter: Reporter,
    /// Its fence, once it is granted.
    pub(super) fence: Option<Fence>,
    /// The call that explains its wait.
    pub(super) explaining: Option<CallId>,
    is_job: bool,
    is_campaign: bool,
    /// The cluster has said why the claim must wait.
    was_answered: bool,
    since: Time,
    /// Its place in [`Driver::limits`], or `FAR`: the end of its wait, and after the grant that of its longest hold.
    limit: Time,
    downgrading: Option<Downgraded>,
}

impl ClaimEntry {
    pub(super) fn is_granted(&self) -> bool {
        self.fence.is_some()
    }

    /// Whether its guard has been told that it is lost.
    pub(super) fn is_lost(&self) -> bool {
        self.reporter.lost_now().is_some()
    }
}

impl Driver {
    pub(super) fn acquire(
        &mut self,
        now: Time,
        session: SessionHandle,
        spec: ClaimSpec,
        is_late: bool,
        reporter: Reporter,
    ) {
        if let Err(refused) = self.admit(session) {
            return reporter.end(End::failed(refused));
        }
        let is_job = matches!(spec, ClaimSpec::Once(_));
        let is_campaign = matches!(&spec, ClaimSpec::Acquire(spec) if spec.class == Class::Election);
        let limit = match spec.wait() {
            Wait::No if is_late => now + GRACE,
            Wait::No => now + self.call_timeout,
            Wait::Millis(ms) => now + Duration::from_millis(ms.into()) + GRACE,
            Wait::Forever => Time::FAR,
        };
        let claim = *reporter.id.get_or_init(|| match spec {
            ClaimSpec::Acquire(spec) => self.router.acquire(now, session, spec),
            ClaimSpec::Place(spec, size) => self.router.acquire_place(now, session, spec, size),
            ClaimSpec::Once(spec) => self.router.once(now, session, spec),
        });
        let (fence, explaining, downgrading) = (None, None, None);
        let entry = ClaimEntry {
            session,
            reporter,
            fence,
            explaining,
            is_job,
            is_campaign,
            was_answered: false,
            since: now,
            limit,
            downgrading,
        };
        self.claims.insert(claim, entry);
        if limit != Time::FAR {
            self.limits.insert((limit, claim));
        }
    }

    /// The router ends a wait only by the leader's word, which an outage would hold back until the session is lost. This
    /// also ends longest holds. Returns whether a claim was ended.
    pub(super) fn end_unserved_claims(&mut self, now: Time) -> bool {
        let mut has_ended = false;
        while let Some(&(_, claim)) = self.limits.first().filter(|(at, _)| *at <= now) {
            self.limits.pop_first();
            let Some(entry) = self.claims.get_mut(&claim) else { continue };
            if entry.is_granted() {
                entry.reporter.lose(LostReason::MaxHold);
                self.router.abandon_overheld(now, claim);
                self.end_claim(claim, End::failed(CallError::SessionLost(LostReason::MaxHold)));
                has_ended = true;
                continue;
            }
            if self.router.has_leader_for(claim) {
                entry.limit = now + GRACE;
                self.limits.insert((entry.limit, claim));
                continue;
            }
            let error = self.links.diagnosis.unavailable(now.since(entry.since));
            self.router.abandon(now, claim);
            self.end_claim(claim, End::failed(error));
            has_ended = true;
        }
        has_ended
    }

    /// The claim that a handle means, unless it is over. Then its report says why.
    pub(super) fn claim_of(&mut self, report: &Report) -> Option<(ClaimId, &mut ClaimEntry)> {
        let claim = *report.id.get()?;
        Some((claim, self.claims.get_mut(&claim)?))
    }

    pub(super) fn release(&mut self, now: Time, report: &Report) {
        // A claim whose longest hold is over is ended as lost, later in this turn.
        if let Some((claim, entry)) = self.claim_of(report).filter(|(_, entry)| now < entry.limit) {
            let limit = std::mem::replace(&mut entry.limit, Time::FAR);
            self.limits.remove(&(limit, claim));
            self.router.release(now, claim);
        }
    }

    pub(super) fn limit_hold(&mut self, report: &Report, until: Time) {
        if let Some((claim, entry)) = self.claim_of(report) {
            entry.limit = until;
            self.limits.insert((until, claim));
        }
    }

    /// Ends the longest hold of a claim whose work has finished in time.
    pub(super) fn lift_limit(&mut self, claim: ClaimId) {
        if let Some(entry) = self.claims.get_mut(&claim) {
            self.limits.remove(&(std::mem::replace(&mut entry.limit, Time::FAR), claim));
        }
    }

    pub(super) fn abandon(&mut self, now: Time, report: &Report) {
        if let Some((claim, entry)) = self.claim_of(report) {
            if entry.is_granted() && entry.limit <= now {
                self.router.abandon_overheld(now, claim);
            } else {
                self.router.abandon(now, claim);
            }
            self.end_claim(claim, End::Stopped);
        }
    }

    pub(super) fn downgrade(&mut self, now: Time, report: &Report, reply: Downgraded) {
        if let Some((claim, entry)) = self.claim_of(report).filter(|(_, entry)| !entry.is_lost()) {
            entry.downgrading = Some(reply);
            self.router.downgrade(now, claim);
        }
    }

    pub(super) fn claim_queued(&mut self, now: Time, claim: ClaimId, place: u32, holder: Box<HolderInfo>) {
        if let Some(entry) = self.claims.get_mut(&claim) {
            entry.was_answered = true;
            entry.reporter.queue(place, holder);
            if !entry.is_campaign {
                self.explanations.add(now, claim);
            }
        }
    }

    pub(super) fn claim_granted(&mut self, claim: ClaimId, fence: Fence) {
        if let Some(entry) = self.claims.get_mut(&claim) {
            entry.fence = Some(fence.clone());
            entry.explaining.take().inspect(|call| self.router.drop_call(*call));
            self.limits.remove(&(std::mem::replace(&mut entry.limit, Time::FAR), claim));
            if let Some(part) = self.router.holder(claim) {
                let _ = entry.reporter.holder.set(part);
            }
            // Nobody waits any more? Then the claim's abandoning is already on its way to us.
            entry.reporter.grant((fence, self.router.signature(claim)), self.router.note(claim).cloned());
        }
    }

    /// The cluster is full. A job does not wait for room: the end of its wait would say that it runs elsewhere.
    pub(super) fn claim_delayed(&mut self, claim: ClaimId, refusal: Refusal) {
        self.links.diagnosis.note_delay(&refusal);
        let Some(entry) = self.claims.get_mut(&claim) else { return };
        entry.was_answered = true;
        if entry.is_job && !entry.is_granted() {
            self.router.abandon(clock::now(), claim);
            self.end_claim(claim, End::failed(CallError::Refused(refusal)));
        }
    }

    pub(super) fn claim_converted(&mut self, claim: ClaimId, result: Result<Fence, Refusal>) {
        let Some(entry) = self.claims.get_mut(&claim) else { return };
        entry.fence = result.clone().ok().or(entry.fence.take());
        if let Some(reply) = entry.downgrading.take() {
            let _ = reply.send(result.map(|fence| (fence, self.router.signature(claim))));
        }
    }

    pub(super) fn claim_done(&mut self, claim: ClaimId, result: ClaimResult) {
        let end = match result {
            ClaimResult::Released => End::Released,
            ClaimResult::SlotOver(run) => End::SlotOver(run),
            ClaimResult::Denied { holder, waiting } => End::failed(AcquireError::Held { holder, waiting }),
            ClaimResult::Taken => End::failed(AcquireError::Taken),
            ClaimResult::TimedOut if self.claims.get(&claim).is_some_and(|entry| !entry.was_answered) => {
                End::Unanswered
            }
            ClaimResult::TimedOut | ClaimResult::Cancelled => End::failed(AcquireError::TimedOut),
            ClaimResult::Refused(refusal) => {
                End::failed(self.refused(refusal, self.claims.get(&claim).map(|entry| entry.session)))
            }
        };
        self.end_claim(claim, end);
    }

    pub(super) fn claim_lost(&mut self, claim: ClaimId, reason: palisade_client_core::LostReason) {
        // The loss of a session is logged once for all its locks.
        let is_alone = matches!(reason, palisade_client_core::LostReason::Finished(_));
        let reason = LostReason::of_core(reason);
        if let Some(entry) = self.claims.get(&claim) {
            entry.reporter.lose(reason.clone());
            let session = entry.reporter.holder.get().copied();
            self.end_claim(claim, End::failed(CallError::SessionLost(reason.clone())));
            if let (Some(session), true) = (session, is_alone) {
                tracing::warn!(%session, %reason, "lost a lock");
            }
        }
    }

    pub(super) fn end_claim(&mut self, claim: ClaimId, end: End) {
        if let Some(entry) = self.claims.remove(&claim) {
            self.limits.remove(&(entry.limit, claim));
            entry.explaining.inspect(|call| self.router.drop_call(*call));
            entry.reporter.end(end);
            if entry.fence.is_some() {
                self.note_guard_gone(entry.session);
            }
        }
    }
}
