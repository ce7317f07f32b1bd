//! The tickets whose keys an operator took away.

use alloc::vec::Vec;

use palisade_types::{Revision, Ticket};

use crate::containers::frozen::FreezableMap;

/// By the ids of live sessions, oldest loss first. A session that has lost nothing has no entry.
pub(crate) type Lost = FreezableMap<Revision, Vec<Ticket>>;
