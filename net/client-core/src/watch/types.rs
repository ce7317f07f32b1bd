//! What is asked of a watch, and what it tells.

use palisade_types::{Actor, Cursor, Event, NoteEvent, Refusal, explain};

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

/// The reason why a watch lists the current state. Rebuild your local view from that listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// You asked for the current state.
    Asked,
    /// No node still has the changes since the last event, so changes may have been missed.
    Compacted,
    /// The watch was read so slowly that changes were missed, or the set of keys that it may read has changed.
    Lagged,
    /// The previous listing is incomplete, because the connection broke or the listing was read too slowly.
    Interrupted,
}

impl Listing {
    /// The name of this reason in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Listing::Asked => "asked",
            Listing::Compacted => "compacted",
            Listing::Lagged => "lagged",
            Listing::Interrupted => "interrupted",
        }
    }
}

/// An item from a watch. Match on it to keep a local view up to date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchItem {
    /// A listing of the current state follows. Discard your local view.
    Listing(Listing),
    /// A row of the current state.
    Row(Event),
    /// The listing is complete. Changes to rows that were already listed may have arrived during the listing.
    Listed {
        /// The position from which to resume.
        cursor: Cursor,
    },
    /// A change.
    Change {
        event: Event,
        /// Whether earlier changes were skipped because the watch was read too slowly. The reported changes are still
        /// enough to keep your view correct: see [`palisade_types::Happened::grant`].
        coalesced: bool,
        /// The position from which to resume after you have handled this change. `None` during a listing. In a watch
        /// that starts from now, also `None` until every shard has reported its starting revision.
        cursor: Option<Cursor>,
    },
    /// The watch is open, and nothing else has happened. The first progress item waits for all shards. Later progress
    /// items also arrive while a shard is unreachable, and that shard's revision in the cursor then does not advance.
    Progress {
        /// The position that the watch has reached.
        cursor: Cursor,
    },
}

/// A note from a watch, delivered in order with the [`WatchItem`]s. Use these items to show a holder's progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteItem {
    /// A row of the current state, or a change.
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
    ClusterReset,
    /// The cluster refuses for good.
    Refused(Refusal),
}

explain!(WatchError {
    Self::ClusterReset => "the cluster was replaced or restored from a backup"
        .hint("start the watch again from the current state"),
    Self::Refused(refusal) => refusal,
});

/// The caller's number for a watch. It must never be used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub u64);

/// What a watch tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchNews {
    Item(WatchItem),
    /// For an application that wants notes.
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
