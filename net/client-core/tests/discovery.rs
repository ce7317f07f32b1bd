//! How sessions, proxies and watches find the shards of a cluster, and notice that it was replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_client_core::upstream::{self, CallId, Failure, Route, Upstream};
use palisade_client_core::{
    AcquireSpec, CoreConfig, Driven, Event, Home, Input, LinkId, Output, Router, SessionSpec, SideLinks,
    WatchError, WatchEvent, WatchFrom, WatchId, WatchNews, Watches,
};
use palisade_types::{
    Class, ClusterId, ClusterIdentity, Key, NodeId, Refusal, Reply, Revision, Selector, SessionId,
    SessionToken, ShardId, Time, shard_of,
};
use palisade_wire::{
    ClientHello, Frames, HelloRefused, Kind, Member, RefusedReason, Request, ServerHello, VERSION_MAX, Wait,
    encode_reply,
};

use crate::kit::World;

const PORT: u32 = 7_400;
const TOKEN: &[u8] = b"secret";

/// One node, of which some shards answer.
struct Host<C: Driven> {
    client: C,
    now: Time,
    cluster: u64,
    shards: u32,
    alive: BTreeSet<u32>,
    needs_token: bool,
    is_full: bool,
    /// Packets to a shard that is down are dropped, and not refused.
    drops: bool,
    links: BTreeMap<LinkId, u32>,
    dials: Vec<(Time, u32)>,
    /// The shard of each hello, and whether it had the token.
    hellos: Vec<(u32, bool)>,
    asked: Vec<(u32, Request)>,
    /// The shards of the failures that were reported.
    downs: BTreeSet<u32>,
    events: Vec<C::Event>,
}

fn config() -> CoreConfig {
    CoreConfig::new(vec![format!("node:{PORT}")])
}

fn key_in(shard: u32, shards: u32) -> Key {
    (0..).map(|n| Key::new(&format!("k{n}")).unwrap()).find(|key| shard_of(key, shards).0 == shard).unwrap()
}

impl<C: Driven> Host<C> {
    fn new(mut client: C, shards: u32, alive: impl IntoIterator<Item = u32>) -> Host<C> {
        client.allow_side_links(SideLinks { standbys: true, client: 1 });
        let (links, dials, hellos, asked, downs, events) = Default::default();
        let (now, alive) = (Time::ZERO, alive.into_iter().collect());
        Host {
            client,
            now,
            cluster: 1,
            shards,
            alive,
            needs_token: false,
            is_full: false,
            drops: false,
            links,
            dials,
            hellos,
            asked,
            downs,
            events,
        }
    }

    fn pass(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        self.run();
        while self.client.next_deadline() <= end {
            self.now = self.now.max(self.client.next_deadline());
            self.client.handle(self.now, Input::Tick);
            self.run();
        }
        self.now = end;
    }

    fn run(&mut self) {
        while let Some(output) = self.client.poll(self.now) {
            match output {
                Output::Dial { link, endpoint } => {
                    let shard = endpoint["node:".len()..].parse::<u32>().unwrap() - PORT;
                    self.dials.push((self.now, shard));
                    if endpoint.starts_with("node") && self.alive.contains(&shard) {
                        self.links.insert(link, shard);
                        self.client.show_token(TOKEN);
                        self.client.handle(self.now, Input::Connected { link });
                    } else if !self.drops {
                        self.client.handle(self.now, Input::Disconnected { link });
                    }
                }
                Output::Hangup { link } => drop(self.links.remove(&link)),
                Output::Send { link, bytes } => self.serve(link, &bytes),
                Output::Down { shard, .. } => drop(self.downs.insert(shard.0)),
                Output::Up { .. } => {}
                Output::Event(event) => self.events.push(event),
            }
        }
    }

    fn serve(&mut self, link: LinkId, bytes: &[u8]) {
        let (shard, mut frames, mut out) = (self.links[&link], Frames::new(bytes), Vec::new());
        while let Some(frame) = frames.next_frame().unwrap() {
            if frame.kind == Kind::ClientHello {
                self.greet(shard, &ClientHello::decode_with_errand(&frame).unwrap().0, &mut out);
                continue;
            }
            let request = Request::decode(&frame).unwrap();
            self.asked.push((shard, request.clone()));
            let (shard, cluster) = (ShardId(shard), ClusterIdentity(self.cluster));
            let session = SessionId { shard, opened: Revision(1) };
            let reply = match request {
                Request::OpenSession { ttl_ms, .. } => {
                    Reply::Opened { session, ttl_ms, gone_within_ms: 1, short_ttl: false }
                }
                Request::Renew { .. } => Reply::Renewed { refused: Vec::new() },
                Request::Watch { watch, .. } => {
                    Reply::Watching { watch, cluster, shard, revision: Revision(1) }
                }
                _ => Reply::Refused(Refusal::BadRequest { reason: "answered".into() }),
            };
            encode_reply(&reply, frame.id, &mut out);
        }
        self.client.handle(self.now, Input::Received { link, bytes: &out });
    }

    fn greet(&mut self, shard: u32, hello: &ClientHello, out: &mut Vec<u8>) {
        self.hellos.push((shard, hello.credentials == TOKEN));
        if self.is_full {
            return HelloRefused { reason: RefusedReason::Full, text: "".into() }
                .encode_until(Some(20_000), out);
        }
        if self.needs_token && hello.credentials != TOKEN {
            return HelloRefused { reason: RefusedReason::Credentials, text: "".into() }.encode(out);
        }
        ServerHello {
            version: VERSION_MAX,
            cluster: ClusterId(self.cluster.into()),
            identity: Some(ClusterIdentity(self.cluster)),
            shards: self.shards,
            shard: ShardId(shard),
            members: vec![Member { node: NodeId(1), address: format!("node:{}", PORT + shard) }],
            ..World::hello(1, Some(1))
        }
        .encode(out);
    }

    /// Only these shards answer from now on, and all links break.
    fn restart(&mut self, alive: impl IntoIterator<Item = u32>) {
        self.alive = alive.into_iter().collect();
        for link in std::mem::take(&mut self.links).into_keys() {
            self.client.handle(self.now, Input::Disconnected { link });
        }
    }

    fn replace(&mut self, shards: u32) {
        (self.cluster, self.shards) = (self.cluster + 1, shards);
        self.restart(0..shards);
    }

    fn was_asked(&self, shard: u32, kind: Kind) -> bool {
        self.asked.iter().any(|(at, request)| *at == shard && request.kind() == kind)
    }
}

fn router(key: &Key) -> Router {
    let mut router = Router::new(config(), 1, Time::ZERO).unwrap();
    let spec =
        SessionSpec { ttl: Duration::from_secs(12), home: Home::Near(key.clone()), ..SessionSpec::default() };
    let session = router.open_session(Time::ZERO, spec, SessionToken(1));
    router.acquire(Time::ZERO, session, AcquireSpec::new(key.clone(), Class::Advisory));
    router
}

fn watches(config: CoreConfig, key: &Key) -> Watches {
    let mut watches = Watches::new(config, 1).unwrap();
    watches.add(Time::ZERO, WatchId(1), Selector::Key(key.clone()), WatchFrom::Now);
    watches
}

fn proxy(shards: u32, alive: impl IntoIterator<Item = u32>) -> Host<Upstream> {
    Host::new(Upstream::for_cluster(config(), 1, Time::ZERO).unwrap(), shards, alive)
}

impl Host<Upstream> {
    /// Asks a shard, as a proxy that believes in so many.
    fn ask(&mut self, shard: u32, shards: u32) -> Failure {
        let (call, route) = (CallId(self.now.0), Route { shard: ShardId(shard), shards: Some(shards) });
        self.client.call_at(self.now, call, route, Request::Status, Duration::ZERO);
        self.pass(3_000);
        let Some(upstream::Action::Answered { result, .. }) = self.events.pop() else { panic!("no answer") };
        result.unwrap_err()
    }
}

fn answered() -> Failure {
    Failure::Refused(Refusal::BadRequest { reason: "answered".into() })
}

#[test]
fn sessions_watches_and_proxies_start_from_any_shard() {
    for shard in 0..8 {
        let key = key_in(shard, 8);
        let mut host = Host::new(router(&key), 8, [shard]);
        host.pass(6_000);
        assert!(host.was_asked(shard, Kind::Acquire), "{shard}");
        assert_eq!(Vec::from_iter(host.links.into_values()), [shard], "the probe is closed");

        let mut host = Host::new(watches(config(), &key), 8, [shard]);
        host.pass(6_000);
        assert!(host.was_asked(shard, Kind::Watch), "{shard}");

        // Its callers give up sooner than the search takes, and come again.
        let mut host = proxy(8, [shard]);
        for call in 0..2 {
            host.client.greet(host.now, CallId(call));
            host.pass(3_000);
        }
        assert_eq!(host.client.layout().map(|layout| layout.shards), Some(8));
        assert_eq!(host.ask(shard, 8), answered());
    }
}

#[test]
fn a_proxy_gets_past_silent_shards_although_each_takes_longer_than_a_call() {
    for pause in [0, 2_000, 60_000] {
        // Only the last of these hosts exists.
        let endpoints = ["gone", "lost", "node"].map(|host| format!("{host}:{PORT}")).to_vec();
        let upstream = Upstream::for_cluster(CoreConfig::new(endpoints), 1, Time::ZERO).unwrap();
        let mut host = Host { drops: true, ..Host::new(upstream, 4, [3]) };
        for call in 0..8 {
            host.client.greet(host.now, CallId(call));
            host.pass(3_000 + pause);
        }
        assert_eq!(host.client.layout().map(|layout| layout.shards), Some(4), "{pause}");
    }
}

#[test]
fn a_port_that_is_only_guessed_gets_the_token_only_if_it_asks_for_one() {
    for (needs_token, hellos) in
        [(false, &[(1, false), (1, true)][..]), (true, &[(1, false), (1, true), (1, true)])]
    {
        let mut host = Host { needs_token, ..Host::new(router(&key_in(1, 2)), 2, [1]) };
        host.pass(4_000);
        assert_eq!(host.hellos, hellos);
        assert!(host.was_asked(1, Kind::Acquire));
    }
}

#[test]
fn the_search_in_other_shards_is_late_slow_and_silent_and_ends_with_the_outage() {
    let mut host = Host::new(router(&key_in(0, 1)), 1, []);
    host.pass(60_000);
    let guesses = |host: &Host<Router>| Vec::from_iter(host.dials.iter().filter(|dial| dial.1 > 0).copied());
    assert_eq!(guesses(&host)[0], (Time::from_millis(2_000), 1));
    assert!(guesses(&host).len() < 50, "{:?}", guesses(&host));
    assert_eq!(Vec::from_iter(host.downs.clone()), [0], "errors name only the configured port");
    host.restart([0]);
    host.pass(1_000);
    host.dials.clear();
    host.restart([]);
    host.pass(10_000);
    assert_eq!(guesses(&host), [], "a cluster that is known to have one shard is not searched");
}

#[test]
fn a_node_that_refuses_the_client_starts_no_search() {
    let mut host = Host { is_full: true, ..Host::new(router(&key_in(0, 1)), 1, [0]) };
    host.pass(60_000);
    assert!(host.dials.iter().all(|(_, shard)| *shard == 0));
}

#[test]
fn a_small_cluster_is_found_soon_however_long_the_large_one_has_been_down() {
    for outage in [1_000, 30_000, 150_000] {
        let mut host = Host::new(watches(config(), &key_in(7, 64)), 64, 0..64);
        host.pass(100);
        host.restart([]);
        host.pass(outage);
        host.replace(1);
        host.pass(12_000);
        assert_eq!(host.events.last().unwrap().news, WatchNews::Failed(WatchError::ClusterReset), "{outage}");
    }
}

#[test]
fn a_call_that_was_routed_by_another_number_of_shards_is_never_sent() {
    for (shard, before, after) in [(0, 1, 4), (0, 4, 1), (1, 2, 4), (3, 4, 2)] {
        let mut host = proxy(before, 0..before);
        assert_eq!(host.ask(shard, before), answered());
        host.replace(after);
        host.asked.clear();
        // The first finds the new cluster, and the second comes when that is known.
        for _ in 0..2 {
            assert_eq!(
                host.ask(shard, before),
                Failure::Refused(Refusal::ClusterReset),
                "{before} to {after}"
            );
        }
        assert_eq!(host.asked, []);
        assert_eq!(host.ask(after - 1, after), answered());
    }
}

#[test]
fn a_routing_is_checked_even_if_its_call_comes_before_the_first_hello() {
    for (shard, by, shards) in [(0, 1, 4), (0, 4, 1), (1, 2, 4), (3, 4, 2)] {
        let mut host = proxy(shards, 0..shards);
        assert_eq!(host.ask(shard, by), Failure::Refused(Refusal::ClusterReset), "{by} of {shards}");
        assert_eq!(host.asked, []);
        assert_eq!(host.ask(shards - 1, shards), answered());
    }
}

#[test]
fn an_upstream_takes_the_layout_of_another_without_asking_shard_0() {
    let mut first = proxy(4, 0..4);
    first.ask(0, 4);
    let mut second = proxy(4, [2]);
    second.client.adopt(second.now, &first.client.layout().unwrap());
    assert_eq!((second.ask(2, 4), second.dials.len()), (answered(), 1));

    first.replace(8);
    first.ask(0, 4);
    second.replace(8);
    second.client.adopt(second.now, &first.client.layout().unwrap());
    assert_eq!(second.ask(7, 8), answered());
}

#[test]
fn a_watch_that_names_its_cluster_in_either_way_ends_with_it() {
    for (cluster, identity) in [(Some(ClusterId(1)), None), (None, Some(ClusterIdentity(1)))] {
        let key = key_in(0, 1);
        let mut host = Host::new(watches(CoreConfig { cluster, identity, ..config() }, &key), 1, [0]);
        host.pass(100);
        host.replace(1);
        // This one knows nothing of the old cluster, and still must not wait for it for ever.
        host.client.add(host.now, WatchId(2), Selector::Key(key), WatchFrom::Now);
        host.pass(5_000);
        let is_reset = |event: &&WatchEvent| event.news == WatchNews::Failed(WatchError::ClusterReset);
        assert_eq!(host.events.iter().filter(is_reset).count(), 2);
    }
}

#[test]
fn a_deadline_that_has_passed_ends_the_session_even_if_its_part_was_unused() {
    let mut host = Host::new(Router::new(config(), 1, Time::ZERO).unwrap(), 2, 0..2);
    let spec =
        SessionSpec { ttl: Duration::from_secs(12), home: Home::Shard(ShardId(0)), ..SessionSpec::default() };
    let session = host.client.open_session(host.now, spec, SessionToken(1));
    let claim = AcquireSpec { wait: Wait::No, ..AcquireSpec::new(key_in(1, 2), Class::Advisory) };
    host.client.acquire(host.now, session, claim);
    host.pass(100);
    // Shard 1 goes on renewing. The process is then stopped just before it would have given the part in shard 0 up.
    let link = *host.links.iter().find(|(_, shard)| **shard == 0).unwrap().0;
    host.alive.remove(&0);
    host.client.handle(host.now, Input::Disconnected { link });
    host.pass(7_000);
    host.events.clear();
    host.now = host.client.deadline(session).unwrap();
    host.pass(0);
    assert!(matches!(host.events[..], [Event::SessionLost { .. }]), "{:?}", host.events);
}
