//! The roll call: the last leadership under which each session was heard.
//!
//! Renewals do not enter the log, so a new leader knows nothing of them. But a leader acknowledges a session's
//! first renewal only once the log says that the session was heard under this leadership. A session without
//! such a record has therefore been silent since the leadership's first entry, under any leader since. Later
//! renewals leave no record, so silence counts from the leadership *after* the last that heard the session.
//!
//! Each replica measures by its own clock how long ago a leadership began. The leader logs a lower bound of
//! that time, for replicas that restart.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_types::Revision;

use crate::containers::frozen::FrozenMap;
use crate::containers::garbage::Garbage;

/// Sessions that one command may say were heard: what applying it takes is bounded.
pub const HEARD_MAX: usize = 500;
/// Leaderships that are remembered. With one more, every second is forgotten: silence counts from the next one then, so that
/// ends come a little later.
pub const LEADERSHIPS_MAX: usize = 500;

/// A leadership that is remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The index of its first entry.
    pub began: Revision,
    /// At least so long ago, in milliseconds, when that was last written down.
    pub ago_ms: u64,
}

#[derive(Default)]
pub(crate) struct Roll {
    /// Live sessions, each with the leadership under which it was last heard, or opened. Those that are missing have not been heard
    /// since there are roll calls.
    heard: BTreeMap<Revision, Revision>,
    /// Everybody was heard under this one.
    pub(crate) all: Revision,
    /// In order; the last is the present one.
    pub(crate) leaderships: Vec<Leadership>,
    frozen: Option<Box<FrozenMap<Revision, Revision>>>,
}

impl Roll {
    /// The present leadership; 0 before the first that has a roll call.
    pub(crate) fn present(&self) -> Revision {
        self.leaderships.last().map_or(Revision(0), |leadership| leadership.began)
    }

    /// The last leadership under which a live session was heard.
    pub(crate) fn last_heard(&self, session: Revision) -> Revision {
        self.heard.get(&session).map_or(self.all, |heard| self.all.max(*heard))
    }

    /// A live session was heard, or opened, under the present leadership.
    pub(crate) fn hear(&mut self, session: Revision) {
        let present = self.present();
        if present > Revision(0) {
            self.keep(session);
            self.heard.insert(session, present);
        }
    }

    /// A session has ended.
    pub(crate) fn strike_off(&mut self, session: Revision) {
        self.keep(session);
        self.heard.remove(&session);
    }

    pub(crate) fn begin(&mut self, began: Revision) {
        if self.leaderships.len() >= LEADERSHIPS_MAX {
            let mut is_kept = true;
            self.leaderships.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }
        self.leaderships.push(Leadership { began, ago_ms: 0 });
    }

    /// Takes what a leader has written of leaderships. Those that it does not name are forgotten, but for its own.
    pub(crate) fn learn(&mut self, told: &[Leadership]) {
        let present = self.present();
        self.leaderships.retain_mut(|known| {
            let told = told.binary_search_by_key(&known.began, |told| told.began).map(|at| told[at]);
            known.ago_ms = known.ago_ms.max(told.map_or(0, |told| told.ago_ms));
            told.is_ok() || known.began == present
        });
    }

    fn keep(&mut self, session: Revision) {
        if let Some(frozen) = &mut self.frozen {
            frozen.keep(&session, self.heard.get(&session));
        }
    }

    pub(crate) fn freeze(&mut self) {
        self.frozen = Some(Box::new(FrozenMap::new(&self.heard)));
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        if let Some(frozen) = self.frozen.take() {
            frozen.discard(garbage);
        }
    }

    pub(crate) fn discard(mut self, garbage: &mut Garbage) {
        self.thaw(garbage);
        garbage.add(self.heard);
    }

    /// The next sessions of the freeze.
    pub(crate) fn give(&mut self, bytes_max: usize) -> Option<Vec<(Revision, Revision)>> {
        self.frozen.as_mut()?.give(&self.heard, bytes_max, |_, _| 16)
    }

    /// What stands beside the sessions: the last leadership under which everybody was heard, and how many sessions are listed.
    pub(crate) fn all_and_len(&self) -> (Revision, usize) {
        (self.all, self.heard.len())
    }

    /// What a snapshot has beside the sessions. False if the leaderships do not ascend, or are too many.
    pub(crate) fn restore(&mut self, all: Revision, leaderships: Vec<Leadership>) -> bool {
        let is_sound =
            leaderships.is_sorted_by(|a, b| a.began < b.began) && leaderships.len() <= LEADERSHIPS_MAX;
        (self.all, self.leaderships) = (all, leaderships);
        is_sound && all <= self.present()
    }

    /// The next of a snapshot's sessions. False if they do not ascend, or it was heard under a leadership to come.
    pub(crate) fn restore_heard(&mut self, session: Revision, heard: Revision) -> bool {
        let is_next = self.heard.last_key_value().is_none_or(|(last, _)| *last < session);
        self.heard.insert(session, heard);
        is_next && heard > Revision(0) && heard <= self.present()
    }

    /// The sessions that are listed.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn listed(&self) -> impl Iterator<Item = (Revision, Revision)> {
        self.heard.iter().map(|(session, heard)| (*session, *heard))
    }
}

impl Leadership {
    /// As a command has it.
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.began.0) | u128::from(self.ago_ms) << 64).to_le_bytes()
    }

    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Leadership {
        let both = u128::from_le_bytes(bytes);
        Leadership { began: Revision(both as u64), ago_ms: (both >> 64) as u64 }
    }
}
