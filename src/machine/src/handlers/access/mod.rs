//! Checks permissions and writes audit rows while commands are applied (`docs/internals/access.md`).

mod judge;
mod named;
mod owners;
mod tally;

pub use named::{Deed, Named};
pub use owners::Tie;

use alloc::borrow::ToOwned;

use palisade_types::{Actor, AuditRow, Caller};

use crate::machine::Machine;

impl Machine {
    /// Begins the row of [`Machine::audited`].
    pub(crate) fn audit(&mut self, what: &str, caller: &Caller) -> &mut AuditRow {
        self.audit_as(what, Actor::of(caller))
    }

    /// Reuses the memory of the row before, because every new key has a row.
    pub(crate) fn audit_as(&mut self, what: &str, by: Actor) -> &mut AuditRow {
        let row = &mut **self.access.audited.get_or_insert_default();
        let before = core::mem::take(row);
        (row.revision, row.by, row.what, row.detail) = (self.applied, Some(by), before.what, before.detail);
        what.clone_into(&mut row.what);
        row.detail.clear();
        row
    }
}
