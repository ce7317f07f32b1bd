//! Roll calls in snapshots of clusters whose version has them: sections behind all others, which the head does not count. A build
//! that knows nothing of them refuses the snapshot at its head, by the version of the cluster.
//!
//! Released: these records are never edited, as those of [`super::v1`].

use alloc::vec::Vec;

use palisade_types::Revision;
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::section;
use crate::machine::Machine;
use crate::records::roll::Leadership;

/// What stands beside the sessions.
#[derive(Archive, Serialize)]
pub(crate) struct Roll {
    /// Everybody was heard under this leadership; 0: under none.
    pub(crate) all: u64,
    /// Of each leadership the index of its first entry, and how long ago that was, in milliseconds.
    pub(crate) leaderships: Vec<(u64, u64)>,
    /// How many sessions follow.
    pub(crate) heard: u64,
}

/// A live session, and under which leadership it was last heard.
#[derive(Archive, Serialize)]
pub(crate) struct Heard {
    pub(crate) session: u64,
    pub(crate) leadership: u64,
}

impl Machine {
    /// What a freeze keeps of the roll, if there are roll calls.
    pub(super) fn frozen_roll(&self) -> Option<Roll> {
        let (all, heard) = self.roll.all_and_len();
        let leaderships = self.leaderships().iter().map(|l| (l.began.0, l.ago_ms)).collect();
        self.calls_roll().then_some(Roll { all: all.0, leaderships, heard: heard as u64 })
    }

    /// The next sessions of the freeze.
    pub(super) fn heard_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let heard = self.roll.give(bytes_max)?.into_iter();
        let archived = heard.map(|(session, heard)| Heard { session: session.0, leadership: heard.0 });
        Some(chunk(section::HEARD, &archived.collect()))
    }

    /// Takes what stands beside the sessions. False if it contradicts itself.
    pub(super) fn restore_roll(&mut self, (all, leaderships): (Revision, Vec<Leadership>)) -> bool {
        self.roll.restore(all, leaderships) && self.roll.present() <= self.applied
    }

    /// Takes a session. False if it does not live, or does not follow.
    pub(super) fn restore_heard(&mut self, (session, heard): (Revision, Revision)) -> bool {
        self.roll.restore_heard(session, heard) && self.sessions.find(session).is_some()
    }
}

/// What stands beside the sessions, and how many of them follow.
pub(super) fn roll(roll: &ArchivedRoll) -> Option<((Revision, Vec<Leadership>), u64)> {
    let leadership = |pair: &rkyv::Archived<(u64, u64)>| Leadership {
        began: Revision(pair.0.to_native()),
        ago_ms: pair.1.to_native(),
    };
    let all = Revision(roll.all.to_native());
    Some(((all, roll.leaderships.iter().map(leadership).collect()), roll.heard.to_native()))
}

pub(super) fn heard(heard: &ArchivedHeard) -> Option<(Revision, Revision)> {
    Some((Revision(heard.session.to_native()), Revision(heard.leadership.to_native())))
}
