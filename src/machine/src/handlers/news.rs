//! Records the events of a command for watchers.

use palisade_types::{Epoch, Happened, Key, Mutant};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::queries::news::of_grant;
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
        let event = self.of_value(key, value, what);
        if let Some(writer) = writer {
            self.access.sign(self.news.len(), writer);
        }
        self.news.push(event);
    }

    /// An idle record was forgotten.
    pub(crate) fn tell_retired(&mut self, key: &Key, epoch: Epoch) {
        let event = self.nobodys(self.applied, key, Happened::Retired { epoch });
        self.news.push(event);
    }
}
