//! Passes sessions from their handles to the router, and reports their state and leases back.

use std::sync::Arc;
use std::time::Duration;

use palisade_client_core::{SessionHandle, SessionSpec, margin};
use palisade_types::{SessionId, SessionToken, Time};

use super::Driver;
use crate::command::{Answer, Lease, LostSender, Opened, Tag};
use crate::error::{CallError, LostReason};
use crate::random::random;

pub(super) struct SessionEntry {
    tag: Tag,
    pub(super) lease: Arc<Lease>,
    lost: LostSender,
    opening: Option<Answer<Opened>>,
    closing: Option<Answer<()>>,
    pub(super) ttl: Duration,
    id: Option<SessionId>,
}

impl SessionEntry {
    pub(super) fn new(tag: Tag, lease: Arc<Lease>, lost: LostSender, reply: Answer<Opened>) -> SessionEntry {
        SessionEntry { tag, lease, lost, opening: Some(reply), closing: None, ttl: Duration::ZERO, id: None }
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
        // An answer that is dropped says that the client has stopped.
        let Ok(token) = random() else { return };
        let handle = self.router.open_session(now, spec, SessionToken(u128::from_le_bytes(token)));
        self.session_tags.insert(entry.tag, handle);
        self.sessions.insert(handle, entry);
    }

    pub(super) fn close(&mut self, now: Time, tag: Tag, reply: Option<Answer<()>>) {
        let Some(handle) = self.session_tags.get(&tag) else {
            if let Some(reply) = reply {
                let _ = reply.send(Ok(()));
            }
            return;
        };
        if let Some(entry) = self.sessions.get_mut(handle) {
            entry.lease.void();
            entry.closing = reply.or(entry.closing.take());
        }
        self.router.close_session(now, *handle);
    }

    pub(super) fn session_opened(&mut self, opened: Opened) {
        let handle = opened.handle;
        let Some(entry) = self.sessions.get_mut(&handle) else { return };
        (entry.ttl, entry.id) = (opened.ttl, Some(opened.session));
        if let Some(deadline) = self.router.deadline(handle) {
            entry.lease.extend(deadline, deadline + margin(entry.ttl));
        }
        if let Some(reply) = entry.opening.take() {
            // Nobody waits any more? Then the close is already on its way to us.
            let _ = reply.send(Ok(opened));
        }
    }

    pub(super) fn session_renewed(&self, handle: SessionHandle, deadline: Time) {
        let is_believed =
            |entry: &&SessionEntry| entry.closing.is_none() && !self.drains.contains_key(&handle);
        if let Some(entry) = self.sessions.get(&handle).filter(is_believed) {
            entry.lease.extend(deadline, deadline + margin(entry.ttl));
        }
    }

    /// Its holders are told first, because a log may block.
    pub(super) fn session_lost(&mut self, handle: SessionHandle, reason: LostReason) {
        let id = self.sessions.get(&handle).and_then(|entry| entry.id);
        if reason.is_expiry() {
            self.links.diagnosis.note_outage();
        }
        self.session_over(handle, reason.clone());
        if let Some(session) = id {
            let last_problem = (reason == LostReason::DeadlinePassed).then(|| self.links.diagnosis.text());
            tracing::warn!(%session, %reason, last_problem, "lost a session and all its locks");
        }
    }

    pub(super) fn session_over(&mut self, handle: SessionHandle, reason: LostReason) {
        let Some(mut entry) = self.sessions.remove(&handle) else { return };
        self.session_tags.remove(&entry.tag);
        match reason {
            LostReason::DeadlinePassed => entry.lease.miss(),
            _ => entry.lease.void(),
        }
        if let Some(reply) = entry.opening.take() {
            let error = match &reason {
                LostReason::Refused(refusal) => CallError::Refused(refusal.clone()),
                other => CallError::SessionLost(other.clone()),
            };
            let _ = reply.send(Err(error));
        }
        if let Some(reply) = entry.closing.take() {
            let _ = reply.send(match &reason {
                LostReason::Closed => Ok(()),
                other => Err(CallError::SessionLost(other.clone())),
            });
        }
        if let Some(left) = self.drains.remove(&handle) {
            left.send_modify(|drain| drain.over = Some(reason.clone()));
        }
        entry.lose(reason);
    }
}
