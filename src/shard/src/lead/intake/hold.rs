//! The short pause of writes in which a backup of several shards chooses its ends (`wal/BACKUP.md`, "One moment").
//!
//! While a hold lasts, all new commands of clients are deferred. Renewals, reads and the leader's own commands go on.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{ConnId, Refusal, Time};

use crate::refusals::{BUSY, bad};

/// The longest hold, whatever a client asks for.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// The most backups that share one pause.
const HOLDS_MAX: usize = 16;

/// The holds of one leadership.
#[derive(Default)]
pub(crate) struct WriteHolds {
    holds: Vec<(u64, ConnId)>,
    began: Time,
    /// The end of the pause. A later hold joins the pause, and cannot extend it.
    until: Time,
}

impl WriteHolds {
    #[inline]
    pub(crate) fn is_paused(&self, now: Time) -> bool {
        now < self.until
    }

    pub(crate) fn until(&self) -> Time {
        self.until
    }

    pub(crate) fn begin(&mut self, now: Time, conn: ConnId, hold: u64, ms: u32) -> Result<(), Refusal> {
        if !self.is_paused(now) {
            // Writes get at least half of the time, however often backups ask.
            if now < self.until + self.until.since(self.began) {
                return Err(BUSY);
            }
            let until = now + Duration::from_millis(ms.into()).min(HOLD_MAX);
            *self = WriteHolds { holds: Vec::new(), began: now, until };
        }
        if self.holds.len() == HOLDS_MAX {
            return Err(BUSY);
        }
        self.holds.push((hold, conn));
        Ok(())
    }

    /// Ends a hold. Fails unless writes have been paused ever since the hold began.
    pub(crate) fn end(&mut self, now: Time, hold: u64) -> Result<(), Refusal> {
        let is_intact = self.is_paused(now) && self.holds.iter().any(|(id, _)| *id == hold);
        self.keep_only(now, |(id, _)| *id != hold);
        if is_intact { Ok(()) } else { Err(bad("the hold on writes has already ended")) }
    }

    pub(crate) fn close(&mut self, now: Time, conn: ConnId) {
        self.keep_only(now, |(_, of)| *of != conn);
    }

    fn keep_only(&mut self, now: Time, stays: impl Fn(&(u64, ConnId)) -> bool) {
        self.holds.retain(stays);
        if self.holds.is_empty() {
            self.until = self.until.min(now);
        }
    }
}
