//! Reads of the roll call.

use palisade_types::{Revision, SessionId};

use crate::machine::Machine;
use crate::records::roll::Leadership;

impl Machine {
    /// The leaderships that are remembered, in order; the last is the present one.
    pub fn leaderships(&self) -> &[Leadership] {
        &self.roll.leaderships
    }

    /// The leadership under which a live session was last heard: the index of its first entry, 0 if that was before there were
    /// roll calls.
    pub fn last_heard(&self, session: SessionId) -> Revision {
        self.roll.last_heard(session.opened)
    }

    /// Whether the log says that a live session was heard under the present leadership.
    pub fn is_heard(&self, session: SessionId) -> bool {
        self.last_heard(session) >= self.roll.present()
    }
}
