//! Records the events of a command for watchers.

use alloc::boxed::Box;

use palisade_types::history::{KeyChange, TenureDetails};
use palisade_types::{ClusterVersion, Epoch, Happened, Key, Mode, Mutant};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::queries::news::of_grant;
use crate::records::history::Release;
use crate::records::values::Value;

impl Machine {
    #[inline]
    pub(crate) fn clear_news(&mut self) {
        self.news.clear();
        self.noted.clear();
        self.releases.clear();
        self.access.trailers.clear();
    }

    /// A session was opened, or has ended.
    pub(crate) fn tell_session(&mut self, slot: Slot, what: Happened) {
        let event = self.of_session(&self.sessions.records[slot], what);
        self.access.sign(self.news.len(), slot);
        self.news.push(event);
    }

    /// A leader has proclaimed something.
    pub(crate) fn tell_proclaimed(&mut self, claim: Slot) {
        if self.mutants.has(Mutant::ProclamationNotWatched) {
            return;
        }
        let record = &self.claims.records[claim];
        let (lock, owner) = (&self.locks.records[record.lock], &self.sessions.records[record.session]);
        let (id, value) = (self.id(owner.opened), self.candidates.value(claim));
        let what = Happened::Proclaimed { epoch: lock.epoch, value };
        let event = of_grant(self.applied, lock, id, owner.owner.as_ref(), what);
        self.access.sign(self.news.len(), record.session);
        self.news.push(event);
    }

    /// Something happened to a key. The audit names the writer, which may not be the key's session.
    pub(crate) fn tell_value(&mut self, key: &Key, value: &Value, writer: Option<Slot>, what: Happened) {
        if value.is_lasting() && self.version >= ClusterVersion::KEY_HISTORY {
            self.note_key_change(if what == Happened::Deleted { KeyChange::Delete } else { KeyChange::Set });
        }
        let event = self.of_value(key, value, what);
        if let Some(writer) = writer {
            self.access.sign(self.news.len(), writer);
        }
        self.news.push(event);
    }

    /// The next event is a change of a lasting key, which the history keeps like a grant that lasted no time.
    fn note_key_change(&mut self, change: KeyChange) {
        let mut details = Box::<TenureDetails>::default();
        details.change = Some(change);
        let (event, stamps, details) = (self.news.len(), [self.stopwatch.now; 2], Some(details));
        self.releases.push(Release { event, stamps, mode: Mode::Exclusive, is_place: false, details });
    }

    /// An idle record was forgotten.
    pub(crate) fn tell_retired(&mut self, key: &Key, epoch: Epoch) {
        let event = self.nobodys(self.applied, key, Happened::Retired { epoch });
        self.news.push(event);
    }
}
