//! The record of changes of the access policy and the limits.
//!
//! It is apart from the other acts, so that nobody without the `access` permission can push a change out of it.

use palisade_types::actions::Setting;
use palisade_types::{Name, Revision};

use crate::containers::frozen::FreezableMap;

/// The last changes, by revision.
pub(crate) type Changes = FreezableMap<Revision, Change>;

#[derive(Clone)]
pub(crate) struct Change {
    pub(crate) setting: Setting,
    pub(crate) clock_ms: u64,
    pub(crate) by: Name,
    pub(crate) detail: Name,
}
