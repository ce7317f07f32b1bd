//! The bug "forgot to clear", for the simulator. Nothing of a [`Lead`] reaches the next one by accident, so these
//! mutants carry a part across on purpose. Without a mutant nothing is ever kept here.

use core::mem::swap;

use palisade_types::{Mutant, Mutants};

use crate::lead::Lead;
use crate::lead::proposals::pending::Pending;
use crate::lead::sessions::expiry::Ends;
use crate::lead::sessions::session_clocks::Clocks;

/// Parts of the last leadership.
#[derive(Default)]
pub(crate) struct Leftovers {
    pending: Pending,
    clocks: Clocks,
    ends: Ends,
}

impl Leftovers {
    /// Takes the parts out of a leadership that ends, or puts them into one that begins.
    pub(crate) fn exchange(&mut self, lead: &mut Lead, mutants: Mutants) {
        if mutants.has(Mutant::ReplyByIndexOnly) {
            swap(&mut self.pending, &mut lead.pending);
        }
        if mutants.has(Mutant::InheritSessionClocks) {
            swap(&mut self.clocks, &mut lead.clocks);
        }
        if mutants.has(Mutant::InheritExpiries) {
            swap(&mut self.ends, &mut lead.ends);
        }
    }
}
