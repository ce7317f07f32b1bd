//! What leaps have left in the state. `handlers/leaps.rs` has the rules.

use palisade_types::{Epoch, Revision};

/// All of this is zero or `None` before [`palisade_types::ClusterVersion::LEAPS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leaps {
    /// The revision of a command minus its index in the log.
    pub(crate) offset: u64,
    /// Every later grant has a higher epoch. 0 before the first leap.
    pub(crate) floor: Epoch,
    /// What a leap adds to the date, for numbers that were ahead of the date at a restore or at the upgrade.
    pub(crate) revision_lead: u64,
    pub(crate) epoch_lead: u64,
    /// See [`crate::Machine::birth`].
    pub(crate) birth: Option<Revision>,
    /// The revision from before the present leadership, until that leadership has its first command.
    pub(crate) shown: Option<Revision>,
}
