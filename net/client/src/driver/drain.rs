//! Shuts a session down. Renewals stop, the guards report that they are lost, and each guard releases its lock when its
//! work has ended.

use palisade_client_core::SessionHandle;
use palisade_types::Time;
use tokio::sync::{oneshot, watch};

use super::Driver;
use crate::claim::End;
use crate::command::{Drain, Tag};
use crate::error::{CallError, LostReason};

impl Driver {
    /// Nothing new is asked for in a session that is being shut down. Of one that is over the router says so.
    pub(super) fn admit(&self, session: SessionHandle) -> Result<(), CallError> {
        match self.drains.contains_key(&session) {
            true => Err(CallError::SessionLost(LostReason::ShuttingDown)),
            false => Ok(()),
        }
    }

    pub(super) fn drain(&mut self, now: Time, tag: Tag, reply: oneshot::Sender<watch::Receiver<Drain>>) {
        let Some(handle) = self.session_tags.get(&tag).copied() else { return };
        let Some(entry) = self.sessions.get(&handle) else { return };
        if let Some(draining) = self.drains.get(&handle) {
            let _ = reply.send(draining.subscribe());
            return;
        }
        // The lease itself goes on to its end: until then nobody else is granted anything of it.
        entry.lease.miss();
        entry.lose(LostReason::ShuttingDown);
        self.router.stop_renewing(now, handle);
        let (mut left, mut waiting) = (0, Vec::new());
        for (id, claim) in self.claims.iter().filter(|(_, claim)| claim.session == handle) {
            if claim.is_granted() {
                claim.reporter.lose(LostReason::ShuttingDown);
                left += 1;
            } else {
                waiting.push(*id);
            }
        }
        let (draining, how_far) = watch::channel(Drain { left, over: None });
        self.drains.insert(handle, draining);
        for claim in waiting {
            self.router.abandon(now, claim);
            self.end_claim(claim, End::failed(CallError::SessionLost(LostReason::ShuttingDown)));
        }
        let _ = reply.send(how_far);
    }

    /// A claim that was granted is over. A session that is being shut down waits for one less.
    pub(super) fn note_guard_gone(&self, session: SessionHandle) {
        if let Some(draining) = self.drains.get(&session) {
            draining.send_modify(|drain| drain.left -= 1);
        }
    }
}
