//! What commands leave behind for the history. Nothing here is part of the replicated state.

use alloc::boxed::Box;

use palisade_types::history::{Outage, TenureDetails};
use palisade_types::{Cause, Mode};

/// The end of a session, for as long as the session still holds keys. Snapshots do not have it.
#[derive(Clone, Copy)]
pub(crate) struct Death {
    pub(crate) cause: Cause,
    pub(crate) stamp: u64,
    pub(crate) outage: Option<Outage>,
}

/// What the event of a release does not say about the grant. A change of a lasting key has such a record too.
pub(crate) struct Release {
    /// The position of the event among the news.
    pub(crate) event: usize,
    /// The stamps of the grant and of the release.
    pub(crate) stamps: [u64; 2],
    pub(crate) mode: Mode,
    pub(crate) is_place: bool,
    pub(crate) details: Option<Box<TenureDetails>>,
}
