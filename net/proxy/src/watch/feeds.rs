//! Which watcher reads which upstream watch. No I/O: it takes news and reads, and leaves [`Effect`]s.
//!
//! A *feed* is one upstream watch with an [`EventBuffer`], and a *watcher* is one caller that reads a feed. The feeds with
//! the same source and selector form a [`FeedGroup`]. A group has several feeds only while some watchers catch up.
//!
//! - A watcher with a cursor joins a feed of its group that covers the cursor, or starts one.
//! - Watchers that want the present state gather at a feed that is not yet asked for. A group asks for one listing at
//!   a time, so each is newer than the wish of all who read it. It also reaches their *floors*: the leaders' revisions
//!   when they asked for a consistent listing.
//! - A watcher moves to an older feed as soon as that covers what it knows, and a feed without watchers ends.
//! - In some shards a watcher may know more than its feed has told. It then gets events with an `id` of its own.
//! - A buffer keeps what its watchers have not read. Beyond the budget the largest buffer loses its oldest events, and
//!   whoever needed them goes on by its cursor or with a new listing.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use palisade_client::upstream::{Failure, News, WatchFrom, WatchId};
use palisade_client::{Listing, WatchItem};
use palisade_types::Selector;

use super::buffer::{Entry, EventBuffer, Kind, Point, Position};
use super::events;

/// Of the oldest and of the newest feeds of a group, so many are looked at for a watcher.
const FEEDS_TRIED: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WatcherId(u64);

/// Sizes in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    /// Of all buffers together.
    pub(super) budget: usize,
    /// What a feed keeps for the watchers of its group's other feeds, so that they can catch up with it.
    pub(super) tail: usize,
    /// Of one read, about.
    pub(super) read: usize,
}

/// What is to be done outside.
#[derive(Debug)]
pub(super) enum Effect<S> {
    Start(S, WatchId, Selector, WatchFrom),
    /// Start with a listing that reaches this floor.
    StartListing(S, WatchId, Selector, Position),
    Stop(S, WatchId),
    /// This watcher may have something to read.
    Wake(WatcherId),
}

/// Why a watcher gets no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    Failed(Failure),
    /// Twice in a row, the rest of its listing did not fit the budget.
    TooSlow,
}

/// How a watcher is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    /// A node serves its feed.
    Stands,
    /// A node serves the listing before its own.
    Queued,
    Lacking,
}

type GroupKey<S> = Arc<(S, Selector)>;

#[derive(Default)]
struct FeedGroup {
    /// The oldest comes first.
    feeds: BTreeSet<WatchId>,
    /// The feed whose first listing is under way, and the one that is asked for after that.
    listing: Option<WatchId>,
    gathering: Option<WatchId>,
    /// The highest floors of those who have gathered.
    floor: Option<Position>,
}

struct Feed<S> {
    group: GroupKey<S>,
    buffer: EventBuffer,
    /// By the number of the entry that they read next.
    watchers: BTreeSet<(u64, WatcherId)>,
    /// The buffer has every change behind this. There is none until a listing is whole.
    base: Option<Position>,
    /// The upstream watch has told all up to here.
    head: Option<Position>,
    stands: bool,
    /// The last thing told was progress, and was passed on.
    has_marked: bool,
    /// A listing begins with the next event, which says how new it is.
    announced: Option<Listing>,
}

impl<S> Feed<S> {
    /// Whether a watcher that knows all up to there misses nothing here. It passes over what it knows.
    fn covers(&self, known: &Position) -> bool {
        let is_kept = self.base.as_ref().is_some_and(|base| known.reaches(base));
        // One that does not stand may be about to relist, for a gap that this watcher does not have.
        is_kept && (self.stands || self.head.as_ref().is_some_and(|head| head.reaches(known)))
    }

    fn drop_oldest(&mut self) {
        if let Some((entry, base)) = self.buffer.pop().zip(self.base.as_mut()) {
            base.raise(entry.point.filter(|_| entry.kind == Kind::Change));
        }
    }
}

#[derive(Default)]
struct Watcher {
    /// Its feed, and the entry that it reads next.
    seat: Option<(WatchId, u64)>,
    end: Option<End>,
    /// It has read all up to here. There is no such position until its listing is whole.
    known: Option<Position>,
    /// It has read a part of these revisions behind `known`, so its cursor would repeat that. At most one in each shard.
    partial: Vec<Point>,
    /// It is yet to be told that a listing begins, and why.
    owed: Option<Listing>,
    has_lost_listing: bool,
    /// None of its listings may be older than this.
    floor: Option<Position>,
}

impl Watcher {
    /// Takes the next entry of its feed. Returns the event, if that is news to it.
    fn take(&mut self, entry: &Entry) -> Option<Bytes> {
        let is_news = self.known.as_ref().is_none_or(|known| match entry.kind {
            Kind::Listing => false,
            Kind::Change => entry.point.is_some_and(|point| !known.has(point)),
            Kind::Progress => entry
                .upto
                .iter()
                .flat_map(Position::points)
                .any(|(shard, upto)| Some(upto) >= known.revision(shard)),
        });
        if !is_news {
            return None;
        }
        let Some(mut upto) = entry.upto.clone() else {
            if let Some(point) = entry.point.filter(|_| self.known.is_some()) {
                self.partial.retain(|(shard, _)| *shard != point.0);
                self.partial.push(point);
            }
            return Some(entry.bytes.clone());
        };
        upto.raise(self.known.iter().flat_map(Position::points));
        self.partial.retain(|point| !upto.has(*point));
        self.has_lost_listing = false;
        // Callers take a change with an `id` for the end of all that they may be told again.
        let has_id = self.partial.is_empty() || entry.kind != Kind::Change;
        let known = &*self.known.insert(upto);
        Some(events::with_id(entry, has_id.then_some(known)))
    }

    fn begin_anew(&mut self, why: Listing) {
        (self.known, self.partial) = (None, Vec::new());
        self.owed.get_or_insert(why);
    }
}

/// `S` is a source of upstream watches: one for each identity.
pub(super) struct Feeds<S> {
    sizes: Sizes,
    groups: HashMap<GroupKey<S>, FeedGroup>,
    feeds: HashMap<WatchId, Feed<S>>,
    watchers: HashMap<WatcherId, Watcher>,
    last_number: u64,
    /// The buffers that hold something, by their weight, and the sum of that.
    weights: BTreeSet<(usize, WatchId)>,
    weight: usize,
    effects: Vec<Effect<S>>,
}

impl<S: Clone + Eq + Hash> Feeds<S> {
    pub(super) fn new(sizes: Sizes) -> Feeds<S> {
        Feeds {
            sizes,
            groups: HashMap::new(),
            feeds: HashMap::new(),
            watchers: HashMap::new(),
            last_number: 0,
            weights: BTreeSet::new(),
            weight: 0,
            effects: Vec::new(),
        }
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect<S>> {
        std::mem::take(&mut self.effects)
    }

    #[cfg(test)]
    pub(super) fn watchers(&self) -> usize {
        self.watchers.len()
    }

    /// About the bytes that all buffers take.
    pub(super) fn weight(&self) -> usize {
        self.weight
    }

    /// Sets the bytes that all buffers may take from the next event on.
    pub(super) fn set_budget(&mut self, bytes: usize) {
        self.sizes.budget = bytes;
    }

    /// Adds a watcher that goes on behind a position, or begins with the present state.
    pub(super) fn join(&mut self, source: S, selector: Selector, known: Option<Position>) -> WatcherId {
        let owed = known.is_none().then_some(Listing::Asked);
        self.add(source, selector, Watcher { known, owed, ..Watcher::default() })
    }

    /// Adds a watcher that begins with a state that is not older than `floor`.
    pub(super) fn join_listing(&mut self, source: S, selector: Selector, floor: Position) -> WatcherId {
        self.add(
            source,
            selector,
            Watcher { floor: Some(floor), owed: Some(Listing::Asked), ..Watcher::default() },
        )
    }

    fn add(&mut self, source: S, selector: Selector, watcher: Watcher) -> WatcherId {
        self.last_number += 1;
        let id = WatcherId(self.last_number);
        self.watchers.insert(id, watcher);
        self.seat(id, &Arc::new((source, selector)));
        id
    }

    pub(super) fn leave(&mut self, id: WatcherId) {
        if let Some(seat) = self.watchers.remove(&id).and_then(|watcher| watcher.seat) {
            self.vacate(id, seat);
        }
    }

    pub(super) fn service(&self, id: WatcherId) -> Result<Service, End> {
        let (at, _) = self.seat_of(id)?;
        let stands = |at| self.feeds.get(&at).is_some_and(|feed| feed.stands);
        let group = self.feeds.get(&at).and_then(|feed| self.groups.get(&feed.group));
        Ok(match group {
            _ if stands(at) => Service::Stands,
            Some(group) if group.gathering == Some(at) && group.listing.is_some_and(stands) => {
                Service::Queued
            }
            _ => Service::Lacking,
        })
    }

    /// The next events of a watcher. After `None` it is woken when there may be more.
    pub(super) fn read(&mut self, id: WatcherId) -> Result<Option<Bytes>, End> {
        self.reconsider(id)?;
        let (at, from) = self.seat_of(id)?;
        let (Some(watcher), Some(feed)) = (self.watchers.get_mut(&id), self.feeds.get_mut(&at)) else {
            return Ok(None);
        };
        let (mut pieces, mut bytes, mut next) = (Vec::new(), 0, from);
        while bytes < self.sizes.read
            && let Some(entry) = feed.buffer.get(next)
        {
            next += 1;
            pieces.extend(watcher.owed.take().map(events::listing));
            if let Some(event) = watcher.take(entry) {
                bytes += event.len();
                pieces.push(event);
            }
        }
        if next > from {
            watcher.seat = Some((at, next));
            feed.watchers.remove(&(from, id));
            feed.watchers.insert((next, id));
            self.trim(at);
        }
        Ok(if pieces.len() > 1 { Some(pieces.concat().into()) } else { pieces.pop() })
    }

    /// Takes what an upstream watch tells.
    pub(super) fn tell(&mut self, at: WatchId, news: News) {
        let Some(feed) = self.feeds.get_mut(&at) else { return };
        match news {
            News::Broken => feed.stands = false,
            News::Failed(failure) => {
                for (_, id) in feed.watchers.clone() {
                    self.finish(id, End::Failed(failure.clone()));
                }
            }
            News::Item(WatchItem::Listing(why)) => {
                (feed.stands, feed.base) = (false, None);
                feed.announced.get_or_insert(why);
            }
            news => {
                let Some(entry) = events::entry(&news, feed.head.as_ref()) else { return };
                if let Some(why) = feed.announced.take() {
                    self.begin_listing(at, why, &entry);
                }
                self.append(at, entry);
            }
        }
    }

    fn seat_of(&self, id: WatcherId) -> Result<(WatchId, u64), End> {
        let watcher = self.watchers.get(&id);
        let end = || watcher.and_then(|watcher| watcher.end.clone()).unwrap_or(End::TooSlow);
        watcher.and_then(|watcher| watcher.seat).ok_or_else(end)
    }

    /// Finds a feed for a watcher, or starts one.
    fn seat(&mut self, id: WatcherId, key: &GroupKey<S>) {
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        if !watcher.partial.is_empty() {
            watcher.begin_anew(Listing::Lagged);
        }
        let (known, group) = (watcher.known.clone(), self.groups.entry(Arc::clone(key)).or_default());
        if let Some(mut floor) = watcher.floor.clone().filter(|_| known.is_none()) {
            let others =
                group.floor.take().filter(|others| others.cursor().cluster == floor.cursor().cluster);
            floor.raise(others.iter().flat_map(Position::points));
            group.floor = Some(floor);
        }
        let found = known.as_ref().map_or(group.gathering, |known| {
            let (oldest, newest) =
                (group.feeds.iter().take(FEEDS_TRIED), group.feeds.iter().rev().take(FEEDS_TRIED));
            oldest.chain(newest).copied().find(|at| self.feeds.get(at).is_some_and(|feed| feed.covers(known)))
        });
        let at = found.unwrap_or_else(|| self.open(key, known));
        self.sit(id, at);
    }

    fn open(&mut self, key: &GroupKey<S>, base: Option<Position>) -> WatchId {
        self.last_number += 1;
        let at = WatchId(self.last_number);
        let (buffer, watchers) = (EventBuffer::default(), BTreeSet::new());
        let feed = Feed {
            group: Arc::clone(key),
            buffer,
            watchers,
            base: base.clone(),
            head: base.clone(),
            stands: false,
            has_marked: false,
            announced: None,
        };
        self.feeds.insert(at, feed);
        let group = self.groups.entry(Arc::clone(key)).or_default();
        group.feeds.insert(at);
        if let Some(base) = base {
            self.effects.push(Effect::Start(
                key.0.clone(),
                at,
                key.1.clone(),
                WatchFrom::Cursor(base.cursor().clone()),
            ));
        } else {
            group.gathering = Some(at);
            self.ask_for_listing(key, None);
        }
        at
    }

    /// Asks for the listing of those who have gathered, unless another than this feed's is under way.
    fn ask_for_listing(&mut self, key: &GroupKey<S>, after: Option<WatchId>) {
        let Some(group) = self.groups.get_mut(key).filter(|group| group.listing == after) else { return };
        group.listing = group.gathering.take();
        let floor = group.floor.take();
        let start = |at| match floor {
            Some(floor) => Effect::StartListing(key.0.clone(), at, key.1.clone(), floor),
            None => Effect::Start(key.0.clone(), at, key.1.clone(), WatchFrom::Present),
        };
        self.effects.extend(group.listing.map(start));
    }

    /// Puts a watcher at its position in a feed, and takes it from where it was.
    fn sit(&mut self, id: WatcherId, at: WatchId) {
        let (Some(watcher), Some(feed)) = (self.watchers.get_mut(&id), self.feeds.get_mut(&at)) else {
            return;
        };
        let next = watcher.known.as_ref().map_or(feed.buffer.first(), |known| feed.buffer.after(known));
        feed.watchers.insert((next, id));
        if let Some(before) = watcher.seat.replace((at, next)).filter(|before| *before != (at, next)) {
            self.vacate(id, before);
        }
    }

    fn vacate(&mut self, id: WatcherId, (at, next): (WatchId, u64)) {
        let Some(feed) = self.feeds.get_mut(&at) else { return };
        feed.watchers.remove(&(next, id));
        if feed.watchers.is_empty() { self.close(at) } else { self.trim(at) }
    }

    fn close(&mut self, at: WatchId) {
        self.reshape(at, |feed| feed.buffer.clear());
        let Some(Feed { group: key, .. }) = self.feeds.remove(&at) else { return };
        let Some(group) = self.groups.get_mut(&key) else { return };
        group.feeds.remove(&at);
        if group.gathering.take_if(|gathering| *gathering == at).is_none() {
            self.effects.push(Effect::Stop(key.0.clone(), at));
        }
        if group.feeds.is_empty() {
            self.groups.remove(&key);
        }
        self.ask_for_listing(&key, Some(at));
    }

    fn finish(&mut self, id: WatcherId, end: End) {
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        watcher.end = Some(end);
        if let Some(seat) = watcher.seat.take() {
            self.vacate(id, seat);
        }
        self.effects.push(Effect::Wake(id));
    }

    /// Moves a watcher that has been overtaken, or that an older feed covers.
    fn reconsider(&mut self, id: WatcherId) -> Result<(), End> {
        let (at, next) = self.seat_of(id)?;
        let (Some(watcher), Some(feed)) = (self.watchers.get_mut(&id), self.feeds.get(&at)) else {
            return Ok(());
        };
        if next < feed.buffer.first() {
            if watcher.known.is_none() {
                if std::mem::replace(&mut watcher.has_lost_listing, true) {
                    self.finish(id, End::TooSlow);
                    return Ok(());
                }
                watcher.begin_anew(Listing::Interrupted);
            }
            self.seat(id, &Arc::clone(&feed.group));
        } else if let Some(known) = watcher.known.as_ref().filter(|_| watcher.partial.is_empty())
            && let Some(group) = self.groups.get(&feed.group)
        {
            let serves =
                |at: &WatchId| self.feeds.get(at).is_some_and(|feed| feed.stands && feed.covers(known));
            if let Some(older) = group.feeds.range(..at).take(FEEDS_TRIED).copied().find(serves) {
                self.sit(id, older);
            }
        }
        Ok(())
    }

    /// A feed lists, beginning with this entry. Watchers that may know a later state go on by their cursors.
    fn begin_listing(&mut self, at: WatchId, why: Listing, first: &Entry) {
        self.reshape(at, |feed| feed.buffer.clear());
        let Some(feed) = self.feeds.get(&at) else { return };
        let (key, watchers) = (Arc::clone(&feed.group), feed.watchers.clone());
        // No shard lists an older state than it has told of.
        let mut oldest = feed.head.clone();
        if let Some(oldest) = &mut oldest {
            oldest.raise(first.upto.iter().flat_map(Position::points).chain(first.point));
        }
        for (_, id) in watchers {
            let Some(watcher) = self.watchers.get_mut(&id) else { continue };
            if watcher
                .known
                .as_ref()
                .zip(oldest.as_ref())
                .is_some_and(|(known, oldest)| !oldest.reaches(known))
            {
                self.seat(id, &key);
                self.effects.push(Effect::Wake(id));
            } else {
                watcher.begin_anew(why);
                self.sit(id, at);
            }
        }
    }

    fn append(&mut self, at: WatchId, entry: Entry) {
        let Some(feed) = self.feeds.get_mut(&at) else { return };
        // A node marks twice as often as callers need, and each mark costs a write to every watcher.
        let is_progress = entry.kind == Kind::Progress;
        let is_needless = is_progress && feed.has_marked && feed.stands;
        feed.has_marked = is_progress && !is_needless;
        if is_needless {
            return;
        }
        // The others have been woken before. But all may be waiting for the feed to stand.
        let waiting = if std::mem::replace(&mut feed.stands, true) { feed.buffer.end() } else { 0 };
        self.effects.extend(feed.watchers.range((waiting, WatcherId(0))..).map(|(_, id)| Effect::Wake(*id)));
        if entry.upto.is_some() {
            feed.head.clone_from(&entry.upto);
            if feed.base.is_none() {
                feed.base.clone_from(&entry.upto);
                let key = Arc::clone(&feed.group);
                self.ask_for_listing(&key, Some(at));
            }
        }
        self.reshape(at, |feed| feed.buffer.push(entry));
        self.trim(at);
        while self.weight > self.sizes.budget
            && let Some(&(_, largest)) = self.weights.last()
        {
            self.reshape(largest, Feed::drop_oldest);
            self.trim(largest);
        }
    }

    /// Drops what no watcher of a feed can still read.
    fn trim(&mut self, at: WatchId) {
        let Some(feed) = self.feeds.get(&at) else { return };
        let slowest = feed.watchers.range((feed.buffer.first(), WatcherId(0))..).next();
        let needed = slowest.map_or(feed.buffer.end(), |(next, _)| *next);
        if needed == feed.buffer.first() {
            return;
        }
        let is_alone = self.groups.get(&feed.group).is_none_or(|group| group.feeds.len() == 1);
        let tail = if is_alone { 0 } else { self.sizes.tail };
        self.reshape(at, |feed| {
            while feed.buffer.first() < needed && feed.buffer.weight() > tail {
                feed.drop_oldest();
            }
        });
    }

    /// Changes the buffer of a feed, and keeps the account of weights.
    fn reshape(&mut self, at: WatchId, change: impl FnOnce(&mut Feed<S>)) {
        let Some(feed) = self.feeds.get_mut(&at) else { return };
        let before = feed.buffer.weight();
        change(feed);
        let after = feed.buffer.weight();
        self.weights.remove(&(before, at));
        if after > 0 {
            self.weights.insert((after, at));
        }
        self.weight = self.weight + after - before;
    }
}
