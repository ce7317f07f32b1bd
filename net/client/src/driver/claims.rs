//! Passes claims from their handles to the router, and reports their progress back.

use std::time::Duration;

use palisade_client_core::{CallId, ClaimId, ClaimResult, SessionHandle};
use palisade_types::{Class, Fence, HolderInfo, OnDeath, Refusal, Time};
use palisade_wire::Wait;
use tokio::sync::oneshot;

use super::Driver;
use super::drain::OpenBlock;
use super::queues::QueueId;
use crate::errors::error::{AcquireError, CallError, LostReason};
use crate::state::claim::{End, Report, Reporter, Shown};
use crate::state::command::ClaimSpec;

/// A claim whose wait is over has so much longer to reach a leader, and is looked at so often while a leader is slow.
const GRACE: Duration = Duration::from_millis(500);

type Downgraded = oneshot::Sender<Result<Shown, Refusal>>;

pub(super) struct ClaimEntry {
    pub(super) queue: QueueId,
    /// It counts among the claims that its queue has sent.
    is_in_queue: bool,
    pub(super) reporter: Reporter,
    /// Its fence, once it is granted.
    pub(super) fence: Option<Fence>,
    /// The call that explains its wait.
    pub(super) explaining: Option<CallId>,
    pub(super) is_job: bool,
    is_campaign: bool,
    has_quarantine: bool,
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

    /// Whether this is a job whose work has not begun, given that no block is running for it. A closure that has begun
    /// ends with a result.
    fn is_unused_run(&self) -> bool {
        self.is_job
            && (!self.is_granted() || self.reporter.has_unseen_grant() || self.reporter.caller.has_closure)
    }

    /// Whether its key must stay blocked, because whatever its dropped work has started may still be running.
    fn is_interrupted(&self) -> bool {
        self.has_quarantine && self.reporter.is_interrupted()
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
        if let Some(end) = self.refusal_by_close(session, matches!(spec, ClaimSpec::Once(_))) {
            return reporter.end(end);
        }
        let queue = QueueId::of(session, &spec);
        if spec.wait() != Wait::No && !self.queues.is_next(&queue, &spec) {
            return self.queues.park(now, queue, spec, reporter);
        }
        self.send_claim(now, queue, spec, is_late, reporter);
    }

    pub(super) fn send_claim(
        &mut self,
        now: Time,
        queue: QueueId,
        spec: ClaimSpec,
        is_late: bool,
        reporter: Reporter,
    ) {
        let (session, is_in_queue) = (queue.session, spec.wait() != Wait::No);
        let has_quarantine = spec.of_lock().is_some_and(|it| it.on_death == OnDeath::Quarantine);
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
            ClaimSpec::Step(spec, id) => self.router.acquire_step(now, session, spec, id),
            ClaimSpec::Member(spec, size, most) => self.router.join_pool(now, session, spec, size, most),
            ClaimSpec::Once(spec) => self.router.once(now, session, spec),
        });
        self.queues.enter(&queue, is_in_queue);
        let (fence, explaining, downgrading) = (None, None, None);
        let entry = ClaimEntry {
            queue,
            is_in_queue,
            has_quarantine,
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
                tracing::warn!(key = %entry.queue.key, reason = %LostReason::MaxHold, "lost a lock");
                // Quarantine means that no fence stops the hung work, so the key waits for the guard.
                if !entry.has_quarantine {
                    self.end_overheld(now, claim);
                    has_ended = true;
                }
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
        let Some((claim, entry)) = self.claim_of(report) else { return self.abandon(now, report) };
        if entry.is_interrupted() {
            return self.give_up(now, claim, End::Released);
        }
        if entry.limit <= now {
            return self.end_overheld(now, claim);
        }
        let limit = std::mem::replace(&mut entry.limit, Time::FAR);
        self.limits.remove(&(limit, claim));
        self.router.release(now, claim);
    }

    fn end_overheld(&mut self, now: Time, claim: ClaimId) {
        if let Some(entry) = self.claims.get(&claim).filter(|entry| !entry.is_lost()) {
            tracing::warn!(key = %entry.queue.key, reason = %LostReason::MaxHold, "lost a lock");
        }
        self.router.abandon_overheld(now, claim);
        self.end_claim(claim, End::failed(CallError::SessionLost(LostReason::MaxHold)));
    }

    pub(super) fn limit_hold(&mut self, report: &Report, until: Time) {
        if let Some((claim, entry)) = self.claim_of(report) {
            entry.limit = until;
            self.limits.insert((until, claim));
        }
    }

    pub(super) fn abandon(&mut self, now: Time, report: &Report) {
        match self.claim_of(report) {
            Some((claim, entry)) if entry.is_granted() && entry.limit <= now && !entry.is_interrupted() => {
                self.end_overheld(now, claim)
            }
            Some((claim, _)) => self.give_up(now, claim, End::Released),
            None => match report.id.get() {
                // Its session may have lapsed, and left the key behind.
                Some(claim) if self.router.holder(*claim).is_none() => self.router.abandon(now, *claim),
                _ => self.queues.withdraw(report),
            },
        }
    }

    /// Cancels or releases a claim, without waiting for the cluster.
    pub(super) fn give_up(&mut self, now: Time, claim: ClaimId, end: End) {
        match self.claims.get(&claim) {
            Some(entry) if entry.is_unused_run() => {
                self.withdraw_job(now, claim, entry.queue.session, entry.is_granted());
            }
            Some(entry) if entry.is_interrupted() => {
                tracing::warn!(key = %entry.queue.key, "work with quarantine was dropped, so its key stays blocked");
                self.sessions.entry(entry.queue.session).and_modify(|it| it.has_interrupted_work = true);
            }
            _ => self.router.abandon(now, claim),
        }
        self.end_claim(claim, end);
    }

    pub(super) fn downgrade(&mut self, now: Time, report: &Report, reply: Downgraded) {
        if let Some((claim, entry)) = self.claim_of(report).filter(|(_, entry)| !entry.is_lost()) {
            entry.downgrading = Some(reply);
            self.router.downgrade(now, claim);
        }
    }

    pub(super) fn claim_queued(&mut self, now: Time, claim: ClaimId, place: u32, holder: Box<HolderInfo>) {
        self.job_answered(now, claim, false);
        if let Some(entry) = self.claims.get_mut(&claim) {
            entry.was_answered = true;
            self.queues.note_queued(&entry.queue, place, &holder);
            entry.reporter.queue(place, holder);
            if !entry.is_campaign {
                self.explanations.add(now, claim);
            }
        }
    }

    pub(super) fn claim_granted(&mut self, now: Time, claim: ClaimId, fence: Fence) {
        self.job_answered(now, claim, true);
        let Some(entry) = self.claims.get_mut(&claim) else { return };
        if std::mem::take(&mut entry.is_in_queue) {
            self.queues.note_granted(&entry.queue, !entry.was_answered);
        }
        entry.fence = Some(fence.clone());
        entry.explaining.take().inspect(|call| self.router.drop_call(*call));
        self.limits.remove(&(std::mem::replace(&mut entry.limit, Time::FAR), claim));
        if let Some(part) = self.router.holder(claim) {
            let _ = entry.reporter.holder.set(part);
        }
        let block = OpenBlock { key: entry.queue.key.clone(), report: entry.reporter.report() };
        self.blocks.insert((entry.queue.session, claim), block);
        // Nobody waits any more? Then the claim's abandoning is already on its way to us.
        entry.reporter.grant((fence, self.router.signature(claim)), self.router.note(claim).cloned());
    }

    /// The cluster is full. A job does not wait for room: the end of its wait would say that it runs elsewhere.
    pub(super) fn claim_delayed(&mut self, now: Time, claim: ClaimId, refusal: Refusal) {
        self.settle(now, claim);
        self.links.diagnosis.note_delay(&refusal);
        let Some(entry) = self.claims.get_mut(&claim) else { return };
        entry.was_answered = true;
        if entry.is_job && !entry.is_granted() {
            self.router.abandon(now, claim);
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

    pub(super) fn claim_done(&mut self, now: Time, claim: ClaimId, result: ClaimResult) {
        self.job_answered(now, claim, false);
        let end = match result {
            ClaimResult::Released => End::Released,
            ClaimResult::SlotOver(run) => End::SlotOver(run),
            ClaimResult::Denied { holder, waiting } => End::failed(AcquireError::Held { holder, waiting }),
            ClaimResult::Taken => End::failed(AcquireError::Taken),
            ClaimResult::TimedOut if self.claims.get(&claim).is_some_and(|entry| !entry.was_answered) => {
                End::Unanswered
            }
            ClaimResult::TimedOut | ClaimResult::Cancelled => {
                End::failed(AcquireError::TimedOut { holder: None })
            }
            ClaimResult::Refused(refusal) => {
                End::failed(self.refused(refusal, self.claims.get(&claim).map(|entry| entry.queue.session)))
            }
        };
        self.end_claim(claim, end);
    }

    pub(super) fn claim_lost(&mut self, now: Time, claim: ClaimId, reason: palisade_client_core::LostReason) {
        self.job_answered(now, claim, false);
        let Some(entry) = self.claims.get(&claim) else { return };
        let ends_session = reason != palisade_client_core::LostReason::NoSession
            && self.router.deadline(entry.queue.session).is_none();
        let reason = LostReason::of_core(reason);
        let QueueId { session, key, .. } = entry.queue.clone();
        // The router reports the session after its claims, but a holder on another thread may look immediately.
        if let Some(over) = self.sessions.get(&session).filter(|_| ends_session && !reason.spares_session()) {
            over.end(reason.clone());
        }
        let holder = entry.reporter.holder.get().copied();
        self.end_claim(claim, End::failed(CallError::SessionLost(reason.clone())));
        if let Some(session) = holder.filter(|_| reason != LostReason::Closed) {
            // The loss of a session has a line of its own, so not all of its keys need one.
            if !ends_session || self.loss_lines.allows(now) {
                tracing::warn!(%key, %session, %reason, "lost a lock");
            }
        }
    }

    /// Whether a close still waits for the block of a lost claim. A closure runs on, and quarantine means that no fence
    /// stops the work. A close that has let the lease run out must not free a key before the cluster does.
    fn outlasts_claim(&self, entry: &ClaimEntry) -> bool {
        let is_left_open =
            || self.sessions.get(&entry.queue.session).is_some_and(|it| it.lease.is_left_by_close());
        entry.reporter.caller.has_closure || entry.has_quarantine || is_left_open()
    }

    pub(super) fn end_claim(&mut self, claim: ClaimId, end: End) {
        if let Some(entry) = self.claims.remove(&claim) {
            self.limits.remove(&(entry.limit, claim));
            entry.explaining.inspect(|call| self.router.drop_call(*call));
            if !self.outlasts_claim(&entry) {
                self.end_block(&entry.reporter);
            }
            entry.reporter.end(end);
            self.queues.leave(&entry.queue, entry.is_in_queue);
        }
    }
}
