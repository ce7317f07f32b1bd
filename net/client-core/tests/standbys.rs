//! Links beside the main one: standbys, scouts, and reports of a leader that is not reached.

use std::time::Duration;

use palisade_client_core::upstream::{self, CallId, Upstream};
use palisade_client_core::{
    CoreConfig, Driven, Event, LinkId, LinkRole, Router, SessionHandle, SessionSpec, SideLinks, WatchFrom,
    WatchId, Watches,
};
use palisade_types::{NodeId, Selector, SessionToken, Term};
use palisade_wire::{Kind, Push, Request, Wait};

use crate::kit::cluster::{ALLOWED, Cluster, START, STAY_AWAY_MS, State, config};
use crate::kit::{acquire_of, session_id, spec};

const NONE: [u32; 0] = [];

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn client(config: CoreConfig, allowed: SideLinks, seed: u64) -> Cluster<Router> {
    let mut core = Router::new(config, seed, START).unwrap();
    core.allow_side_links(allowed);
    Cluster::new(core)
}

fn open(c: &mut Cluster<Router>) -> SessionHandle {
    let spec = SessionSpec { ttl: ms(600_000), ..SessionSpec::default() };
    let handle = c.client.open_session(c.now, spec, SessionToken(9));
    c.run();
    handle
}

/// A session at node 1, with its standbys.
fn lasting(seed: u64) -> (Cluster<Router>, SessionHandle) {
    let mut c = client(config(1..=3), ALLOWED, seed);
    let handle = open(&mut c);
    c.advance(5_000);
    assert_eq!(c.standbys(), [2, 3]);
    c.forget();
    (c, handle)
}

fn acquire(c: &mut Cluster<Router>, handle: SessionHandle) {
    c.client.acquire(c.now, handle, spec(Wait::Forever));
    c.run();
}

fn is_granted(c: &Cluster<Router>) -> bool {
    c.told.iter().any(|told| matches!(told, Event::ClaimGranted { .. }))
}

/// Opens a session at the nodes, for somebody else.
fn other_session<C: Driven>(c: &mut Cluster<C>, token: u128) {
    let open =
        Request::OpenSession { token: SessionToken(token), ttl_ms: 600_000, owner: None, incarnation: None };
    c.server.apply(c.now, &open);
}

#[test]
fn a_session_gets_standbys_after_a_second_or_two_and_clients_do_not_come_together() {
    let mut times = Vec::new();
    for seed in 0..20 {
        let mut c = client(config(1..=3), ALLOWED, seed);
        open(&mut c);
        c.advance(999);
        assert_eq!((c.standbys(), c.conns.len()), (vec![], 1));
        c.advance(1_001);
        assert_eq!((c.standbys(), c.conns.len()), (vec![2, 3], 3));
        assert_eq!(c.client.role(c.links_at(2)[0]), Some(LinkRole::Standby));
        times.push(c.dials.last().unwrap().0.since(START));
    }
    assert!(*times.iter().max().unwrap() - *times.iter().min().unwrap() > ms(500), "{times:?}");
}

#[test]
fn there_are_none_if_switched_off_for_a_short_command_or_at_a_single_node() {
    for case in ["off", "short", "single"] {
        let mut c = client(config([1]), SideLinks { standbys: case != "off", ..ALLOWED }, 1);
        c.nodes.retain(|id, _| *id == 1 || case != "single");
        let handle = open(&mut c);
        c.advance(900);
        if case == "short" {
            c.client.close_session(c.now, handle);
        }
        c.advance(60_000);
        assert_eq!(c.dialed(), [1], "{case}");
    }
}

#[test]
fn idle_standbys_wake_a_client_rarely_and_go_some_time_after_its_last_session() {
    let (mut c, handle) = lasting(1);
    c.advance(100_000);
    assert!((2..=4).contains(&c.times(2, Kind::StandBy).len()) && c.ticks <= 8, "{} {:?}", c.ticks, c.asked);
    c.client.close_session(c.now, handle);
    c.advance(10_000);
    assert_eq!((c.standbys(), c.dialed()), (vec![], vec![]));
}

#[test]
fn a_caller_follows_a_new_leader_at_once_and_without_a_dial_whichever_node_tells_of_it() {
    for (is_killed, order) in [(true, [2, 3]), (true, [3, 2]), (false, [2, 3]), (false, [3, 2])] {
        let (mut c, handle) = lasting(1);
        c.node(1).state = State::Stopped;
        acquire(&mut c, handle);
        if is_killed {
            c.kill(1);
        }
        c.advance(if is_killed { 5 } else { 400 });
        c.elect(2, order);
        assert!(is_granted(&c));
        assert_eq!(c.times(2, Kind::Attach), [c.now]);
        c.advance(3_999);
        assert_eq!((c.dialed(), c.standbys()), (vec![], vec![3]));
    }
}

#[test]
fn a_queued_waiter_hears_of_its_grant_from_the_successor_of_a_stopped_leader() {
    let mut c = client(config(1..=3), ALLOWED, 1);
    other_session(&mut c, 1);
    c.server.apply(c.now, &acquire_of(session_id(1)));
    let handle = open(&mut c);
    acquire(&mut c, handle);
    c.advance(400);
    assert_eq!(c.standbys(), [2, 3], "a waiter has them early");
    c.node(1).state = State::Stopped;
    c.server.apply(c.now, &Request::CloseSession { session: session_id(1) });
    assert!(!is_granted(&c));
    c.elect(3, [2, 3]);
    assert!(is_granted(&c));
}

#[test]
fn holders_come_to_the_new_leader_one_after_the_other_and_a_call_ends_that_pause() {
    let mut times = Vec::new();
    for seed in 0..20 {
        let (mut c, handle) = lasting(seed);
        c.kill(1);
        c.advance(200);
        c.elect(2, [2, 3]);
        let told = c.now;
        if seed == 0 {
            assert_eq!(c.times(2, Kind::Attach), []);
            acquire(&mut c, handle);
            assert!(is_granted(&c));
        }
        c.advance(500);
        times.push(c.times(2, Kind::Renew)[0].since(told));
        assert_eq!(c.dialed(), NONE);
    }
    assert!(times.iter().filter(|time| **time > ms(100)).count() > 10, "{times:?}");
}

#[test]
fn a_holder_whose_renewal_is_due_does_not_let_the_others_go_first() {
    for seed in 0..20 {
        let (mut c, _) = lasting(seed);
        c.advance(194_900);
        c.kill(1);
        c.advance(200);
        c.elect(2, [2, 3]);
        assert_eq!(c.times(2, Kind::Renew), [c.now], "{seed}");
    }
}

#[test]
fn holders_ask_nothing_in_vain_while_the_news_and_the_new_leader_are_as_slow_as_a_crowd_makes_them() {
    for seed in 0..20 {
        let mut c = client(CoreConfig { silence_timeout: ms(2_000), ..config(1..=3) }, ALLOWED, seed);
        open(&mut c);
        c.advance(5_000);
        c.forget();
        c.kill(1);
        c.advance(900);
        c.node(2).state = State::Syncing;
        c.elect(2, [2, 3]);
        c.advance(990);
        let asked: Vec<_> = c.asked.iter().map(|(_, node, request)| (*node, request.kind())).collect();
        assert_eq!((asked, c.dialed()), (vec![(2, Kind::Attach)], vec![]));
        c.advance(600);
        assert_eq!((c.times(2, Kind::Status).len(), c.times(3, Kind::StandBy).len()), (1, 1));
    }
}

#[test]
fn a_deposed_leader_that_wakes_up_pulls_nobody_back() {
    let (mut c, handle) = lasting(1);
    c.node(1).state = State::Stopped;
    c.elect(2, [2, 3]);
    c.node(1).state = State::Up;
    // It greets as the leader of its old term, and a node that lags names it.
    c.reset(1);
    c.advance(60_000);
    assert_eq!(c.standbys(), [1, 3]);
    c.forget();
    for node in [1, 3] {
        c.push(node, &Push::LeaderChanged { leader: Some(NodeId(1)), term: Term(1) });
    }
    acquire(&mut c, handle);
    assert!(is_granted(&c) && c.asked.iter().all(|(_, node, _)| *node == 2), "{:?}", c.asked);
}

#[test]
fn a_leader_that_hands_over_becomes_a_standby() {
    for order in [[1, 2], [2, 1]] {
        let (mut c, handle) = lasting(1);
        c.elect(2, order);
        acquire(&mut c, handle);
        c.advance(60_000);
        assert!(is_granted(&c));
        assert_eq!((c.standbys(), c.dialed()), (vec![1, 3], vec![]));
    }
}

#[test]
fn a_link_that_merely_broke_is_made_again_when_no_news_come() {
    let (mut c, handle) = lasting(1);
    c.reset(1);
    c.advance(60);
    assert_eq!(c.dialed(), NONE);
    acquire(&mut c, handle);
    assert!(is_granted(&c));
    assert_eq!((c.dialed(), c.standbys()), (vec![1], vec![2, 3]));
}

#[test]
fn a_promoted_link_that_has_died_unnoticed_is_replaced_soon() {
    let (mut c, handle) = lasting(1);
    c.cut(2);
    c.kill(1);
    acquire(&mut c, handle);
    c.elect(2, [2, 3]);
    c.advance(500);
    assert!(is_granted(&c));
    assert_eq!(c.dialed(), [2]);
}

#[test]
fn standbys_that_have_all_died_unnoticed_cost_about_a_second() {
    for state in [State::Dead, State::Stopped] {
        let (mut c, handle) = lasting(1);
        c.cut(2);
        c.cut(3);
        match state {
            State::Dead => c.kill(1),
            _ => c.node(1).state = state,
        }
        acquire(&mut c, handle);
        c.elect(3, [2, 3]);
        c.advance(1_200);
        assert!(is_granted(&c), "{state:?} {:?}", c.dials);
    }
}

#[test]
fn a_lost_standby_is_dialed_ever_more_rarely_and_comes_back() {
    let (mut c, _) = lasting(1);
    let lost = c.now;
    c.kill(3);
    c.advance(180_000);
    let times: Vec<_> = [lost].into_iter().chain(c.dials.iter().map(|(at, _)| *at)).collect();
    let pauses: Vec<_> = times.windows(2).map(|two| two[1].since(two[0]).as_secs()).collect();
    assert!(pauses[0] >= 3 && pauses[3..].iter().all(|pause| *pause >= 24), "{pauses:?}");
    c.node(3).state = State::Up;
    c.advance(48_000);
    assert_eq!(c.standbys(), [2, 3]);
}

#[test]
fn a_node_without_room_is_left_alone_for_as_long_as_it_says_unless_it_leads() {
    let (mut c, handle) = lasting(1);
    c.node(3).state = State::Crowded;
    let mut since = c.now;
    c.push(3, &Push::Dismissed { retry_after_ms: STAY_AWAY_MS });
    c.advance(150_000);
    assert!(c.dials.len() >= 2 && c.standbys() == [2]);
    for (at, _) in &c.dials {
        assert!(at.since(std::mem::replace(&mut since, *at)) >= ms(STAY_AWAY_MS.into()), "{:?}", c.dials);
    }
    c.kill(1);
    c.elect(3, [2, 3]);
    acquire(&mut c, handle);
    assert!(is_granted(&c));
}

#[test]
fn standbys_follow_the_members() {
    let (mut c, _) = lasting(1);
    let node = c.nodes.remove(&3).unwrap();
    c.nodes.insert(4, node);
    c.push(1, &Push::MembersChanged { members: c.members(), at: None });
    assert_eq!(c.standbys(), [2, 4]);
}

#[test]
fn new_credentials_replace_the_standbys_too() {
    let (mut c, _) = lasting(1);
    let old: Vec<_> = c.conns.keys().copied().collect();
    c.client.reconnect(c.now, c.links_at(1)[0]);
    c.advance(2_000);
    assert_eq!((c.dialed(), c.standbys()), (vec![1, 2, 3], vec![2, 3]));
    assert!(old.iter().all(|link| !c.conns.contains_key(link)));
}

#[test]
fn a_newcomer_does_not_wait_for_a_stopped_node_whichever_it_dials_first() {
    for (seed, stopped) in (0..6).flat_map(|seed| [(seed, 1), (seed, 2)]) {
        let mut c = client(config(1..=3), ALLOWED, seed);
        c.node(stopped).state = State::Stopped;
        let handle = open(&mut c);
        acquire(&mut c, handle);
        c.advance(if stopped == 1 { 400 } else { 200 });
        if stopped == 1 {
            c.elect(3, [2, 3]);
        }
        assert!(is_granted(&c), "{seed} {stopped}: {:?}", c.dials);
    }
}

#[test]
fn without_standbys_a_caller_still_follows_at_once_and_keeps_no_link_for_long() {
    for state in [State::Dead, State::Stopped] {
        let mut c = client(config(1..=3), SideLinks { standbys: false, ..ALLOWED }, 1);
        let handle = open(&mut c);
        match state {
            State::Dead => c.kill(1),
            _ => c.node(1).state = state,
        }
        acquire(&mut c, handle);
        c.advance(if state == State::Dead { 30 } else { 400 });
        c.elect(3, [2, 3]);
        assert!(is_granted(&c), "{state:?}: {:?}", c.dials);
        c.advance(10_000);
        assert_eq!(c.conns.len(), 1);
    }
}

#[test]
fn who_waits_for_an_answer_makes_no_pause_in_the_first_round() {
    let mut c = client(config(1..=3), ALLOWED, 1);
    let handle = open(&mut c);
    c.node(1).state = State::Stopped;
    acquire(&mut c, handle);
    c.kill(1);
    c.elect(3, [2, 3]);
    assert!(is_granted(&c) && c.now == START);
}

#[test]
fn a_leader_that_does_not_serve_is_reported_every_second_and_tried_again_meanwhile() {
    for state in [State::Dead, State::Distrusted, State::Stopped] {
        let mut c = client(config(1..=3), ALLOWED, 1);
        c.node(1).state = state;
        open(&mut c);
        c.advance(3_000);
        c.forget();
        c.advance(10_000);
        let follower = c.asked[0].1;
        let reports = c.times(follower, Kind::Unreached);
        assert!(reports.len() >= 9 && reports.windows(2).all(|two| two[1].since(two[0]) == ms(1_000)));
        assert!(c.asked.iter().any(|(.., it)| *it == Request::Unreached { leader: NodeId(1), client: 42 }));
        let tries = c.dialed().iter().filter(|node| **node == 1).count();
        assert!((if state == State::Stopped { 2..4 } else { 6..40 }).contains(&tries), "{state:?} {tries}");

        c.node(1).state = State::Up;
        c.reset(1);
        c.advance(1_500);
        assert_eq!(c.times(1, Kind::OpenSession).len(), 1, "{state:?}");
        c.forget();
        c.advance(5_000);
        assert_eq!(c.times(follower, Kind::Unreached), []);
    }
}

#[test]
fn a_holder_that_is_cut_from_its_leader_tells_all_followers_and_follows_the_next() {
    let (mut c, _) = lasting(1);
    c.kill(1);
    c.advance(3_000);
    assert!(c.times(2, Kind::Unreached).len() >= 2 && c.times(3, Kind::Unreached).len() >= 2);
    c.elect(3, [2, 3]);
    c.forget();
    c.advance(3_000);
    assert_eq!((c.times(2, Kind::Unreached), c.dialed()), (vec![], vec![]));
    assert!(c.client.role(c.links_at(3)[0]) == Some(LinkRole::Main));
}

#[test]
fn a_leader_with_a_slow_disk_is_not_left_while_it_answers_pings_but_not_for_ever() {
    let mut c = client(CoreConfig { silence_timeout: ms(2_000), ..config([1]) }, ALLOWED, 1);
    c.node(1).state = State::Syncing;
    open(&mut c);
    c.advance(59_000);
    assert_eq!(c.times(1, Kind::OpenSession).len(), 1);
    c.advance(5_000);
    assert_eq!(c.times(1, Kind::OpenSession).len(), 2);
}

#[test]
fn a_leader_that_talked_without_answering_is_soon_tried_again_if_the_others_still_name_it() {
    let (mut c, handle) = lasting(1);
    c.node(1).state = State::Syncing;
    acquire(&mut c, handle);
    let first = c.links_at(1);
    while c.links_at(1) == first {
        c.push(1, &Push::Registering);
        c.advance(50);
    }
    c.node(1).state = State::Up;
    c.advance(1_000);
    assert!(is_granted(&c));
}

#[test]
fn a_leader_that_is_only_busy_is_not_reported() {
    for state in [State::Syncing, State::Stopped] {
        let mut c = client(CoreConfig { silence_timeout: ms(2_000), ..config(1..=3) }, ALLOWED, 1);
        c.node(1).state = state;
        open(&mut c);
        for _ in 0..700 {
            // Each handshake gets a sign of life, and never its turn.
            c.links_at(1).into_iter().for_each(|link| c.client.queued(c.now, link));
            c.advance(100);
        }
        assert!(c.dialed().iter().filter(|node| **node == 1).count() >= 2, "{state:?}");
        assert!(c.asked.iter().all(|(.., request)| request.kind() != Kind::Unreached), "{state:?}");
    }
}

/// A session with a TTL of 6 s that was just opened at node 1.
fn short_lived() -> Cluster<Router> {
    let mut c = client(config(1..=3), ALLOWED, 1);
    let spec = SessionSpec { ttl: ms(6_000), ..SessionSpec::default() };
    c.client.open_session(c.now, spec, SessionToken(9));
    c.forget();
    c
}

/// Waits until the main link is at this stopped node, which then says that it has queued the handshake.
fn queue_at(c: &mut Cluster<Router>, node: u32) -> LinkId {
    let main = |c: &Cluster<Router>| {
        c.links_at(node).into_iter().find(|link| c.client.role(*link) == Some(LinkRole::Main))
    };
    for _ in 0..300 {
        if let Some(link) = main(c) {
            c.client.queued(c.now, link);
            c.forget();
            return link;
        }
        c.advance(10);
    }
    panic!("node {node} is not dialed");
}

#[test]
fn a_lease_in_the_queue_of_a_follower_finds_the_leader_by_late_scouts() {
    for leader in [1, 3] {
        let mut c = short_lived();
        c.node(2).state = State::Stopped;
        c.kill(1);
        let link = queue_at(&mut c, 2);
        c.node(1).state = State::Up;
        if leader == 3 {
            c.elect(3, [3, 1]);
        }
        c.advance(1_400);
        assert_eq!((c.dialed(), c.links_at(2)), (vec![], vec![link]));
        c.client.queued(c.now, link);
        c.advance(600);
        assert_eq!(c.times(leader, Kind::Attach).len(), 1, "{leader} leads");
        c.advance(10_000);
        assert!(!c.told.iter().any(|told| matches!(told, Event::SessionLost { .. })));
    }
}

#[test]
fn a_standby_that_has_no_news_does_not_keep_a_lease_in_the_queue_of_a_follower() {
    let mut c = short_lived();
    c.advance(2_100);
    assert_eq!(c.standbys(), [2, 3]);
    c.node(2).state = State::Stopped;
    c.reset(2);
    c.kill(1);
    queue_at(&mut c, 2);
    c.node(1).state = State::Up;
    c.advance(2_000);
    assert_eq!(c.times(1, Kind::Attach).len(), 1);
}

#[test]
fn a_lease_keeps_its_place_in_a_queue_when_scouts_say_that_this_node_leads() {
    let mut c = short_lived();
    c.node(2).state = State::Stopped;
    c.kill(1);
    let link = queue_at(&mut c, 2);
    c.elect(2, [2, 3]);
    c.advance(2_100);
    assert_eq!((c.dialed(), c.links_at(2)), (vec![1, 3], vec![link]));
}

#[test]
fn a_lease_in_the_queue_of_a_named_leader_sends_no_scouts() {
    let mut c = short_lived();
    c.node(2).state = State::Stopped;
    c.elect(2, [3, 1]);
    let link = queue_at(&mut c, 2);
    c.advance(2_500);
    assert_eq!((c.dialed(), c.links_at(2)), (vec![], vec![link]));
}

#[test]
fn a_proxy_repeats_calls_at_the_new_leader_without_a_dial_and_drops_its_standbys_when_long_idle() {
    for state in [State::Dead, State::Stopped] {
        let mut proxy = Upstream::new(config(1..=3), 1, START).unwrap();
        proxy.allow_side_links(ALLOWED);
        let mut c = Cluster::new(proxy);
        other_session(&mut c, 1);
        c.client.call(c.now, CallId(1), acquire_of(session_id(1)), ms(0));
        c.advance(2_000);
        c.forget();
        match state {
            State::Dead => c.kill(1),
            _ => c.node(1).state = state,
        }
        c.client.call(c.now, CallId(2), acquire_of(session_id(1)), ms(0));
        c.advance(5);
        c.elect(2, [3, 2]);
        assert!(
            matches!(c.told.last(), Some(upstream::Action::Answered { result: Ok(_), .. })),
            "{:?}",
            c.told
        );
        assert_eq!(c.dialed(), NONE);
        c.advance(130_000);
        assert_eq!(c.conns.len(), 1);
    }
}

fn watches_at(node: u32, count: usize) -> Cluster<Watches> {
    let mut watches = Watches::new(config([node]), 1).unwrap();
    watches.allow_side_links(ALLOWED);
    (0..count as u64).for_each(|id| watches.add(START, WatchId(id), Selector::Keys, WatchFrom::Now));
    Cluster::new(watches)
}

fn follow_the_leaders_end(count: usize) {
    for state in [State::Dead, State::Stopped] {
        let (mut leader, mut follower) = (watches_at(1, count), watches_at(3, count));
        for c in [&mut leader, &mut follower] {
            c.advance(4_000);
        }
        assert_eq!((leader.standbys(), follower.dialed()), (vec![2], vec![3]));
        for c in [&mut leader, &mut follower] {
            c.forget();
            match state {
                State::Dead => c.kill(1),
                _ => c.node(1).state = state,
            }
            c.elect(3, [2, 3]);
            assert_eq!(c.dialed(), NONE);
        }
        assert_eq!((leader.times(2, Kind::Watch).len(), follower.asked.len()), (count, 0));
        follower.advance(3_000);
        assert_eq!(follower.standbys().len(), 1, "it sits at the leader now");
    }
}

#[test]
fn only_a_watch_at_the_leader_has_a_standby_and_goes_on_there_when_that_is_replaced() {
    follow_the_leaders_end(1);
    follow_the_leaders_end(3);
}

#[test]
fn a_watch_goes_elsewhere_at_once_when_its_node_is_behind() {
    let mut c = watches_at(2, 1);
    c.forget();
    c.node(2).state = State::Behind;
    c.reset(2);
    assert_eq!(c.times(1, Kind::Watch), [START]);

    let mut c = watches_at(2, 1);
    c.node(2).state = State::Behind;
    c.run();
    assert_eq!(c.times(1, Kind::Watch), [START]);
}

#[test]
fn a_node_that_names_a_deposed_leader_does_not_hide_the_new_leader() {
    for (seed, (stale, new)) in (0..8).zip([(2, 3), (3, 2)].into_iter().cycle()) {
        let mut c = client(config(1..=3), SideLinks { standbys: false, ..ALLOWED }, seed);
        let handle = open(&mut c);
        (c.node(1).leader, c.node(stale).leader) = (None, Some(1));
        (c.node(new).term, c.node(new).leader) = (2, Some(new));
        c.push(1, &Push::LeaderChanged { leader: None, term: Term(1) });
        acquire(&mut c, handle);
        c.advance(15_000);
        assert!(is_granted(&c), "seed {seed}: {:?}", c.dialed());
    }
}

#[test]
fn a_replaced_leader_that_keeps_talking_does_not_hold_its_client() {
    let mut c = client(config(1..=3), SideLinks { standbys: false, ..ALLOWED }, 1);
    let handle = open(&mut c);
    c.node(1).state = State::Syncing;
    c.elect(2, [2, 3]);
    acquire(&mut c, handle);
    for _ in 0..6 {
        c.push(1, &Push::Registering);
        c.advance(50);
    }
    assert!(is_granted(&c));
}

#[test]
fn a_replaced_leader_that_keeps_talking_does_not_hold_a_client_whose_standbys_are_dead() {
    let mut c = client(config(1..=3), ALLOWED, 1);
    let handle = open(&mut c);
    c.advance(5_000);
    [2, 3].into_iter().for_each(|node| c.cut(node));
    c.node(1).state = State::Syncing;
    c.elect(2, [2, 3]);
    acquire(&mut c, handle);
    for _ in 0..30 {
        c.push(1, &Push::Registering);
        c.advance(50);
    }
    assert!(is_granted(&c));
}

#[test]
fn scouts_go_to_nodes_that_were_away_when_standbys_were_dialed() {
    for away in [State::Dead, State::Stopped] {
        let mut c = client(config(1..=3), ALLOWED, 1);
        let handle = open(&mut c);
        for node in [2, 3] {
            c.reset(node);
            c.node(node).state = away;
        }
        c.advance(12_000);
        for node in [2, 3] {
            c.cut(node);
            c.node(node).state = State::Up;
        }
        c.node(1).state = State::Syncing;
        c.elect(2, [2, 3]);
        acquire(&mut c, handle);
        c.advance(300);
        assert!(is_granted(&c), "{away:?}");
    }
}

#[test]
fn a_dead_standby_does_not_deny_that_its_node_leads() {
    for seed in 0..8 {
        let (mut c, handle) = lasting(seed);
        for node in [2, 3] {
            c.push(node, &Push::Registering);
            c.cut(node);
        }
        c.elect(2, [2, 3]);
        (c.node(1).term, c.node(1).leader) = (2, Some(2));
        c.reset(1);
        acquire(&mut c, handle);
        c.advance(300);
        assert!(is_granted(&c), "seed {seed}");
    }
}
