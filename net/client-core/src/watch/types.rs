//! What is asked of a watch, and what it tells.

use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::{Actor, Cursor, Event, NoteEvent, Refusal};

use crate::io::{LinkError, LinkId};

/// Where a watch begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchFrom {
    /// With what happens from now on.
    Now,
    /// With the present state.
    Present,
    /// Behind what is known already.
    Cursor(Cursor),
}

impl WatchFrom {
    /// A cursor without any revision says nothing.
    pub(super) fn cursor(&self) -> Option<&Cursor> {
        match self {
            WatchFrom::Cursor(cursor) if !cursor.revisions.is_empty() => Some(cursor),
            _ => None,
        }
    }
}

/// Why a watch lists the present state. Rebuild your local view from that listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// It was asked for.
    Asked,
    /// No node keeps what happened since the last event: changes may have been missed.
    Compacted,
    /// This watch was read so slowly that changes were missed, or the keys that it may read have changed.
    Lagged,
    /// The connection broke before the present state was whole.
    Interrupted,
}

impl Listing {
    /// Its name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Listing::Asked => "asked",
            Listing::Compacted => "compacted",
            Listing::Lagged => "lagged",
            Listing::Interrupted => "interrupted",
        }
    }
}

/// An item from a watch. Match on it to keep a local view current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchItem {
    /// The present state follows, anew: whatever was known is to be forgotten.
    Listing(Listing),
    /// A row of the present state.
    Row(Event),
    /// The present state is whole. While it was being told, changes of what had been told already
    /// may have come among the rows.
    Listed {
        /// Where to go on.
        cursor: Cursor,
    },
    /// A change.
    Change {
        event: Event,
        /// Earlier changes were left out, because this watch is read so slowly. They would say nothing that
        /// those that are told do not: see [`palisade_types::Happened::grant`].
        coalesced: bool,
        /// Where to go on, once this is dealt with; while the present state is being told, nowhere yet. Nor in a
        /// watch from now on, until each of its shards has said when that is.
        cursor: Option<Cursor>,
    },
    /// The watch stands, and nothing else has happened. The first waits for all shards. Later ones come also while a shard
    /// is out of reach, whose revision in the cursor then stays.
    Progress {
        /// Up to here.
        cursor: Cursor,
    },
}

/// A note from a watch, in its place among the [`WatchItem`]s. Follow these to show the progress of a holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteItem {
    /// The row of the present state, or the change.
    pub event: NoteEvent,
    /// As in [`WatchItem::Change`].
    pub coalesced: bool,
    /// As in [`WatchItem::Change`].
    pub cursor: Option<Cursor>,
}

/// Why a watch is over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// The cursor belongs to another cluster, or to this one before it was restored from a backup:
    /// what was known may not hold there. Watch anew from the present state.
    #[error("the cluster is another one, or was restored: watch anew from the present state")]
    ClusterReset,
    /// The cluster refuses for good.
    #[error(transparent)]
    Refused(Refusal),
}

/// [`crate::Output`] in the released form of [`super::Watch`].
#[derive(Clone, Debug, PartialEq)]
pub enum WatchAction {
    /// As [`crate::Action::Dial`].
    Dial {
        /// Its number.
        link: LinkId,
        /// `host:port`.
        endpoint: String,
    },
    /// As [`crate::Action::Hangup`].
    Hangup { link: LinkId },
    /// As [`crate::Action::Send`].
    Send {
        /// On which connection.
        link: LinkId,
        /// Whole frames.
        bytes: Vec<u8>,
    },
    /// Tell the application.
    Item(WatchItem),
    /// Tell the application, if it wants notes.
    Note(NoteItem),
    /// The watch is over.
    Failed(WatchError),
    /// For logs: a connection was given up.
    LinkDown {
        /// Where it led.
        endpoint: String,
        error: LinkError,
    },
}

/// The caller's number for a watch. It must never be used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub u64);

/// What one of many watches tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchNews {
    /// As [`WatchAction::Item`].
    Item(WatchItem),
    /// As [`WatchAction::Note`].
    Note(NoteItem),
    /// No node serves it at present, in one of its shards. Its next item says that one does again, there or in another.
    Broken,
    /// It is over. One that has never stood also ends at a limit of rate; others wait for that.
    Failed(WatchError),
}

/// What [`super::Watches`] tells its application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    pub id: WatchId,
    pub news: WatchNews,
    /// The owner of the session in an item or note, if it has a name.
    pub actor: Option<Actor>,
}

/// [`crate::Output`] in the released form of [`super::Watches`].
#[derive(Clone, Debug, PartialEq)]
pub enum WatchesAction {
    /// As [`crate::Action::Dial`], but other links stay.
    Dial { link: LinkId, endpoint: String },
    /// As [`crate::Action::Hangup`].
    Hangup { link: LinkId },
    /// As [`crate::Action::Send`].
    Send { link: LinkId, bytes: Vec<u8> },
    /// Tell the application.
    News(WatchId, WatchNews),
    /// A connection has reached a node.
    LinkUp { endpoint: String },
    /// For logs: a connection was given up.
    LinkDown { endpoint: String, error: LinkError },
}
