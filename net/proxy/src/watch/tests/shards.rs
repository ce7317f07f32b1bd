//! Feeds over several shards, whose upstream watches tell the same changes in different orders.

use std::collections::BTreeMap;

use palisade_client::upstream::{News, WatchFrom, WatchId};
use palisade_client::{Listing, WatchItem};
use palisade_types::{ClusterIdentity, Cursor, Revision, Rng, SHARDS_MAX, Selector, ShardId, shard_of};
use serde_json::Value;

use super::super::buffer::Position;
use super::super::feeds::{Effect, End, Feeds, Service, Sizes, WatcherId};
use super::{ROOMY, pick, put};

const SHARDS: usize = 3;

/// How many changes of each shard are told.
type Counts = [usize; SHARDS];

fn cursor(revisions: impl IntoIterator<Item = u64>) -> Cursor {
    let revisions = (0..).map(ShardId).zip(revisions.into_iter().map(Revision)).collect();
    Cursor { cluster: ClusterIdentity(1), revisions }
}

struct Reader {
    /// None during a listing.
    told: Option<Counts>,
    /// No `id` may lie before this.
    floor: Counts,
}

struct World {
    feeds: Feeds<()>,
    /// A key of each shard.
    keys: [u64; SHARDS],
    /// The revisions of each shard's changes. Several may share one.
    history: [Vec<u64>; SHARDS],
    /// None before the listing.
    upstreams: BTreeMap<WatchId, Option<Counts>>,
    readers: BTreeMap<WatcherId, Reader>,
    ids: Vec<Cursor>,
}

impl World {
    fn new(sizes: Sizes) -> World {
        let key_of =
            |shard| (0..).find(|key: &u64| shard_of(&key.to_string(), SHARDS as u32).0 as usize == shard);
        World {
            feeds: Feeds::new(sizes),
            keys: std::array::from_fn(|shard| key_of(shard).unwrap()),
            history: Default::default(),
            upstreams: BTreeMap::new(),
            readers: BTreeMap::new(),
            ids: vec![cursor([0; SHARDS])],
        }
    }

    fn all(&self) -> Counts {
        self.history.each_ref().map(Vec::len)
    }

    fn counts(&self, cursor: &Cursor) -> Counts {
        std::array::from_fn(|shard| {
            self.history[shard].partition_point(|at| *at <= cursor.revisions[shard].1.0)
        })
    }

    /// Up to the last revision of each shard that is whole. Revisions rise by one.
    fn cursor(&self, told: Counts) -> Cursor {
        let whole = |(log, told): (&Vec<u64>, usize)| {
            log.get(told).map_or(*log.last().unwrap_or(&0), |next| next - 1)
        };
        cursor(self.history.iter().zip(told).map(whole))
    }

    fn change(&mut self, shard: usize, count: usize) {
        let revision = self.history[shard].last().unwrap_or(&0) + 1;
        self.history[shard].extend(std::iter::repeat_n(revision, count));
    }

    fn join(&mut self, from: Option<&Cursor>) {
        let id = self.feeds.join((), Selector::Keys, from.and_then(Position::of));
        let told = from.map(|from| self.counts(from));
        self.readers.insert(id, Reader { told, floor: told.unwrap_or(self.all()) });
        self.act();
    }

    fn act(&mut self) {
        for effect in self.feeds.take_effects() {
            match effect {
                Effect::Start((), id, _, WatchFrom::Cursor(from)) => {
                    self.upstreams.insert(id, Some(self.counts(&from)));
                }
                Effect::Start((), id, ..) | Effect::StartListing((), id, ..) => {
                    self.upstreams.insert(id, None);
                }
                Effect::Stop((), id) => assert!(self.upstreams.remove(&id).is_some()),
                Effect::Wake(_) => {}
            }
        }
    }

    fn tell(&mut self, id: WatchId, item: WatchItem) {
        self.feeds.tell(id, News::Item(item));
        self.act();
    }

    /// All shards list their newest states but one, whose node has got no further than this watch.
    fn list(&mut self, id: WatchId, shard: usize) {
        let mut told = self.all();
        if let Some(before) = self.upstreams[&id] {
            told[shard] = self.counts(&self.cursor(before))[shard];
        }
        let (cursor, first) = (self.cursor(told), (shard + 1) % SHARDS);
        self.upstreams.insert(id, Some(told));
        self.tell(id, WatchItem::Listing(Listing::Compacted));
        self.tell(id, WatchItem::Row(put(0, cursor.revisions[first].1.0, self.keys[first])));
        self.tell(id, WatchItem::Listed { cursor });
    }

    fn deliver(&mut self, id: WatchId, shard: usize) {
        let Some(&upstream) = self.upstreams.get(&id) else { return };
        let Some(mut told) = upstream else { return self.list(id, shard) };
        let Some(&revision) = self.history[shard].get(told[shard]) else {
            return self.tell(id, WatchItem::Progress { cursor: self.cursor(told) });
        };
        told[shard] += 1;
        self.upstreams.insert(id, Some(told));
        let (event, cursor) = (put(0, revision, self.keys[shard]), Some(self.cursor(told)));
        self.tell(id, WatchItem::Change { event, coalesced: false, cursor });
    }

    fn read(&mut self, id: WatcherId) {
        match self.feeds.read(id) {
            Ok(read) => {
                let text = String::from_utf8(read.unwrap_or_default().into()).unwrap();
                text.split_terminator("\n\n").for_each(|event| self.check(id, event));
            }
            Err(end) => {
                assert_eq!(end, End::TooSlow);
                self.readers.remove(&id);
                self.feeds.leave(id);
            }
        }
        self.act();
    }

    fn check(&mut self, watcher: WatcherId, event: &str) {
        let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
        let id = field("id: ").map(|id| id.parse::<Cursor>().unwrap());
        let (claimed, data) = (id.as_ref().map(|id| self.counts(id)), field("data: ").unwrap());
        let reader = self.readers.get_mut(&watcher).unwrap();
        match field("event: ").unwrap() {
            "listing" => reader.told = None,
            "row" => assert_eq!((reader.told, claimed), (None, None)),
            "listed" => assert_eq!(reader.told.replace(claimed.unwrap()), None),
            "change" => {
                let data: Value = serde_json::from_str(data).unwrap();
                let shard = shard_of(data["key"].as_str().unwrap(), SHARDS as u32).0 as usize;
                let told = reader.told.as_mut().unwrap();
                assert_eq!(data["revision"], self.history[shard][told[shard]].to_string());
                told[shard] += 1;
                let is_whole =
                    |(log, told): (&Vec<u64>, usize)| told == 0 || log.get(told) != Some(&log[told - 1]);
                assert_eq!(claimed, self.history.iter().zip(*told).all(is_whole).then_some(*told));
            }
            _ => assert!(claimed.unwrap().iter().zip(reader.told.unwrap()).all(|(id, told)| *id <= told)),
        }
        if let Some(claimed) = claimed {
            assert!(claimed.iter().zip(reader.floor).all(|(id, floor)| *id >= floor), "back in time");
            reader.floor = claimed;
        }
        self.ids.extend(id);
    }
}

#[test]
fn each_watcher_gets_every_change_of_every_shard_once_and_all_end_up_at_one_feed() {
    for seed in 0..60 {
        let mut rng = Rng::new(seed);
        let mut size = |low, high| rng.between(low, high) as usize;
        let sizes = Sizes { budget: size(2_000, 30_000), tail: size(0, 2_000), read: size(1, 600) };
        let mut world = World::new(sizes);
        for _ in 0..800 {
            let (upstream, reader) = (pick(&mut rng, &world.upstreams), pick(&mut rng, &world.readers));
            let shard = rng.below(SHARDS as u64) as usize;
            match (rng.below(100), upstream, reader) {
                (0..6, ..) => world.change(shard, rng.between(1, 3) as usize),
                (6..7, ..) => world.join(None),
                (7..9, ..) => {
                    world.join(world.ids.iter().rev().take(30).nth(rng.below(30) as usize).cloned().as_ref())
                }
                (9..10, Some(id), _) => world.list(id, shard),
                (10..12, Some(id), _) => world.feeds.tell(id, News::Broken),
                (12..60, Some(id), _) => world.deliver(id, shard),
                (.., Some(id)) => world.read(id),
                _ => {}
            }
            assert!(world.feeds.weight() <= sizes.budget, "seed {seed}");
        }
        let is_settled = (0..3_000).any(|round| {
            Vec::from_iter(world.upstreams.keys().copied())
                .into_iter()
                .for_each(|id| world.deliver(id, round % SHARDS));
            Vec::from_iter(world.readers.keys().copied()).into_iter().for_each(|id| world.read(id));
            world.upstreams.len() == 1
                && world.readers.values().all(|reader| reader.told == Some(world.all()))
        });
        assert!(is_settled, "seed {seed}: {} upstream watches", world.upstreams.len());
    }
}

#[test]
fn a_cursor_that_lacks_a_shard_shares_no_feed() {
    let mut world = World::new(ROOMY);
    world.join(Some(&cursor([0; SHARDS])));
    world.deliver(*world.upstreams.keys().next().unwrap(), 0);
    let short = world.feeds.join((), Selector::Keys, Position::of(&cursor([0; SHARDS - 1])));
    assert_eq!(world.feeds.service(short), Ok(Service::Lacking));
    assert!(matches!(world.feeds.take_effects()[..], [Effect::Start(..)]));
}

#[test]
fn the_cursor_of_the_most_shards_is_taken_and_fits_a_header() {
    let text = |shards| cursor((0..shards).map(|_| u64::MAX)).to_string();
    let most = text(SHARDS_MAX);
    assert!(
        super::super::position("cursor", &most).is_ok() && most.len() < crate::precheck::HEADER_BYTES_MAX / 8
    );
    let twice = Cursor { revisions: vec![(ShardId(0), Revision(1)); 2], ..cursor([]) }.to_string();
    for bad in [text(0), text(SHARDS_MAX + 1), twice] {
        assert!(super::super::position("cursor", &bad).is_err());
    }
}
