//! The receipts of each session's last successful writes.

use alloc::collections::VecDeque;

use palisade_types::{Revision, Ticket};

use crate::containers::frozen::FreezableMap;

/// By the ids of live sessions. A session that has written nothing has no entry.
pub(crate) type AllReceipts = FreezableMap<Revision, Receipts>;

#[derive(Clone, Default)]
pub(crate) struct Receipts {
    /// The highest ticket whose receipt was dropped, or 0.
    pub(crate) forgotten: u64,
    /// Oldest first.
    pub(crate) kept: VecDeque<Receipt>,
}

#[derive(Clone, Copy)]
pub(crate) struct Receipt {
    pub(crate) ticket: Ticket,
    pub(crate) revision: Revision,
    /// Tells a retry from another write under the same ticket.
    pub(crate) digest: u64,
}
