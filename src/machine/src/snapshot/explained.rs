//! The explanations of waits, from format 5 on.

use alloc::vec::Vec;

use palisade_types::waits::{GrantId, HOLDING_MAX, HeldGrants};
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::section;
use crate::containers::slab::Slot;
use crate::machine::Machine;

#[derive(Archive, Serialize)]
pub(crate) struct Explained {
    claim: u32,
    holding: Vec<u64>,
}

impl Machine {
    pub(super) fn explained_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all = self.claims.explained.give(bytes_max, |_, holding| 12 + 8 * holding.ids().len())?;
        let record = |(claim, holding): (Slot, HeldGrants)| Explained {
            claim,
            holding: holding.ids().iter().map(|grant| grant.0).collect(),
        };
        Some(chunk(section::EXPLAINED, &all.into_iter().map(record).collect()))
    }

    /// False if the claim does not follow the last, or does not wait.
    pub(super) fn restore_explained(&mut self, (claim, holding): (Slot, HeldGrants)) -> bool {
        let follows = self.claims.explained.last_key_value().is_none_or(|(last, _)| *last < claim);
        follows && self.claims.explain(claim, holding)
    }
}

pub(super) fn record(r: &ArchivedExplained) -> Option<(Slot, HeldGrants)> {
    let holding = HeldGrants::new(r.holding.iter().map(|grant| GrantId(grant.to_native())));
    (r.holding.len() <= HOLDING_MAX).then(|| (r.claim.to_native(), holding))
}
