//! One watch out of a [`Stream`] in each shard that has some of what it selects.
//!
//! Items pass at once, with a cursor of all those shards, so nothing is kept here and no shard waits for another.
//!
//! A `Listing` tells the application to forget all, so one shard's new listing begins a *round* in which all list:
//! - The others go on until a node has accepted that listing. A dead shard thus costs them nothing.
//! - Shards that have begun the round, or begun it again, list first. The others are held until those are through, and so
//!   list only once for a shard that breaks again and again.
//! - A shard that has listed and must list once more waits for the end of the round, or none might ever end.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use palisade_types::shards::{all_shards, shard_of, shard_of_prefix};
use palisade_types::{Cursor, Mutant, Mutants, Revision, Selector, ShardId};

use super::stream::Stream;
use super::types::{Listing, NoteItem, WatchFrom, WatchItem, WatchNews};

/// What the owner is to do with the stream of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cue {
    /// End its watch at the node, and ask for none.
    Hold,
    /// End its watch at the node, and ask for the present state.
    List(Listing),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The application knows its state, or has not asked for that.
    Follows,
    /// It is to list in this round, but not yet.
    Held,
    /// Its listing is asked for, and nothing of that has been told.
    Asked,
    Lists,
    /// It has listed in this round, and begins the next.
    Owes(Listing),
}

/// The stream of one shard.
#[derive(Debug)]
struct Source {
    shard: ShardId,
    stage: Stage,
    /// The application has been told all up to here.
    upto: Option<Revision>,
    /// It has begun this round, or begun it again.
    goes_first: bool,
    /// A node has accepted it.
    was_accepted: bool,
    /// It has marked progress since that was last told.
    has_marked: bool,
}

#[derive(Debug)]
pub(super) struct Merge {
    /// In the order of their shards.
    sources: Vec<Source>,
    /// `Listing` has been told, and `Listed` has not.
    is_listing: bool,
    cues: VecDeque<(ShardId, Cue)>,
    pub(super) mutants: Mutants,
}

/// The shards that have what a selector selects.
pub fn watched_shards(selector: &Selector, shards: u32) -> Vec<ShardId> {
    let only = match selector {
        Selector::Key(key) => Some(shard_of(key, shards)),
        Selector::Prefix(prefix) => shard_of_prefix(prefix, shards),
        Selector::Keys | Selector::Sessions => None,
    };
    only.map_or_else(|| all_shards(shards).collect(), |shard| alloc::vec![shard])
}

impl Merge {
    /// A watch of these shards, and the streams that are to be asked for.
    pub(super) fn new(
        selector: &Selector,
        from: &WatchFrom,
        mut shards: Vec<ShardId>,
    ) -> (Merge, Vec<(ShardId, Stream)>) {
        let known = from.cursor();
        let upto = |shard| known.and_then(|known| known.revision(shard));
        // Only a node can tell whether such a cursor is of other keys or of another cluster. It refuses both, and until
        // then no other shard may tell anything.
        if let Some(lacking) = shards.iter().find(|shard| known.is_some() && upto(**shard).is_none()) {
            shards = alloc::vec![*lacking];
        }
        let stream = |shard: ShardId| {
            let own = known.zip(upto(shard)).map(|(known, upto)| Cursor::new(known.cluster, shard, upto));
            (shard, Stream::new(selector.clone(), own.map_or_else(|| from.clone(), WatchFrom::Cursor)))
        };
        let source = |shard: ShardId| Source {
            shard,
            stage: if *from == WatchFrom::Present { Stage::Asked } else { Stage::Follows },
            upto: upto(shard),
            goes_first: false,
            was_accepted: false,
            has_marked: false,
        };
        let merge = Merge {
            sources: shards.iter().copied().map(source).collect(),
            is_listing: false,
            cues: VecDeque::new(),
            mutants: Mutants::NONE,
        };
        (merge, shards.into_iter().map(stream).collect())
    }

    pub(super) fn shards(&self) -> impl ExactSizeIterator<Item = ShardId> {
        self.sources.iter().map(|source| source.shard)
    }

    /// Whether any shard has told anything.
    pub(super) fn has_begun(&self) -> bool {
        self.sources.iter().any(|source| source.was_accepted)
    }

    /// After each [`Merge::take`] all of these must be followed, before another shard's stream tells anything.
    pub(super) fn poll_cue(&mut self) -> Option<(ShardId, Cue)> {
        self.cues.pop_front()
    }

    /// Takes what the stream of a shard tells, and returns what the application is told.
    pub(super) fn take(&mut self, shard: ShardId, news: WatchNews) -> Option<WatchNews> {
        let at = self.sources.binary_search_by_key(&shard, |source| source.shard).ok()?;
        let source = &mut self.sources[at];
        let item = match news {
            WatchNews::Failed(_) => return Some(news),
            WatchNews::Broken => {
                // The application hears that the shard is lost, and so is to hear when it is back.
                source.has_marked = true;
                return Some(news);
            }
            _ if matches!(source.stage, Stage::Held | Stage::Owes(_)) => return None,
            WatchNews::Note(note) => {
                return Some(WatchNews::Note(NoteItem { cursor: self.moved(at, note.cursor), ..note }));
            }
            WatchNews::Item(item) => item,
        };
        source.was_accepted = true;
        Some(WatchNews::Item(match item {
            WatchItem::Listing(why) => self.listing(at, why)?,
            WatchItem::Row(row) => WatchItem::Row(row),
            WatchItem::Listed { cursor } => {
                self.listed(at);
                WatchItem::Listed { cursor: self.moved(at, Some(cursor))? }
            }
            WatchItem::Change { event, coalesced, cursor } => {
                WatchItem::Change { event, coalesced, cursor: self.moved(at, cursor) }
            }
            WatchItem::Progress { cursor } => {
                let (cursor, is_due) = (self.moved(at, Some(cursor)), self.is_due(at));
                WatchItem::Progress { cursor: cursor.filter(|_| is_due)? }
            }
        }))
    }

    /// Notes the cursor of a shard, and returns that of all.
    fn moved(&mut self, at: usize, cursor: Option<Cursor>) -> Option<Cursor> {
        let (mut cursor, source) = (cursor?, &mut self.sources[at]);
        source.upto = cursor.revision(source.shard);
        cursor.revisions.clear();
        for source in &self.sources {
            cursor.revisions.push((source.shard, source.upto.filter(|_| !self.is_listing)?));
        }
        Some(cursor)
    }

    /// Whether to pass a shard's mark on: when all have marked, or one a second time. So progress is told about as often
    /// as by one node, also while a shard is dead or too busy to mark.
    fn is_due(&mut self, at: usize) -> bool {
        let is_again = ::core::mem::replace(&mut self.sources[at].has_marked, true);
        let is_last = self.sources.iter().all(|source| source.has_marked);
        let is_due = (is_again || is_last) && self.sources.iter().all(|source| source.was_accepted);
        if is_due {
            self.sources.iter_mut().for_each(|source| source.has_marked = false);
            self.sources[at].has_marked = !is_last;
        }
        is_due
    }

    /// A node has accepted the listing of a shard.
    fn listing(&mut self, at: usize, why: Listing) -> Option<WatchItem> {
        let was_listing = ::core::mem::replace(&mut self.is_listing, true);
        let source = &mut self.sources[at];
        match ::core::mem::replace(&mut source.stage, Stage::Lists) {
            Stage::Asked if was_listing => return None,
            // The first of a watch that begins with the present state: all have been asked.
            Stage::Asked => {}
            Stage::Follows if was_listing => {
                source.stage = Stage::Owes(why);
                self.cues.push_back((source.shard, Cue::Hold));
                return None;
            }
            _ if self.mutants.has(Mutant::OneShardListsAlone) => {}
            _ => self.begin_round(at, why),
        }
        Some(WatchItem::Listing(why))
    }

    fn begin_round(&mut self, first: usize, why: Listing) {
        self.sources[first].goes_first = true;
        for (_, source) in self.sources.iter_mut().enumerate().filter(|(at, _)| *at != first) {
            let (stage, cue) =
                if source.goes_first { (Stage::Asked, Cue::List(why)) } else { (Stage::Held, Cue::Hold) };
            if ::core::mem::replace(&mut source.stage, stage) != stage {
                self.cues.push_back((source.shard, cue));
            }
        }
    }

    /// The listing of a shard is whole. Once none is under way, those that were held list, or else the round is over.
    fn listed(&mut self, at: usize) {
        self.sources[at].stage = Stage::Follows;
        if self.sources.iter().any(|source| matches!(source.stage, Stage::Asked | Stage::Lists)) {
            return;
        }
        self.is_listing = self.sources.iter().any(|source| source.stage == Stage::Held);
        for source in &mut self.sources {
            source.goes_first &= self.is_listing;
            let (stage, why) = match source.stage {
                Stage::Held => (Stage::Asked, Listing::Asked),
                Stage::Owes(why) if !self.is_listing => (Stage::Follows, why),
                _ => continue,
            };
            source.stage = stage;
            self.cues.push_back((source.shard, Cue::List(why)));
        }
    }
}
