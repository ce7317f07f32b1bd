//! Scripted shards of three nodes each, and an application that checks its view at every cursor that it is handed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use palisade_client_core::{
    CoreConfig, Driven, Input, LinkId, Listing, Output, WatchError, WatchFrom, WatchId, WatchItem, WatchNews,
    Watches,
};
use palisade_types::{
    ClusterId, ClusterIdentity, Cursor, Event, Events, Happened, Key, Mutants, NodeId, Refusal, Reply,
    Revision, Selector, SessionId, ShardId, Term, Time, shard_of,
};
use palisade_wire::{Frames, Kind, Member, Push, Request, ServerHello, WatchEnd, encode_reply};

/// Keys with the revisions at which they were put.
pub(crate) type View = BTreeMap<String, u64>;

#[derive(Clone, Default)]
pub(crate) struct Shard {
    /// One key is put or deleted in each revision, from 1 on.
    log: Vec<(String, bool)>,
    floor: u64,
    is_dead: bool,
    pub(crate) listings: usize,
}

impl Shard {
    fn state(&self, upto: u64) -> View {
        let mut view = View::new();
        for ((key, is_put), revision) in self.log.iter().zip(1..=upto) {
            if *is_put {
                view.insert(key.clone(), revision)
            } else {
                view.remove(key)
            };
        }
        view
    }

    fn head(&self) -> u64 {
        self.log.len() as u64
    }
}

/// A watch at a node.
struct Served {
    number: u64,
    upto: u64,
    /// What is left of its listing.
    rows: Option<View>,
}

struct Link {
    node: u32,
    shard: usize,
    served: Option<Served>,
    /// Frames on their way to the watcher.
    under_way: VecDeque<Vec<u8>>,
}

pub(crate) struct World {
    watches: Watches,
    now: Time,
    cluster: u64,
    pub(crate) shards: Vec<Shard>,
    links: BTreeMap<LinkId, Link>,
    selector: Selector,
    /// None while the application has no state to compare.
    pub(crate) view: Option<View>,
    pub(crate) is_listing: bool,
    pub(crate) items: Vec<WatchItem>,
    pub(crate) cursors: Vec<Cursor>,
    pub(crate) failed: Option<WatchError>,
}

fn address(node: u32, shard: usize) -> String {
    format!("node{node}:{}", 7_400 + shard)
}

fn config() -> CoreConfig {
    CoreConfig::new((1..=3).map(|node| address(node, 0)).collect())
}

fn event(revision: u64, key: &str, what: Happened) -> Event {
    let (revision, key) = (Revision(revision), Some(Key::new(key).unwrap()));
    Event { revision, key, session: SessionId::default(), owner: None, what }
}

fn selects(selector: &Selector, key: &str) -> bool {
    match selector {
        Selector::Key(one) => one.as_str() == key,
        Selector::Prefix(prefix) => key.starts_with(prefix.as_str()),
        Selector::Keys | Selector::Sessions => true,
    }
}

impl World {
    /// Nothing is watched yet.
    pub(crate) fn new(shards: usize) -> World {
        World {
            watches: Watches::new(config(), 0).unwrap(),
            now: Time::from_millis(1_000),
            cluster: 1,
            shards: vec![Shard::default(); shards],
            links: BTreeMap::new(),
            selector: Selector::Keys,
            view: None,
            is_listing: false,
            items: Vec::new(),
            cursors: Vec::new(),
            failed: None,
        }
    }

    /// A new process. With a cursor it has the view that belongs to that.
    pub(crate) fn start(&mut self, selector: Selector, from: WatchFrom, mutants: Mutants) {
        self.links.clear();
        self.watches = Watches::new(config(), 1).unwrap();
        self.watches.set_mutants(mutants);
        self.begin(WatchId(1), selector, from);
    }

    /// As `start`, but in the same process.
    pub(crate) fn begin(&mut self, id: WatchId, selector: Selector, from: WatchFrom) {
        (self.selector, self.is_listing, self.failed) = (selector.clone(), false, None);
        self.view = if let WatchFrom::Cursor(cursor) = &from { Some(self.state(cursor)) } else { None };
        self.items.clear();
        self.watches.remove(self.now, WatchId(id.0 - 1));
        self.watches.add(self.now, id, selector, from);
        self.act();
    }

    pub(crate) fn state(&self, cursor: &Cursor) -> View {
        let states =
            cursor.revisions.iter().flat_map(|(shard, upto)| self.shards[shard.0 as usize].state(upto.0));
        states.filter(|(key, _)| selects(&self.selector, key)).collect()
    }

    pub(crate) fn head(&self) -> Cursor {
        let revisions = (0..).map(ShardId).zip(self.shards.iter().map(|shard| Revision(shard.head())));
        Cursor { cluster: ClusterIdentity(self.cluster), revisions: revisions.collect() }
    }

    pub(crate) fn write(&mut self, key: &str, is_put: bool) {
        let shard = shard_of(key, self.shards.len() as u32);
        self.shards[shard.0 as usize].log.push((key.to_owned(), is_put));
    }

    /// Puts so many keys of one shard.
    pub(crate) fn fill(&mut self, shard: usize, keys: usize) {
        let shards = self.shards.len() as u32;
        let own = (0..).map(|n| format!("k{n}")).filter(|key| shard_of(key, shards).0 as usize == shard);
        own.take(keys).for_each(|key| self.write(&key, true));
    }

    /// Its nodes forget all that has happened so far.
    pub(crate) fn compact(&mut self, shard: usize) {
        self.shards[shard].floor = self.shards[shard].head();
    }

    pub(crate) fn cut(&mut self, shard: usize) {
        for link in self.links_to(shard) {
            self.links.remove(&link);
            self.input(Input::Disconnected { link });
        }
    }

    pub(crate) fn set_dead(&mut self, shard: usize, is_dead: bool) {
        self.shards[shard].is_dead = is_dead;
        self.cut(shard);
    }

    /// Another cluster stands at the same addresses.
    pub(crate) fn replace(&mut self, shards: usize) {
        let before = std::mem::replace(&mut self.shards, vec![Shard::default(); shards]).len();
        self.cluster += 1;
        (0..before).for_each(|shard| self.cut(shard));
    }

    pub(crate) fn connected(&self) -> BTreeSet<usize> {
        self.links.values().map(|link| link.shard).collect()
    }

    fn links_to(&self, shard: usize) -> Vec<LinkId> {
        self.links.iter().filter(|(_, link)| link.shard == shard).map(|(id, _)| *id).collect()
    }

    /// The nodes of a shard make one push for each watch. An idle one gets a mark.
    pub(crate) fn push(&mut self, shard: usize) {
        for link in self.links.values_mut().filter(|link| link.shard == shard) {
            let Some(served) = &mut link.served else { continue };
            let push = next_push(served, &self.shards[shard], &self.selector);
            link.served.take_if(|_| matches!(push, Push::WatchEnded { .. }));
            let mut bytes = Vec::new();
            push.encode(&mut bytes);
            link.under_way.push_back(bytes);
        }
    }

    /// At most so many of the frames that a shard has sent on each link arrive, together.
    pub(crate) fn deliver(&mut self, shard: usize, frames: usize) {
        for id in self.links_to(shard) {
            let Some(Link { under_way, .. }) = self.links.get_mut(&id) else { continue };
            let bytes: Vec<u8> = under_way.drain(..frames.min(under_way.len())).flatten().collect();
            if !bytes.is_empty() {
                self.input(Input::Received { link: id, bytes: &bytes });
            }
        }
    }

    pub(crate) fn pass(&mut self, millis: u64) {
        self.now = self.now + Duration::from_millis(millis);
        if self.watches.next_deadline() <= self.now {
            self.input(Input::Tick);
        }
    }

    /// So often, time passes and each shard says one thing.
    pub(crate) fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.pass(100);
            for shard in 0..self.shards.len() {
                self.push(shard);
                self.deliver(shard, usize::MAX);
            }
        }
    }

    fn input(&mut self, input: Input<'_>) {
        self.watches.handle(self.now, input);
        self.act();
    }

    fn act(&mut self) {
        while let Some(output) = self.watches.poll(self.now) {
            match output {
                Output::Dial { link, endpoint } => self.accept(link, &endpoint),
                Output::Hangup { link } => drop(self.links.remove(&link)),
                Output::Send { link, bytes } => self.serve(link, &bytes),
                Output::Event(event) => match event.news {
                    WatchNews::Item(item) => self.learn(item),
                    WatchNews::Failed(error) => assert_eq!(self.failed.replace(error), None),
                    WatchNews::Note(_) | WatchNews::Broken => {}
                },
                Output::Down { error, .. } => {
                    assert!(!matches!(error, palisade_client_core::LinkError::Protocol(_)), "{error:?}");
                }
                Output::Up { .. } => {}
            }
        }
    }

    fn accept(&mut self, link: LinkId, endpoint: &str) {
        let (node, port) = endpoint.trim_start_matches("node").split_once(':').unwrap();
        let (node, shard) = (node.parse().unwrap(), port.parse::<usize>().unwrap() - 7_400);
        if self.shards.get(shard).is_none_or(|shard| shard.is_dead) {
            return self.input(Input::Disconnected { link });
        }
        let before = self.links.insert(link, Link { node, shard, served: None, under_way: VecDeque::new() });
        assert!(before.is_none(), "{link:?} is in use");
        self.input(Input::Connected { link });
    }

    fn serve(&mut self, id: LinkId, bytes: &[u8]) {
        let (cluster, shards) = (self.cluster, self.shards.len() as u32);
        let Some(link) = self.links.get_mut(&id) else { return };
        let mut frames = Frames::new(bytes);
        while let Some(frame) = frames.next_frame().unwrap() {
            let mut out = Vec::new();
            if frame.kind == Kind::ClientHello {
                hello(cluster, shards, link).encode(&mut out);
            } else {
                let request = Request::decode(&frame).unwrap();
                let reply = answer(ClusterIdentity(cluster), &mut self.shards[link.shard], link, request);
                encode_reply(&reply, frame.id, &mut out);
            }
            link.under_way.push_back(out);
        }
    }

    fn learn(&mut self, item: WatchItem) {
        assert_eq!(self.failed, None, "{item:?} after the end");
        self.items.push(item.clone());
        let cursor = match item {
            WatchItem::Listing(why) => {
                assert!(why != Listing::Asked || self.view.is_none());
                assert!(why != Listing::Interrupted || self.is_listing);
                (self.view, self.is_listing) = (Some(View::new()), true);
                None
            }
            WatchItem::Row(Event { key, what: Happened::Stands { modified, .. }, .. }) => {
                let before = self.view.as_mut().unwrap().insert(key.unwrap().to_string(), modified.0);
                assert!(self.is_listing && before.is_none(), "a row out of place");
                None
            }
            WatchItem::Row(row) => panic!("{row:?}"),
            WatchItem::Listed { cursor } => {
                assert!(std::mem::take(&mut self.is_listing));
                Some(cursor)
            }
            WatchItem::Change { event, cursor, .. } => {
                if let (Some(view), Some(key)) = (&mut self.view, event.key) {
                    view.remove(key.as_str());
                    view.extend(
                        (event.what != Happened::Deleted).then(|| (key.to_string(), event.revision.0)),
                    );
                    assert_eq!(cursor.is_none(), self.is_listing);
                }
                cursor
            }
            WatchItem::Progress { cursor } => Some(cursor),
        };
        if let Some(cursor) = cursor {
            let state = self.state(&cursor);
            assert!(!self.is_listing, "a cursor of half a listing");
            assert_eq!(*self.view.get_or_insert_with(|| state.clone()), state, "the view at {cursor:?}");
            self.cursors.push(cursor);
        }
    }
}

fn hello(cluster: u64, shards: u32, link: &Link) -> ServerHello {
    ServerHello {
        version: palisade_wire::VERSION,
        node: NodeId(link.node),
        cluster: ClusterId(cluster.into()),
        shards,
        shard: ShardId(link.shard as u32),
        leader: Some(NodeId(1)),
        members: (1..=3).map(|n| Member { node: NodeId(n), address: address(n, link.shard) }).collect(),
        members_at: None,
        frame_bytes_max: 1 << 20,
        inflight_max: 64,
        election_timeout_ms: 1_000,
        term: Term(1),
        identity: None,
    }
}

fn answer(cluster: ClusterIdentity, shard: &mut Shard, link: &mut Link, request: Request) -> Reply {
    let (watch, selector, present, cursor) = match request {
        Request::Watch { watch, selector, present, cursor } => (watch, selector, present, cursor),
        Request::Unwatch { watch } => {
            link.served.take_if(|served| served.number == watch);
            return Reply::Unwatched { watch };
        }
        other => panic!("{other:?}"),
    };
    let own = ShardId(link.shard as u32);
    let revision = match cursor.as_ref().map(|cursor| (cursor.cluster, cursor.revision(own))) {
        Some((other, _)) if other != cluster => return Reply::Refused(Refusal::ClusterReset),
        Some((_, None)) => return Reply::Refused(Refusal::BadRequest { reason: "no revision".into() }),
        Some((_, Some(revision))) if !present && revision.0 < shard.floor => {
            return Reply::Refused(Refusal::Compacted { oldest: Revision(shard.floor) });
        }
        Some((_, Some(revision))) => revision,
        None => Revision(shard.head()),
    };
    shard.listings += usize::from(present);
    let upto = if present { shard.head() } else { revision.0 };
    let rows =
        present.then(|| shard.state(upto).into_iter().filter(|(key, _)| selects(&selector, key)).collect());
    let before = link.served.replace(Served { number: watch, upto, rows });
    assert!(before.is_none(), "a watch was left at its node");
    Reply::Watching { watch, cluster, shard: own, revision }
}

fn next_push(served: &mut Served, shard: &Shard, selector: &Selector) -> Push {
    let (watch, present, created, value) =
        (served.number, served.rows.is_some(), Revision(1), b"v"[..].into());
    let told = if let Some(rows) = &mut served.rows {
        let row = rows.pop_first().map(|(key, at)| {
            event(
                served.upto,
                &key,
                Happened::Stands { created, modified: Revision(at), value, ending: false },
            )
        });
        served.rows.take_if(|rows| rows.is_empty());
        row
    } else if served.upto < shard.floor {
        return Push::WatchEnded { watch, why: WatchEnd::Resync, oldest: Revision(shard.floor) };
    } else {
        let mut behind = shard.log.iter().zip(1..).skip(served.upto as usize);
        let Some(((key, is_put), revision)) = behind.find(|((key, _), _)| selects(selector, key)) else {
            served.upto = shard.head();
            return Push::Progress { watch, upto: Revision(served.upto) };
        };
        served.upto = revision;
        Some(event(revision, key, if *is_put { Happened::Put { created, value } } else { Happened::Deleted }))
    };
    let (upto, events) = (Revision(served.upto), Events::of(told.map(palisade_types::AnyEvent::Plain)));
    Push::Events { watch, present, coalesced: false, continued: served.rows.is_some(), upto, events }
}
