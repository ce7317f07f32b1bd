//! A client follows the members, whatever old lists it meets.

use std::time::Duration;

use palisade_client_core::upstream::{CallId, Route, Upstream};
use palisade_client_core::{Driven, Input, Output, Router, SessionSpec, WatchFrom, WatchId, Watches};
use palisade_types::shards::shard_address;
use palisade_types::{
    ClusterIdentity, LogIndex, Mutant, Mutants, NodeId, Selector, SessionToken, ShardId, Term,
};
use palisade_wire::{LogPosition, Member, Push, Request, ServerHello};

use crate::kit::cluster::{ALLOWED, Cluster, List, Node, START, State, config};
use crate::kit::{World, endpoint};

/// Members with these IDs, at the addresses of these hosts.
fn list(ids: &[u32], hosts: &[u32], term: u64, index: u64) -> List {
    let members =
        ids.iter().zip(hosts).map(|(id, host)| Member { node: NodeId(*id), address: endpoint(*host) });
    let at = Some(LogPosition { term: Term(term), index: LogIndex(index) });
    List { members: members.collect(), at, identity: Some(ClusterIdentity(1)) }
}

fn start(c: &mut Cluster<Router>, id: u32, has_position: bool, leader: Option<u32>, list: &List) {
    c.nodes.insert(id, Node { state: State::Up, term: list.at.unwrap().term.0, leader });
    c.lists.insert(id, List { at: list.at.filter(|_| has_position), ..list.clone() });
}

fn known(c: &Cluster<Router>) -> Vec<Member> {
    c.client.layout().unwrap().members
}

/// A client with a session, which has followed its cluster from the nodes 1 to 3 to the nodes 4 to 6.
fn moved(has_position: bool, mutants: Mutants) -> Cluster<Router> {
    let mut c = Cluster::new(Router::new(config(1..=3), 1, START).unwrap());
    c.client.allow_side_links(ALLOWED);
    c.client.set_mutants(mutants);
    (1..=3).for_each(|id| start(&mut c, id, has_position, Some(1), &list(&[1, 2, 3], &[1, 2, 3], 1, 10)));
    let spec = SessionSpec { ttl: Duration::from_secs(600), ..SessionSpec::default() };
    c.client.open_session(c.now, spec, SessionToken(9));
    c.run();
    let new = list(&[4, 5, 6], &[4, 5, 6], 2, 50);
    (4..=6).for_each(|id| start(&mut c, id, has_position, Some(5), &new));
    c.push(1, &Push::MembersChanged { members: new.members, at: new.at.filter(|_| has_position) });
    (1..=3).for_each(|id| c.kill(id));
    c.advance(10_000);
    assert_eq!(c.links_at(5).len(), 1);
    c
}

#[test]
fn a_node_with_an_old_list_does_not_make_a_client_forget_the_cluster() {
    // A removed node that starts again, a member that is far behind, and the members before they changed their addresses.
    let old: [(u32, &[u32], &[u32]); 3] =
        [(3, &[1, 2, 3], &[1, 2, 3]), (4, &[1, 2, 3, 4], &[1, 2, 3, 4]), (4, &[4, 5, 6], &[4, 7, 8])];
    let positions = [[true; 2], [false; 2], [true, false], [false, true]];
    for ((node, ids, hosts), [current, stale]) in
        old.into_iter().flat_map(|old| positions.map(|it| (old, it)))
    {
        for leader in [None, Some(1), Some(node)] {
            let returns = |mutants| {
                let mut c = moved(current, mutants);
                let before = known(&c);
                (4..=6).for_each(|id| c.kill(id));
                start(&mut c, node, stale, leader, &list(ids, hosts, 1, 20));
                c.advance(10_000);
                let is_kept = known(&c) == before;
                c.kill(node);
                (5..=6).for_each(|id| c.node(id).state = State::Up);
                c.advance(10_000);
                (is_kept, !c.links_at(5).is_empty())
            };
            assert_eq!(returns(Mutants::NONE), (true, true), "{hosts:?}, {current}, {stale}, {leader:?}");
            assert_eq!(returns(Mutants::only(Mutant::OlderMembersTaken)), (false, false));
        }
    }
}

#[test]
fn a_newer_list_is_taken_although_its_ids_or_its_index_are_lower() {
    let formed_again = List { identity: Some(ClusterIdentity(2)), ..list(&[1, 2], &[1, 2], 1, 1) };
    let newer = [
        (4, list(&[4, 5], &[4, 5], 2, 60)),
        (4, list(&[4, 5, 6], &[4, 7, 8], 2, 60)),
        (4, list(&[3, 4, 5, 6], &[3, 4, 5, 6], 3, 49)),
        (1, formed_again),
    ];
    for ((leader, new), has_position) in newer.iter().flat_map(|new| [(new, true), (new, false)]) {
        let mut c = moved(has_position, Mutants::NONE);
        (4..=6).for_each(|id| c.kill(id));
        start(&mut c, *leader, has_position, Some(*leader), new);
        c.advance(10_000);
        assert_eq!(known(&c), new.members, "{has_position}");
    }
}

#[test]
fn a_new_address_is_tried_even_if_a_follower_without_a_position_cannot_prove_it_newer() {
    let mut c = moved(false, Mutants::NONE);
    c.push(4, &Push::MembersChanged { members: list(&[4, 5, 6], &[4, 7, 6], 2, 60).members, at: None });
    c.kill(5);
    c.advance(10_000);
    assert!(c.dialed().contains(&7), "{:?}", c.dialed());
}

#[test]
fn a_client_that_starts_after_a_move_dials_a_member_first() {
    for (has_position, seed) in (0..6).flat_map(|seed| [(true, seed), (false, seed)]) {
        let learned = moved(has_position, Mutants::NONE).client.learned();
        assert_eq!(learned.endpoints(&[1, 2, 3].map(endpoint)), [4, 5, 6].map(endpoint));
        let mut c = Cluster::new(Watches::new(config(1..=3), seed).unwrap());
        c.client.add(START, WatchId(1), Selector::Keys, WatchFrom::Now);
        c.client.learn(&learned);
        c.run();
        assert!(c.dialed()[0] > 3, "{:?}", c.dialed());
    }
}

/// Makes a call in one of two shards, in which only the first of these members answers. Returns whether it is reached.
fn reaches(upstream: &mut Upstream, second: u64, shard: ShardId, ids: &[u32]) -> bool {
    let List { mut members, at: members_at, .. } = list(ids, ids, 1, second);
    members.iter_mut().for_each(|it| it.address = shard_address(&it.address, shard).unwrap());
    let hello = ServerHello { shards: 2, shard, members, members_at, ..World::hello(ids[0], Some(ids[0])) };
    let (start, call, mut bytes) = (START + Duration::from_secs(second), CallId(second), Vec::new());
    hello.encode(&mut bytes);
    upstream.call_at(start, call, Route { shard, shards: None }, Request::Status, Duration::ZERO);
    for step in 0..100 {
        let now = start + Duration::from_millis(20 * step);
        upstream.handle(now, Input::Tick);
        while let Some(output) = Driven::poll(upstream, now) {
            let Output::Dial { link, endpoint } = output else { continue };
            if endpoint == hello.members[0].address {
                upstream.handle(now, Input::Connected { link });
                upstream.handle(now, Input::Received { link, bytes: &bytes });
                upstream.withdraw(call);
                upstream.handle(now, Input::Disconnected { link });
                return true;
            }
            upstream.handle(now, Input::Disconnected { link });
        }
    }
    false
}

#[test]
fn a_shard_that_was_idle_or_unused_during_a_move_is_sought_at_the_members_of_another() {
    for (busy, idle, was_used) in [(0, 1, true), (0, 1, false), (1, 0, true), (1, 0, false)] {
        let mut upstream = Upstream::for_cluster(config(1..=3), 1, START).unwrap();
        assert!(!was_used || reaches(&mut upstream, 10, ShardId(idle), &[1, 2, 3]));
        assert!(reaches(&mut upstream, 20, ShardId(busy), &[3, 4, 5]));
        assert!(reaches(&mut upstream, 30, ShardId(busy), &[4, 5, 6]));
        assert!(reaches(&mut upstream, 40, ShardId(idle), &[6, 4, 5]), "{idle}, {was_used}");
    }
}
