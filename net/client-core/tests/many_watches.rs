//! Many watches against nodes that answer by themselves: each goes on behind its own cursor, and what is refused to one
//! costs the others nothing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use palisade_client_core::{
    CoreConfig, Driven, Input, LinkId, Listing, Output, WatchError, WatchEvent, WatchFrom, WatchId,
    WatchItem, WatchNews, Watches,
};
use palisade_types::{
    ClusterId, ClusterIdentity, Cursor, LimitKind, NodeId, Refusal, Reply, Revision, Selector, ShardId, Term,
    Time,
};
use palisade_wire::{Frames, Kind, Member, Push, Request, ServerHello, WatchEnd, encode_reply};

const SHARD: ShardId = ShardId(0);
const INFLIGHT_MAX: usize = 64;

fn endpoint(node: u32) -> String {
    format!("node{node}:740{node}")
}

fn cursor(revision: u64) -> Cursor {
    Cursor::new(ClusterIdentity(1), SHARD, Revision(revision))
}

fn progress(revision: u64) -> WatchNews {
    WatchNews::Item(WatchItem::Progress { cursor: cursor(revision) })
}

struct World {
    watches: Watches,
    now: Time,
    cluster: u64,
    per_connection: usize,
    per_node: usize,
    /// The oldest cursor that each node serves.
    floors: [u64; 3],
    /// The answers to the next requests for a watch.
    refusals: VecDeque<Refusal>,
    links: BTreeMap<LinkId, (u32, BTreeSet<u64>)>,
    /// Whether each request was for the present state, and its cursor.
    asked: Vec<(bool, Option<Cursor>)>,
    dials: usize,
    news: BTreeMap<u64, Vec<WatchNews>>,
}

impl World {
    fn new() -> World {
        World {
            watches: Watches::new(CoreConfig::new((1..=3).map(endpoint).collect()), 1).unwrap(),
            now: Time::from_millis(1_000),
            cluster: 1,
            per_connection: 1_000,
            per_node: 200_000,
            floors: [0; 3],
            refusals: VecDeque::new(),
            links: BTreeMap::new(),
            asked: Vec::new(),
            dials: 0,
            news: BTreeMap::new(),
        }
    }

    /// Each begins behind the revision that is its number.
    fn add(&mut self, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            self.watches.add(self.now, WatchId(id), Selector::Keys, WatchFrom::Cursor(cursor(id)));
        }
        self.run();
    }

    fn run(&mut self) {
        while let Some(output) = self.watches.poll(self.now) {
            match output {
                Output::Dial { link, endpoint: address } => {
                    self.dials += 1;
                    self.links
                        .insert(link, ((1..=3).find(|n| endpoint(*n) == address).unwrap(), BTreeSet::new()));
                    self.watches.handle(self.now, Input::Connected { link });
                }
                Output::Hangup { link } => drop(self.links.remove(&link)),
                Output::Send { link, bytes } => self.serve(link, &bytes),
                Output::Event(WatchEvent { id, news, .. }) => self.news.entry(id.0).or_default().push(news),
                Output::Up { .. } | Output::Down { .. } => {}
            }
        }
    }

    fn serve(&mut self, link: LinkId, bytes: &[u8]) {
        let (mut frames, mut out, mut count) = (Frames::new(bytes), Vec::new(), 0);
        while let Some(frame) = frames.next_frame().unwrap() {
            count += 1;
            match frame.kind {
                Kind::ClientHello => self.hello(self.links[&link].0).encode(&mut out),
                _ => encode_reply(&self.answer(link, Request::decode(&frame).unwrap()), frame.id, &mut out),
            }
        }
        assert!(count <= INFLIGHT_MAX);
        self.watches.handle(self.now, Input::Received { link, bytes: &out });
    }

    fn hello(&self, node: u32) -> ServerHello {
        ServerHello {
            version: palisade_wire::VERSION,
            node: NodeId(node),
            cluster: ClusterId(self.cluster.into()),
            shards: 1,
            shard: ShardId(0),
            leader: Some(NodeId(1)),
            members: (1..=3).map(|n| Member { node: NodeId(n), address: endpoint(n) }).collect(),
            members_at: None,
            frame_bytes_max: 1 << 20,
            inflight_max: INFLIGHT_MAX as u32,
            election_timeout_ms: 1_000,
            term: Term(0),
            identity: None,
        }
    }

    fn answer(&mut self, link: LinkId, request: Request) -> Reply {
        let node = self.links[&link].0;
        let of_node: usize = self.links.values().filter(|l| l.0 == node).map(|l| l.1.len()).sum();
        let (standing, floor) = (&mut self.links.get_mut(&link).unwrap().1, self.floors[node as usize - 1]);
        let (watch, present, cursor) = match request {
            Request::Watch { watch, present, cursor, .. } => {
                self.asked.push((present, cursor.clone()));
                (watch, present, cursor)
            }
            Request::Unwatch { watch } => {
                standing.remove(&watch);
                return Reply::Unwatched { watch };
            }
            other => panic!("{other:?}"),
        };
        let revision = cursor.map_or(Revision(floor), |cursor| cursor.revisions[0].1);
        Reply::Refused(if let Some(refusal) = self.refusals.pop_front() {
            refusal
        } else if standing.len() >= self.per_connection {
            LimitKind::WatchesPerConnection.exceeded(self.per_connection as u64)
        } else if of_node >= self.per_node {
            LimitKind::WatchesPerNode.exceeded(self.per_node as u64)
        } else if !present && revision.0 < floor {
            Refusal::Compacted { oldest: Revision(floor) }
        } else {
            assert!(standing.insert(watch), "the number {watch} is in use");
            return Reply::Watching { watch, cluster: ClusterIdentity(self.cluster), shard: SHARD, revision };
        })
    }

    fn link_of(&self, watch: u64) -> LinkId {
        *self.links.iter().find(|(_, (_, standing))| standing.contains(&watch)).unwrap().0
    }

    fn push(&mut self, link: LinkId, push: &Push) {
        let mut bytes = Vec::new();
        push.encode(&mut bytes);
        self.watches.handle(self.now, Input::Received { link, bytes: &bytes });
        self.run();
    }

    fn cut(&mut self, link: LinkId) {
        self.watches.handle(self.now, Input::Disconnected { link });
        self.run();
    }

    fn pass(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while self.watches.next_deadline() <= end {
            self.now = self.now.max(self.watches.next_deadline());
            self.watches.handle(self.now, Input::Tick);
            self.run();
        }
        self.now = end;
    }

    fn standing(&self) -> usize {
        self.links.values().map(|(_, standing)| standing.len()).sum()
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn fifty_thousand_take_fifty_connections_and_leave_none() {
    let mut world = World::new();
    world.add(0..50_000);
    assert_eq!((world.dials, world.standing()), (50, 50_000));
    assert!((0..50_000).all(|id| world.news[&id] == [progress(id)]));
    (0..50_000).step_by(2).for_each(|id| world.watches.remove(world.now, WatchId(id)));
    world.add(50_000..75_000);
    assert_eq!((world.dials, world.standing()), (50, 50_000), "the room is used again");
    assert_eq!(world.watches.clear(world.now).len(), 50_000);
    world.run();
    assert_eq!((world.links.len(), world.watches.next_deadline()), (0, Time::FAR));
}

#[test]
fn each_resumes_by_its_own_cursor_when_its_node_is_lost_or_silent() {
    for is_silent in [false, true] {
        let mut world = World::new();
        world.add(1..=2);
        let link = world.link_of(1);
        world.push(link, &Push::Progress { watch: 2, upto: Revision(9) });
        world.news.clear();
        if !is_silent {
            world.cut(link);
        }
        world.pass(if is_silent { 13 } else { 1 });
        assert_eq!(world.news[&1], [WatchNews::Broken, progress(1)]);
        assert_eq!(world.news[&2], [WatchNews::Broken, progress(9)]);
    }
}

#[test]
fn lower_limits_of_the_nodes_spread_the_watches_until_all_are_full() {
    let mut world = World::new();
    (world.per_connection, world.per_node) = (7, 40);
    world.add(0..125);
    let full = WatchNews::Failed(WatchError::Refused(LimitKind::WatchesPerNode.exceeded(40_u64)));
    assert_eq!(world.standing(), 120);
    assert_eq!(world.news.values().filter(|news| **news == [full.clone()]).count(), 5);
    assert!(world.links.len() <= 24, "{}", world.links.len());
}

#[test]
fn an_old_cursor_is_served_by_whichever_node_can_and_disturbs_nobody() {
    for keeper in 0..3 {
        let mut world = World::new();
        world.floors = [50; 3];
        world.floors[keeper] = 10;
        world.add([100]);
        world.add([20, 5]);
        assert_eq!(world.news[&100], [progress(100)]);
        assert_eq!(world.news[&20], [progress(20)]);
        assert_eq!(world.news[&5], [WatchNews::Item(WatchItem::Listing(Listing::Compacted))]);
        assert!(world.links.len() <= 2);
    }
}

#[test]
fn a_refusal_ends_one_watch_and_a_rate_only_delays_one_that_has_stood() {
    let mut world = World::new();
    let busy = Refusal::Busy { retry_after_ms: 2_000 };
    let bad = Refusal::BadRequest { reason: "not allowed: no".into() };
    world.add([1]);
    world.refusals = [busy.clone(), bad.clone(), busy.clone()].into();
    world.add([2, 3]);
    assert_eq!(world.news[&2], [WatchNews::Failed(WatchError::Refused(busy))]);
    assert_eq!(world.news[&3], [WatchNews::Failed(WatchError::Refused(bad))]);
    let link = world.link_of(1);
    world.links.get_mut(&link).unwrap().1.clear();
    world.push(link, &Push::WatchEnded { watch: 1, why: WatchEnd::Resync, oldest: Revision(0) });
    world.pass(1);
    assert_eq!(world.news[&1], [progress(1), WatchNews::Broken]);
    world.pass(1);
    assert_eq!(world.news[&1][2..], [WatchNews::Item(WatchItem::Listing(Listing::Lagged))]);
    assert_eq!(world.dials, 1);
}

#[test]
fn a_reset_ends_what_knew_the_old_cluster_and_nothing_else() {
    let mut world = World::new();
    world.add([1]);
    world.cluster = 2;
    world.cut(world.link_of(1));
    world.watches.add(world.now, WatchId(2), Selector::Keys, WatchFrom::Present);
    world.pass(5);
    assert_eq!(world.news[&1].last(), Some(&WatchNews::Failed(WatchError::ClusterReset)));
    assert_eq!(world.news[&2], [WatchNews::Item(WatchItem::Listing(Listing::Asked))]);
}

#[test]
fn a_listing_with_a_floor_asks_for_the_present_state_at_that_revision() {
    let mut w = World::new();
    w.watches.add_listing(w.now, WatchId(1), Selector::Keys, cursor(40));
    w.run();
    assert_eq!(w.asked, [(true, Some(cursor(40)))]);
    assert_eq!(w.news[&1][0], WatchNews::Item(WatchItem::Listing(Listing::Asked)));
}
