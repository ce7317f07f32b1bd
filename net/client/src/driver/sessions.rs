//! Passes sessions from their handles to the router, and reports their state and leases back.

use std::sync::Arc;
use std::time::Duration;

use palisade_client_core::{SessionHandle, SessionSpec, margin};
use palisade_types::{Explain, SessionId, SessionToken, Time};

use super::Driver;
use crate::errors::error::{CallError, LostReason};
use crate::state::command::{Answer, Lease, LostSender, Opened, Tag};
use crate::system::random::random;

pub(super) struct SessionEntry {
    tag: Tag,
    pub(super) lease: Arc<Lease>,
    lost: LostSender,
    opening: Option<Answer<Opened>>,
    /// Once the session is to be closed: the callers that wait for the confirmation.
    closing: Option<Vec<Answer<()>>>,
    pub(super) unsettled_jobs: usize,
    /// It holds a lock with quarantine whose work the client has dropped.
    pub(super) has_interrupted_work: bool,
    /// Its place in [`Driver::renewal_warnings`].
    warn_at: Time,
    pub(super) ttl: Duration,
    id: Option<SessionId>,
}

impl SessionEntry {
    pub(super) fn new(tag: Tag, lease: Arc<Lease>, lost: LostSender, reply: Answer<Opened>) -> SessionEntry {
        SessionEntry {
            tag,
            lease,
            lost,
            opening: Some(reply),
            closing: None,
            unsettled_jobs: 0,
            has_interrupted_work: false,
            warn_at: Time::FAR,
            ttl: Duration::ZERO,
            id: None,
        }
    }

    /// When its last successful renewal was sent.
    fn renewed(&self) -> Time {
        self.warn_at + self.ttl / 3 + margin(self.ttl) - self.ttl
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing.is_some()
    }

    /// Tells the handles that the session is over.
    pub(super) fn end(&self, reason: LostReason) {
        match reason {
            LostReason::DeadlinePassed => self.lease.miss(reason.clone()),
            _ => self.lease.void(reason.clone()),
        }
        self.lose(reason);
    }

    /// A loss is final: a later reason does not replace an earlier one.
    pub(super) fn lose(&self, reason: LostReason) {
        self.lost.send_if_modified(|seen| {
            let is_first = seen.is_none();
            seen.get_or_insert(reason);
            is_first
        });
    }
}

impl Driver {
    pub(super) fn open(&mut self, now: Time, spec: SessionSpec, entry: SessionEntry) {
        if self.client_signal.initialized() {
            return drop(
                entry.opening.map(|reply| reply.send(Err(CallError::SessionLost(LostReason::Closed)))),
            );
        }
        // An answer that is dropped says that the client has stopped.
        let Ok(token) = random() else { return };
        let handle = self.router.open_session(now, spec, SessionToken(u128::from_le_bytes(token)));
        self.session_tags.insert(entry.tag, handle);
        self.sessions.insert(handle, entry);
    }

    /// The session must have no open block.
    pub(super) fn close(&mut self, now: Time, tag: Tag, reply: Option<Answer<()>>) {
        let Some(&handle) = self.session_tags.get(&tag) else {
            self.leftovers.sessions.remove(&tag).inspect(|lapsed| self.router.close_session(now, *lapsed));
            if let Some(reply) = reply {
                let _ = reply.send(Ok(()));
            }
            return;
        };
        let Some(entry) = self.sessions.get_mut(&handle) else { return };
        entry.end(LostReason::Closed);
        entry.closing.get_or_insert_default().extend(reply);
        match entry.unsettled_jobs {
            0 => self.end_session(now, handle),
            // The last job to be settled closes the session. The lease limits how long that can take.
            _ => self.let_expire(now, handle),
        }
    }

    pub(super) fn end_session(&mut self, now: Time, handle: SessionHandle) {
        if self.sessions.get(&handle).is_some_and(|entry| entry.has_interrupted_work) {
            self.router.leave_session(now, handle);
            self.session_over(handle, LostReason::Closed);
        } else {
            self.router.close_session(now, handle);
        }
    }

    pub(super) fn session_opened(&mut self, opened: Opened) {
        let handle = opened.handle;
        let Some(entry) = self.sessions.get_mut(&handle) else { return };
        (entry.ttl, entry.id) = (opened.ttl, Some(opened.session));
        let reply = entry.opening.take();
        if let Some(deadline) = self.router.deadline(handle) {
            self.session_renewed(handle, deadline);
        }
        if let Some(reply) = reply {
            // Nobody waits any more? Then the close is already on its way to us.
            let _ = reply.send(Ok(opened));
        }
    }

    pub(super) fn session_renewed(&mut self, handle: SessionHandle, deadline: Time) {
        let Some(entry) = self.sessions.get_mut(&handle).filter(|it| !it.lease.is_given_up()) else { return };
        entry.lease.extend(deadline, deadline + margin(entry.ttl));
        // A renewal is due while more than half of the TTL is left.
        self.renewal_warnings.remove(&(entry.warn_at, handle));
        entry.warn_at = deadline - entry.ttl / 3;
        self.renewal_warnings.insert((entry.warn_at, handle));
    }

    pub(super) fn warn_of_late_renewals(&mut self, now: Time) {
        while let Some(&(_, handle)) = self.renewal_warnings.first().filter(|(at, _)| *at <= now) {
            self.renewal_warnings.pop_first();
            if let Some(entry @ SessionEntry { id: Some(session), lease, .. }) = self.sessions.get(&handle)
                && !lease.is_given_up()
            {
                let (left, last_problem) =
                    (lease.remaining(), self.links.diagnosis.text_since(entry.renewed()).to_string());
                tracing::warn!(%session, ?left, last_problem, "cannot renew a session; retrying");
            }
        }
    }

    /// Its holders are told first, because a log may block.
    pub(super) fn session_lost(&mut self, handle: SessionHandle, reason: LostReason) {
        let Some(entry) = self.sessions.get(&handle) else { return };
        let (id, mut last_problem) = (entry.id, None);
        if reason == LostReason::DeadlinePassed {
            if !entry.is_closing() {
                self.leftovers.sessions.insert(entry.tag, handle);
            }
            // If the warning is still to come, this task has not run for a third of the TTL.
            last_problem = Some(match self.renewal_warnings.contains(&(entry.warn_at, handle)) {
                true => "this process was paused".hint("use a longer TTL"),
                false => self.links.diagnosis.text_since(entry.renewed()),
            });
        }
        if reason.is_expiry() {
            self.links.diagnosis.note_outage();
        }
        self.session_over(handle, reason.clone());
        if let Some(session) = id {
            let last_problem = last_problem.map(|it| it.to_string());
            tracing::warn!(%session, %reason, last_problem, "lost a session and all its locks");
        }
    }

    pub(super) fn session_over(&mut self, handle: SessionHandle, reason: LostReason) {
        let Some(mut entry) = self.sessions.remove(&handle) else { return };
        self.session_tags.remove(&entry.tag);
        self.renewal_warnings.remove(&(entry.warn_at, handle));
        entry.end(reason.clone());
        if let Some(reply) = entry.opening.take() {
            let error = match &reason {
                LostReason::Refused(refusal) => CallError::Refused(refusal.clone()),
                other => CallError::SessionLost(other.clone()),
            };
            let _ = reply.send(Err(error));
        }
        for reply in entry.closing.into_iter().flatten() {
            let _ = reply.send(match &reason {
                LostReason::Closed => Ok(()),
                other => Err(CallError::SessionLost(other.clone())),
            });
        }
    }
}
