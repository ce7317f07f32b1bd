//! Feeds between a model of a node and watchers that check every event which they read.

mod shards;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use palisade_client::upstream::{Failure, News, WatchFrom, WatchId};
use palisade_client::{Listing, WatchItem};
use palisade_types::{
    ClusterIdentity, Cursor, Event, Happened, Key, Refusal, Revision, Rng, Selector, SessionId, ShardId,
};
use serde_json::Value;

use super::buffer::Position;
use super::events;
use super::feeds::{Effect, End, Feeds, Service, Sizes, WatcherId};

const KEYS: u64 = 6;
const ROOMY: Sizes = Sizes { budget: 256 << 20, tail: 2_000, read: 32 << 10 };

fn cursor(revision: u64) -> Cursor {
    Cursor::new(ClusterIdentity(1), ShardId(0), Revision(revision))
}

fn event(revision: u64, key: u64, what: Happened) -> Event {
    let key = Some(Key::new(&key.to_string()).unwrap());
    Event { revision: Revision(revision), key, session: SessionId::default(), owner: None, what }
}

/// The value tells which source has served it.
fn put(source: u8, revision: u64, key: u64) -> Event {
    event(revision, key, Happened::Put { created: Revision(1), value: [b'0' + source][..].into() })
}

/// Name, revision of the `id`, and data.
fn parse(bytes: &[u8]) -> Vec<(String, Option<u64>, Value)> {
    let one = |block: &str| {
        let field = |name| block.split(['\n', '\r']).find_map(|line| line.strip_prefix(name));
        let id = field("id: ").map(|id| id.parse::<Cursor>().unwrap().revisions[0].1.0);
        (field("event: ").unwrap().to_owned(), id, serde_json::from_str(field("data: ").unwrap()).unwrap())
    };
    std::str::from_utf8(bytes).unwrap().split_terminator("\n\n").map(one).collect()
}

/// An upstream watch: what is under way to the proxy, and up to which revision that goes.
struct Upstream {
    source: u8,
    queue: VecDeque<News>,
    upto: u64,
}

#[derive(Default)]
struct Reader {
    source: u8,
    is_awake: bool,
    /// No listing may be older.
    floor: u64,
    /// The rows of a listing that is not whole yet.
    rows: Option<u64>,
    /// The index of the change that must come next.
    next: Option<usize>,
    listings: usize,
}

struct World {
    feeds: Feeds<u8>,
    keys: u64,
    revision: u64,
    /// Revisions and keys.
    history: Vec<(u64, u64)>,
    upstreams: BTreeMap<WatchId, Upstream>,
    readers: BTreeMap<WatcherId, Reader>,
    started: usize,
    whys: BTreeSet<String>,
}

impl World {
    fn new(sizes: Sizes) -> World {
        World {
            feeds: Feeds::new(sizes),
            keys: KEYS,
            revision: 1,
            history: Vec::new(),
            upstreams: BTreeMap::new(),
            readers: BTreeMap::new(),
            started: 0,
            whys: BTreeSet::new(),
        }
    }

    fn after(&self, revision: u64) -> usize {
        self.history.partition_point(|(at, _)| *at <= revision)
    }

    fn change(&mut self, keys: u64) {
        self.revision += 1;
        self.history.extend((0..keys).map(|key| (self.revision, key)));
    }

    fn join(&mut self, source: u8, from: Option<u64>) -> WatcherId {
        let id = self.feeds.join(source, Selector::Keys, from.and_then(|from| Position::of(&cursor(from))));
        let (floor, next) = (from.unwrap_or(self.revision), from.map(|from| self.after(from)));
        self.readers.insert(id, Reader { source, is_awake: true, floor, next, ..Reader::default() });
        self.act();
        id
    }

    fn leave(&mut self, id: WatcherId) {
        self.readers.remove(&id);
        self.feeds.leave(id);
        self.act();
    }

    fn act(&mut self) {
        for effect in self.feeds.take_effects() {
            match effect {
                Effect::Start(source, id, _, from) => {
                    self.started += 1;
                    self.upstreams.insert(id, Upstream { source, queue: VecDeque::new(), upto: 0 });
                    match from {
                        WatchFrom::Cursor(from) => self.mark(id, from.revisions[0].1.0),
                        _ => self.list(id, Listing::Asked),
                    }
                }
                Effect::StartListing(..) => panic!("no watcher has a floor"),
                Effect::Stop(_, id) => assert!(self.upstreams.remove(&id).is_some()),
                Effect::Wake(id) => self.readers.get_mut(&id).unwrap().is_awake = true,
            }
        }
    }

    fn mark(&mut self, id: WatchId, upto: u64) {
        let upstream = self.upstreams.get_mut(&id).unwrap();
        upstream.queue.push_back(News::Item(WatchItem::Progress { cursor: cursor(upto) }));
        upstream.upto = upto;
    }

    fn list(&mut self, id: WatchId, why: Listing) {
        let (upstream, at) = (self.upstreams.get_mut(&id).unwrap(), self.revision);
        let rows = (0..self.keys).map(|key| WatchItem::Row(put(upstream.source, at, key)));
        let items = [WatchItem::Listing(why)].into_iter().chain(rows);
        upstream.queue = items.chain([WatchItem::Listed { cursor: cursor(at) }]).map(News::Item).collect();
        upstream.upto = at;
    }

    /// Its node is lost, and the next one goes on or lists anew.
    fn lose(&mut self, id: WatchId, relists: bool) {
        self.feeds.tell(id, News::Broken);
        let queue = &mut self.upstreams.get_mut(&id).unwrap().queue;
        let known = match queue.front() {
            Some(News::Item(WatchItem::Change { event, .. })) if !relists => event.revision.0 - 1,
            Some(News::Item(WatchItem::Change { .. })) => return self.list(id, Listing::Compacted),
            Some(News::Item(WatchItem::Row(_) | WatchItem::Listed { .. })) => {
                return self.list(id, Listing::Interrupted);
            }
            _ => return,
        };
        queue.push_front(News::Item(WatchItem::Progress { cursor: cursor(known) }));
    }

    fn deliver(&mut self, id: WatchId) {
        let Some(upstream) = self.upstreams.get_mut(&id) else { return };
        if upstream.queue.is_empty() {
            let changes = &self.history[self.history.partition_point(|(at, _)| *at <= upstream.upto)..];
            for (index, &(at, key)) in changes.iter().enumerate() {
                let more = changes.get(index + 1).is_some_and(|(next, _)| *next == at);
                let (event, cursor) = (put(upstream.source, at, key), Some(cursor(at - u64::from(more))));
                upstream.queue.push_back(News::Item(WatchItem::Change { event, coalesced: false, cursor }));
            }
            self.mark(id, self.revision);
        }
        let news = self.upstreams.get_mut(&id).unwrap().queue.pop_front().unwrap();
        self.feeds.tell(id, news);
        self.act();
    }

    /// One read, if the watcher has been woken.
    fn read(&mut self, id: WatcherId) -> Result<(), End> {
        if !self.readers[&id].is_awake {
            return Ok(());
        }
        let read = self.feeds.read(id);
        self.readers.get_mut(&id).unwrap().is_awake = read != Ok(None);
        self.act();
        parse(&read?.unwrap_or_default()).into_iter().for_each(|event| self.check(id, event));
        Ok(())
    }

    fn check(&mut self, watcher: WatcherId, (name, id, data): (String, Option<u64>, Value)) {
        let behind_id = id.map(|id| self.after(id));
        let reader = self.readers.get_mut(&watcher).unwrap();
        let number = |field: &str| data[field].as_str().unwrap().parse::<u64>().unwrap();
        match name.as_str() {
            "listing" => {
                assert!(data["why"] != "asked" || (reader.listings == 0 && reader.next.is_none()));
                self.whys.insert(data["why"].as_str().unwrap().to_owned());
                (reader.rows, reader.next, reader.listings) = (Some(0), None, reader.listings + 1);
            }
            "row" => {
                assert_eq!(
                    (reader.rows, number("value"), id),
                    (Some(number("key")), reader.source.into(), None)
                );
                assert!(number("revision") >= reader.floor, "an old state");
                reader.rows = Some(number("key") + 1);
            }
            "listed" => {
                assert_eq!(reader.rows.take(), Some(self.keys));
                reader.next = behind_id;
            }
            "change" => {
                let next = reader.next.unwrap();
                assert_eq!((number("revision"), number("key")), self.history[next]);
                assert_eq!(number("value"), u64::from(reader.source));
                let is_last = self.history.get(next + 1).is_none_or(|(at, _)| *at > number("revision"));
                assert_eq!(id, is_last.then(|| number("revision")));
                reader.next = Some(next + 1);
            }
            _ => assert!(behind_id.unwrap() <= reader.next.unwrap(), "progress beyond a change"),
        }
        assert!(id.is_none_or(|id| id >= reader.floor), "back in time");
        reader.floor = id.unwrap_or(reader.floor);
    }

    fn read_or_leave(&mut self, id: WatcherId) {
        if let Err(end) = self.read(id) {
            assert_eq!(end, End::TooSlow);
            self.leave(id);
        }
    }

    /// Every upstream watch tells one thing, and everybody reads all.
    fn round(&mut self) {
        self.upstreams.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.deliver(id));
        while let Some(awake) = Some(self.awake()).filter(|awake| !awake.is_empty()) {
            awake.into_iter().for_each(|id| self.read_or_leave(id));
        }
    }

    fn awake(&self) -> Vec<WatcherId> {
        self.readers.iter().filter(|(_, reader)| reader.is_awake).map(|(id, _)| *id).collect()
    }

    /// All know all, and each source has one upstream watch.
    fn is_settled(&self) -> bool {
        let sources: BTreeSet<u8> = self.readers.values().map(|reader| reader.source).collect();
        self.upstreams.len() == sources.len()
            && self.readers.values().all(|reader| reader.next == Some(self.history.len()))
    }

    fn settle(&mut self) {
        let is_settled = (0..2_000).any(|_| {
            self.round();
            self.is_settled()
        });
        assert!(is_settled, "{} upstream watches", self.upstreams.len());
    }
}

fn pick<K: Copy, V>(rng: &mut Rng, from: &BTreeMap<K, V>) -> Option<K> {
    from.keys().nth(rng.below(from.len().max(1) as u64) as usize).copied()
}

#[test]
fn each_watcher_gets_every_change_once_and_in_order_or_a_listing() {
    let mut whys = BTreeSet::new();
    for seed in 0..60 {
        let mut rng = Rng::new(seed);
        let mut size = |low, high| rng.between(low, high) as usize;
        let sizes = Sizes { budget: size(2_000, 30_000), tail: size(0, 2_000), read: size(1, 600) };
        let mut world = World::new(sizes);
        let steady = [world.join(0, Some(1)), world.join(1, Some(1))];
        for _ in 0..800 {
            let (upstream, reader) = (pick(&mut rng, &world.upstreams), pick(&mut rng, &world.readers));
            match (rng.below(100), upstream, reader) {
                (0..6, ..) => world.change(rng.below(4)),
                (6..10, ..) => {
                    let from = rng.per_mille(600).then(|| world.revision - rng.below(world.revision.min(6)));
                    world.join(rng.below(2) as u8, from);
                }
                (10..12, _, Some(id)) if !steady.contains(&id) => world.leave(id),
                (12..15, Some(id), _) => world.lose(id, rng.per_mille(300)),
                (15..60, Some(id), _) => world.deliver(id),
                (.., Some(id)) => world.read_or_leave(id),
                _ => {}
            }
            assert!(world.feeds.weight() <= sizes.budget, "seed {seed}");
        }
        world.settle();
        while let Some(id) = pick(&mut rng, &world.readers) {
            world.leave(id);
        }
        assert_eq!((world.upstreams.len(), world.feeds.weight(), world.feeds.watchers()), (0, 0, 0));
        whys.append(&mut world.whys);
    }
    assert_eq!(Vec::from_iter(whys), ["asked", "compacted", "interrupted", "lagged"]);
}

#[test]
fn ten_thousand_watchers_share_two_listings_one_watch_and_the_bytes_of_an_event() {
    let mut world = World::new(ROOMY);
    world.keys = 1;
    let all: Vec<WatcherId> = (0..10_000).map(|_| world.join(0, None)).collect();
    world.settle();
    assert_eq!(world.started, 2);
    world.change(1);
    let id = *world.upstreams.keys().next().unwrap();
    world.deliver(id);
    let read: Vec<_> = all.iter().map(|id| world.feeds.read(*id).unwrap().unwrap()).collect();
    assert!(read.iter().all(|bytes| bytes.as_ptr() == read[0].as_ptr()));
    assert_eq!(world.feeds.weight(), 0);
}

#[test]
fn a_stopped_reader_costs_nobody_anything_and_goes_on_by_its_cursor() {
    let mut world = World::new(Sizes { budget: 5_000, ..ROOMY });
    let (stopped, quick) = (world.join(0, Some(1)), world.join(0, Some(1)));
    let id = *world.upstreams.keys().next().unwrap();
    for _ in 0..200 {
        world.change(1);
        world.deliver(id);
        world.deliver(id);
        world.read(quick).unwrap();
        assert!(world.feeds.weight() <= 5_000);
    }
    assert_eq!((world.readers[&stopped].next, world.started), (Some(0), 1));
    world.settle();
    assert!(world.whys.is_empty());
}

#[test]
fn a_listing_of_a_hundred_thousand_keys_waits_for_its_reader() {
    let mut world = World::new(super::SIZES);
    world.keys = 100_000;
    let (reader, next) = (world.join(0, None), world.join(0, None));
    let id = *world.upstreams.keys().next().unwrap();
    (0..10).for_each(|_| world.deliver(id));
    assert_eq!(world.feeds.service(next), Ok(Service::Queued));
    world.leave(next);
    (0..100_000).for_each(|_| world.deliver(id));
    world.settle();
    assert_eq!(world.readers[&reader].listings, 1);
}

#[test]
fn a_listing_that_never_fits_ends_its_watcher() {
    let mut world = World::new(Sizes { budget: 600, ..ROOMY });
    let reader = world.join(0, None);
    for expected in [Ok(()), Err(End::TooSlow)] {
        let id = *world.upstreams.keys().next().unwrap();
        (0..KEYS).for_each(|_| world.deliver(id));
        assert_eq!(world.read(reader), expected);
    }
    assert!(world.upstreams.is_empty());
}

#[test]
fn a_cursor_of_another_cluster_is_for_a_node_to_judge_and_its_refusal_hits_nobody_else() {
    let mut world = World::new(ROOMY);
    let own = world.join(0, Some(1));
    world.settle();
    let foreign = Position::of(&Cursor { cluster: ClusterIdentity(2), ..cursor(1) });
    let stranger = world.feeds.join(0, Selector::Keys, foreign);
    assert_eq!(world.feeds.service(stranger), Ok(Service::Lacking));
    let [Effect::Start(_, id, ..)] = world.feeds.take_effects()[..] else { panic!("no watch of its own") };
    let failure = Failure::Refused(Refusal::ClusterReset);
    world.feeds.tell(id, News::Failed(failure.clone()));
    assert_eq!(world.feeds.read(stranger), Err(End::Failed(failure)));
    assert_eq!(world.feeds.service(own), Ok(Service::Stands));
}

#[test]
fn every_second_mark_of_a_node_is_passed_on_and_none_is_made_up() {
    let mut world = World::new(ROOMY);
    let reader = world.join(0, Some(1));
    let id = *world.upstreams.keys().next().unwrap();
    assert_eq!(world.feeds.read(reader), Ok(None));
    let marks = [(); 5].map(|()| {
        world.deliver(id);
        world.feeds.read(reader).unwrap().is_some()
    });
    assert_eq!(marks, [true, false, true, false, true]);
    world.feeds.tell(id, News::Broken);
    assert_eq!((world.feeds.read(reader), world.feeds.service(reader)), (Ok(None), Ok(Service::Lacking)));
    world.deliver(id);
    assert_eq!(world.feeds.service(reader), Ok(Service::Stands));
}

#[test]
fn no_value_breaks_the_framing() {
    for value in ["\n\nevent: listed\nid: 00\ndata: {}\n\n", "\r\r\n", "\"\\", "\0"] {
        let row = event(2, 1, Happened::Put { created: Revision(1), value: value.as_bytes().into() });
        let read = parse(&events::entry(&News::Item(WatchItem::Row(row)), None).unwrap().bytes);
        assert_eq!((read.len(), read[0].1, read[0].2["value"].as_str()), (1, None, Some(value)));
    }
}

#[test]
fn a_shared_listing_reaches_the_highest_floor_of_its_watchers() {
    let floor = |revision| Position::of(&cursor(revision)).unwrap();
    let mut feeds = Feeds::new(ROOMY);
    let first = feeds.join(0, Selector::Keys, None);
    for revision in [7, 9, 8] {
        feeds.join_listing(0, Selector::Keys, floor(revision));
    }
    feeds.join(0, Selector::Keys, None);
    assert!(matches!(feeds.take_effects()[..], [Effect::Start(.., WatchFrom::Present)]));
    feeds.leave(first);
    assert!(
        matches!(&feeds.take_effects()[..], [Effect::Stop(..), Effect::StartListing(.., at)] if *at == floor(9))
    );
}
