//! What a client does while there is no leader, when there is a new one, and when a node has no room for it.

use std::time::Duration;

use palisade_client_core::{CallRequest, CoreConfig, LinkError, Output, Query, ReadFrom, Router};
use palisade_types::{Name, NodeId, OperatorAct, Refusal, Revision, Term, Time};
use palisade_wire::{Errand, Push, RefusedReason, Request, Wait};

use crate::kit::{World, endpoint, leader_dies, refused, renewed, session_id};

const TTL: u64 = 9_000;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn read(from: ReadFrom) -> CallRequest {
    CallRequest::Read { query: Query::ListLocks { after: None, rows: 10 }, from }
}

fn leads(leader: Option<u32>) -> Push {
    Push::LeaderChanged { leader: leader.map(NodeId), term: Term(0) }
}

fn elected_anew() -> Push {
    Push::LeaderChanged { leader: Some(NodeId(1)), term: Term(1) }
}

#[test]
fn a_client_says_what_it_comes_for() {
    let mut w = World::new();
    let query = Query::ListValues { prefix: None, after: None, rows: 1 };
    w.core.call(w.now, CallRequest::Read { query, from: ReadFrom::Leader });
    w.connect(1);
    assert_eq!(w.errands.last(), Some(&Some(Errand::Visit)));

    let operate = CallRequest::Operate {
        by: Name::new("ada").unwrap(),
        reason: Name::new("moves").unwrap(),
        act: OperatorAct::ReportDead { session: session_id(9) },
    };
    let reads = [
        Query::Members,
        Query::ListSessions { after: None, rows: 1 },
        Query::ListOperatorActs { after: Revision(0), rows: 1 },
        Query::PlanBackup,
    ];
    let reads = reads.map(|query| CallRequest::Read { query, from: ReadFrom::Leader });
    for call in [operate, CallRequest::Status].into_iter().chain(reads) {
        let mut w = World::new();
        w.core.call(w.now, call);
        w.connect(1);
        assert_eq!(w.errands.last(), Some(&Some(Errand::Operate)));
    }

    // A session that is being opened is not lost yet; one that is open lasts for its TTL less the margin.
    let mut w = World::new();
    w.open(TTL);
    assert_eq!(w.errands.last(), Some(&Some(Errand::Visit)));
    w.advance(1_000);
    w.cut();
    w.connect(1);
    let left = 8_100 - 1_000 - w.now.since(Time::from_millis(1_001_000)).as_millis() as u32;
    let Some(Some(Errand::Keep { within_ms })) = w.errands.last() else { panic!("{:?}", w.errands) };
    assert!((left - 1..=left + 50).contains(within_ms), "{within_ms} of {left}");
}

#[test]
fn without_a_leader_a_client_waits_where_it_is_and_stays_when_that_node_leads() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    let node = leader_dies(&mut w);
    let dials = w.dials.len();
    w.advance(1_900);
    w.no_request();
    w.push(leads(Some(node)));
    w.advance(500);
    w.reattach(session, TTL as u32);
    assert_eq!(w.dials.len(), dials, "{:?}", w.dials);
}

/// All that a client does to come back: what ten thousand do at once.
#[test]
fn coming_back_takes_three_connections_and_four_frames() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    w.advance(1_000);
    let (dials, greetings) = (w.dials.len(), w.greetings.len());
    let node = leader_dies(&mut w);
    w.advance(1_000);
    w.push(leads(Some(5 - node)));
    w.greet(Some(5 - node));
    w.reattach(session, TTL as u32);
    w.advance(TTL / 6 - 1);
    w.no_request();
    assert_eq!((w.dials.len() - dials, w.greetings.len() - greetings), (3, 2), "{:?}", w.dials);
}

#[test]
fn clients_of_a_leader_that_died_do_not_come_to_the_others_in_one_moment() {
    let mut visits: Vec<u64> = Vec::new();
    for seed in 0..400 {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new((1..=3).map(endpoint).collect()), seed, w.now).unwrap();
        w.open(TTL);
        let died = w.now;
        leader_dies(&mut w);
        visits.push(w.dials.last().unwrap().0.since(died).as_millis() as u64);
    }
    let within = |from: u64| visits.iter().filter(|at| (from..from + 50).contains(*at)).count();
    let busiest = (0..600).map(within).max().unwrap();
    assert!(busiest < 100, "{busiest} of 400 within 50 ms");
    assert!(visits.iter().all(|at| *at < 600), "{visits:?}");
}

#[test]
fn told_of_a_leader_elsewhere_a_client_goes_there_at_once() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    let node = leader_dies(&mut w);
    w.advance(1_500);
    let (told, leader) = (w.now, 5 - node);
    w.push(leads(Some(leader)));
    assert_eq!(w.greet(Some(leader)), leader);
    assert_eq!(w.now, told);
    w.reattach(session, TTL as u32);
}

#[test]
fn a_leader_that_failed_and_is_elected_anew_is_gone_to_at_once() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    leader_dies(&mut w);
    w.advance(1_500);
    let told = w.now;
    w.push(elected_anew());
    assert_eq!(w.greet(Some(1)), 1);
    assert_eq!(w.now, told);
    w.reattach(session, TTL as u32);
}

#[test]
fn a_leader_that_is_still_named_when_its_death_would_be_known_is_dialed_again() {
    for is_silent in [false, true] {
        let mut w = World::new();
        let (_, session) = w.open(30_000);
        w.cut();
        assert_eq!(w.await_dial(), 1);
        let missed = w.now;
        match is_silent {
            true => w.advance(1_000),
            false => w.fail_dial(),
        }
        assert_ne!(w.greet(Some(1)), 1);
        assert_eq!(w.greet(Some(1)), 1);
        let waited = w.now.since(missed);
        assert!((ms(1_990)..ms(2_510)).contains(&waited), "{waited:?}");
        w.reattach(session, 30_000);
    }
}

/// That node stands for election first, and then most clients are at the leader already.
#[test]
fn clients_of_a_leader_that_died_gather_at_one_node() {
    for seed in 0..30 {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new((1..=3).map(endpoint).collect()), seed, w.now).unwrap();
        w.open(TTL);
        w.advance(1_000);
        assert_eq!(leader_dies(&mut w), 2);
    }
}

#[test]
fn a_node_that_never_tells_of_a_leader_is_left_after_an_election_s_time() {
    let mut w = World::new();
    w.open(TTL);
    w.cut();
    w.await_dial();
    w.fail_dial();
    let first = w.greet(None);
    let start = w.now;
    let second = w.await_dial();
    assert_ne!(first, second);
    let waited = w.now.since(start);
    assert!((ms(2_000)..ms(4_100)).contains(&waited), "{waited:?}");

    // Whoever comes anew does not know of an election: the node may be cut off from the others.
    let mut w = World::new();
    w.core.call(w.now, read(ReadFrom::Leader));
    w.greet(None);
    let start = w.now;
    w.await_dial();
    let waited = w.now.since(start);
    assert!((ms(500)..ms(1_100)).contains(&waited), "{waited:?}");
}

#[test]
fn calls_that_are_shorter_than_the_wait_for_a_leader_do_not_restart_it() {
    for (patience, pause) in [(10, 1), (100, 300), (450, 10), (450, 60_000)] {
        let mut w = World::new();
        let mut call = w.core.call(w.now, read(ReadFrom::Leader));
        let first = w.greet(None);
        let latest = w.now + ms(1_100);
        loop {
            w.run();
            w.advance(patience);
            if w.dialed.is_some() {
                break;
            }
            assert!(w.now < latest, "calls of {patience} ms, {pause} ms apart, stay at the node");
            w.core.drop_call(call);
            w.advance(pause);
            assert!(w.link.is_some(), "a client without work has no reason to leave");
            call = w.core.call(w.now, read(ReadFrom::Leader));
        }
        assert_ne!(w.await_dial(), first);
    }
}

#[test]
fn a_connection_that_merely_broke_is_made_again_with_the_same_leader() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    let start = w.now;
    w.cut();
    assert_eq!(w.greet(Some(1)), 1);
    assert!(w.now.since(start) < ms(40));
    // A leader that never gets to serve is no better than others.
    for _ in 0..2 {
        w.cut();
        assert_eq!(w.greet(Some(1)), 1);
    }
    w.cut();
    assert_ne!(w.await_dial(), 1);
    w.fail_dial();
    w.connect(1);
    w.reattach(session, TTL as u32);
}

#[test]
fn a_leader_that_is_deposed_is_the_place_to_wait_and_its_late_answers_do_not_count() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    w.queued(handle, session, Wait::Forever);
    let dials = w.dials.len();
    w.advance(TTL / 3);
    let deadline = w.core.deadline(handle);
    let (renewal, _) = w.request();
    w.push(leads(None));
    w.reply(renewal, renewed());
    w.no_event();
    assert_eq!(w.core.deadline(handle), deadline);
    w.advance(900);
    w.no_request();
    w.push(leads(Some(1)));
    w.reattach(session, TTL as u32);
    w.acquire_request();
    assert_eq!(w.dials.len(), dials);
}

#[test]
fn a_refusal_for_lack_of_a_leader_is_news_like_any_other() {
    let mut w = World::new();
    let (handle, session) = w.open(TTL);
    w.acquire(handle, Wait::Forever);
    let (id, _) = w.acquire_request();
    w.reply(id, refused(Refusal::Interrupted { leader: None }));
    w.push(leads(None));
    w.advance(500);
    assert!(w.link.is_some());
    w.push(leads(Some(1)));
    w.reattach(session, TTL as u32);
    w.acquire_request();
}

#[test]
fn what_any_node_can_answer_is_answered_where_a_client_waits() {
    let mut w = World::new();
    w.open(TTL);
    leader_dies(&mut w);
    w.core.call(w.now, CallRequest::ReadStale { query: Query::ListLocks { after: None, rows: 10 } });
    assert!(matches!(w.request().1, Request::Read { .. }));
    let told = w.now;
    // It does not hold up the session.
    w.push(elected_anew());
    assert_eq!(w.greet(Some(1)), 1);
    assert_eq!(w.now, told);
}

#[test]
fn who_is_turned_away_by_the_leader_comes_again_when_it_was_told_to() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    let node = leader_dies(&mut w);
    let leader = 5 - node;
    w.push(leads(Some(leader)));
    for _ in 0..3 {
        assert_eq!(w.turn_away(400), leader);
        let LinkError::Refused { reason: RefusedReason::Full, .. } = down(&w) else { panic!("{:?}", w.log) };
        let start = w.now;
        assert_eq!(w.await_dial(), leader);
        let waited = w.now.since(start);
        assert!((ms(400)..ms(510)).contains(&waited), "{waited:?}");
    }
    assert_eq!(w.greet(Some(leader)), leader);
    w.reattach(session, TTL as u32);
}

#[test]
fn a_leader_that_is_full_and_no_longer_leads_is_not_waited_for() {
    let mut w = World::new();
    let (_, session) = w.open(TTL);
    let node = leader_dies(&mut w);
    w.push(leads(Some(5 - node)));
    while w.await_dial() == 5 - node {
        w.turn_away(250);
    }
    w.connect(node);
    w.reattach(session, TTL as u32);
    assert!(w.dials.len() < 12, "{:?}", w.dials);
}

fn down(w: &World) -> &LinkError {
    let Some(Output::Down { error, .. }) = w.log.last() else { panic!("{:?}", w.log) };
    error
}

#[test]
fn who_is_turned_away_where_any_node_will_do_tries_the_others_first() {
    let mut w = World::new();
    w.core.call(w.now, read(ReadFrom::Any));
    let start = w.now;
    let mut nodes: Vec<u32> = (0..3).map(|_| w.turn_away(1_000)).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, [1, 2, 3]);
    assert!(w.now.since(start) < ms(100));
    // All are full: nobody is asked before one of them wants to be.
    w.await_dial();
    assert!(w.now.since(start) >= ms(1_000), "{:?}", w.dials);
}

#[test]
fn a_read_that_any_node_answers_does_not_wait_for_room_at_the_leader() {
    let mut w = World::new();
    w.open(TTL);
    w.cut();
    w.core.call(w.now, read(ReadFrom::Any));
    assert_eq!(w.turn_away(800), 1);
    let start = w.now;
    assert_ne!(w.greet(Some(1)), 1);
    let (id, _) = w.request();
    w.reply(id, refused(Refusal::BadRequest { reason: "rows".into() }));
    // It is still there, should another become the leader, and goes back when it was told to.
    assert!(w.link.is_some());
    assert_eq!(w.await_dial(), 1);
    let waited = w.now.since(start);
    assert!((ms(800)..ms(1_010)).contains(&waited), "{waited:?}");
}

#[test]
fn a_read_that_a_follower_does_not_answer_keeps_no_session_from_its_leader() {
    let mut w = World::new();
    w.open(TTL);
    w.cut();
    w.core.call(w.now, read(ReadFrom::Any));
    assert_eq!(w.turn_away(200), 1);
    let start = w.now;
    assert_ne!(w.greet(Some(1)), 1);
    w.request();
    assert_eq!(w.await_dial(), 1);
    assert!(w.now.since(start) < ms(300), "{:?}", w.dials);
}

/// A leader with room for nobody, until just before the session must be given up.
#[test]
fn a_session_is_kept_by_a_leader_that_has_room_at_the_last_moment() {
    for seed in 0..50 {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new((1..=3).map(endpoint).collect()), seed, w.now).unwrap();
        let (handle, session) = w.open(TTL);
        let deadline = w.core.deadline(handle).unwrap();
        w.cut();
        while deadline.since(w.now) > ms(100) {
            match w.await_dial() {
                1 => drop(w.turn_away(1_000)),
                _ => drop(w.greet(Some(1))),
            }
            w.advance(1);
        }
        w.connect(1);
        assert!(w.now < deadline, "{seed}");
        w.reattach(session, TTL as u32);
    }
}

#[test]
fn the_leader_just_named_is_given_the_time_for_a_second_packet() {
    let mut w = World::new();
    w.core.call(w.now, read(ReadFrom::Leader));
    let first = w.await_dial();
    let leader = first % 3 + 1;
    w.greet(Some(leader));
    assert_eq!(w.await_dial(), leader);
    w.advance(1_900);
    w.accept();
    w.advance(1_900);
    w.welcome(leader, Some(leader));
    assert!(matches!(w.request().1, Request::Read { .. }));
}

#[test]
fn who_runs_into_timeouts_waits_longer_and_comes_more_rarely() {
    let mut w = World::new();
    w.core.call(w.now, read(ReadFrom::Leader));
    for _ in 0..12 {
        w.await_dial();
        while w.dialed.is_some() {
            w.advance(10);
        }
    }
    let spans: Vec<Duration> = w.dials.windows(2).map(|two| two[1].0.since(two[0].0)).collect();
    assert!(spans[..2].iter().all(|span| *span < ms(1_100)), "{spans:?}");
    assert!(spans[8..].iter().all(|span| *span > ms(4_100)), "{spans:?}");
}
