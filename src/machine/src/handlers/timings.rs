//! Reports the waits and holds that a command ends, for metrics. They are not part of the replicated state.

use palisade_types::Class;

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::claims::flag;

/// What a client has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimKind {
    Lock,
    Place,
    Job,
    Election,
}

/// A part of a claim's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Every grant ends a wait, which takes no time if the key was free.
    GrantedWait,
    /// A wait that has ended without a grant.
    UngrantedWait,
    Hold,
}

/// A phase that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub kind: ClaimKind,
    pub phase: Phase,
    pub ms: u64,
}

impl Machine {
    /// The waits and holds that the last command has ended.
    #[inline]
    pub fn timings(&self) -> &[Timing] {
        &self.timings
    }

    #[inline]
    pub(crate) fn end_phase(&mut self, claim: Slot, phase: Phase) {
        let claim = &self.claims.records[claim];
        let lock = &self.locks.records[claim.lock];
        let kind = match lock.class {
            Class::Election => ClaimKind::Election,
            _ if lock.is_job() => ClaimKind::Job,
            _ if claim.flags & flag::PLACE != 0 => ClaimKind::Place,
            _ => ClaimKind::Lock,
        };
        self.timings.push(Timing {
            kind,
            phase,
            ms: self.calendar.ago(self.applied_stamp, claim.since.clock_ms),
        });
    }
}
