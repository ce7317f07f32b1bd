//! Silence counts over changes of leader: the log says who was heard under whom.

use palisade_types::{Cause, ClusterVersion, Mutant, Mutants};

use super::*;

const TTL_MS: u32 = 3_000;
/// TTL, 1 % and the slack.
const BOUND: Duration = Duration::from_millis(4_030);

/// A cluster in which all support the newest version, and have come to it.
pub(crate) fn risen(change: impl Fn(&mut ShardConfig)) -> Cluster {
    let mut c = Cluster::new(change);
    (0..3).for_each(|node| c.say(node, Some(ClusterVersion::NEWEST)));
    assert_eq!(c.versions(), [ClusterVersion::NEWEST; 3]);
    c
}

/// The leadership goes to the next node, in a moment.
pub(crate) fn change_leader(c: &mut Cluster) -> usize {
    let old = c.leader().expect("a leader");
    c.turn(old, Some(Input::HandOver));
    c.pass_until(|c| c.leader().is_some_and(|leader| leader != old));
    c.leader().expect("a leader")
}

fn renew(c: &mut Cluster, leader: usize, session: SessionId) -> Reply {
    c.ask(leader, Request::Attach { token: SessionToken(1), session });
    c.ask(leader, Request::Renew { sessions: vec![session] })
}

fn open_as(c: &mut Cluster, token: u128, ttl_ms: u32) -> SessionId {
    let token = SessionToken(token);
    let request = Request::OpenSession { token, ttl_ms, owner: None, incarnation: None };
    let leader = c.leader().expect("a leader");
    match c.ask(leader, request) {
        Reply::Opened { session, .. } => session,
        other => panic!("{other:?}"),
    }
}

fn lives(c: &Cluster, session: SessionId) -> bool {
    c.nodes[c.leader().expect("a leader")].shard.machine().session(session).is_some()
}

#[test]
fn only_the_first_renewal_under_a_leadership_touches_the_log() {
    let mut c = risen(|_| ());
    let session = c.open();
    for _ in 0..3 {
        let leader = change_leader(&mut c);
        c.pass(Duration::from_millis(100));
        let applied = |c: &Cluster| c.nodes[leader].shard.applied();
        let before = applied(&c);
        assert_eq!(renew(&mut c, leader, session), Reply::Renewed { refused: vec![] });
        assert_eq!(applied(&c), before.next(), "it was heard");
        for _ in 0..3 {
            assert_eq!(renew(&mut c, leader, session), Reply::Renewed { refused: vec![] });
        }
        assert_eq!(applied(&c), before.next(), "all others cost no entry");
    }
}

#[test]
fn first_renewals_that_come_one_by_one_share_entries_and_ride_with_commands() {
    let mut c = risen(|_| ());
    let sessions: Vec<SessionId> = (0..42).map(|token| open_as(&mut c, token, TTL_MS)).collect();
    let leader = change_leader(&mut c);
    for (token, &session) in (0..).zip(&sessions) {
        c.ask(leader, Request::Attach { token: SessionToken(token), session });
    }
    let before = c.nodes[leader].shard.applied();
    let renew = |c: &mut Cluster, session| {
        let id = c.send(leader, Request::Renew { sessions: vec![session] });
        c.now = c.now + Duration::from_millis(1);
        c.settle();
        id
    };
    let mut ids: Vec<RequestId> = sessions[..41].iter().map(|session| renew(&mut c, *session)).collect();
    assert_eq!(c.nodes[leader].shard.applied().0 - before.0, 5, "one at once, and one every 10 ms");
    ids.push(renew(&mut c, sessions[41]));
    assert_eq!(c.take(leader, ids[41]), None);
    assert!(c.nodes[leader].shard.next_deadline() <= c.now + Duration::from_millis(10));
    c.send(leader, acquire(sessions[0], 1));
    c.settle();
    for id in ids {
        assert_eq!(c.take(leader, id), Some(Reply::Renewed { refused: vec![] }));
    }
}

#[test]
fn a_renewal_waits_only_for_the_first_entry_that_names_its_sessions() {
    let mut c = risen(|_| ());
    let [first, other] = [0, 1].map(|token| open_as(&mut c, token, TTL_MS));
    let leader = change_leader(&mut c);
    for (token, session) in [(0, first), (1, other)] {
        c.ask(leader, Request::Attach { token: SessionToken(token), session });
    }
    let before = c.nodes[leader].shard.applied();
    let ids = [vec![first], vec![first], vec![first, other]]
        .map(|sessions| c.send(leader, Request::Renew { sessions }));
    c.settle();
    assert_eq!(c.nodes[leader].shard.applied(), before.next());
    assert_eq!(ids.map(|id| c.take(leader, id).is_some()), [true, true, false]);
}

#[test]
fn a_commit_confirms_only_the_renewals_that_arrived_before_its_entry() {
    for (renewals, rounds_needed) in [(1, 0), (2, 1)] {
        let mut c = risen(|_| ());
        let session = c.open();
        let leader = change_leader(&mut c);
        c.ask(leader, Request::Attach { token: SessionToken(1), session });
        let before = rounds(&c, leader);
        let ids: Vec<RequestId> =
            (0..renewals).map(|_| c.send(leader, Request::Renew { sessions: vec![session] })).collect();
        c.settle();
        for id in ids {
            assert_eq!(c.take(leader, id), Some(Reply::Renewed { refused: vec![] }));
        }
        assert_eq!(rounds(&c, leader) - before, rounds_needed);
    }
}

#[test]
fn a_first_renewal_is_not_acknowledged_before_a_quorum_has_that_it_was_heard() {
    let mut c = risen(|_| ());
    let session = c.open();
    let leader = change_leader(&mut c);
    c.ask(leader, Request::Attach { token: SessionToken(1), session });
    let id = c.send(leader, Request::Renew { sessions: vec![session] });
    assert_eq!(c.take(leader, id), None);
    c.settle();
    c.pass(Duration::from_millis(20));
    assert_eq!(c.take(leader, id), Some(Reply::Renewed { refused: vec![] }));
    // Whoever waits for that when the leader is deposed is sent to the next one.
    let leader = change_leader(&mut c);
    c.ask(leader, Request::Attach { token: SessionToken(1), session });
    c.isolate(leader);
    let id = c.send(leader, Request::Renew { sessions: vec![session] });
    c.pass(Duration::from_secs(3));
    assert!(matches!(c.take(leader, id), Some(Reply::Refused(Refusal::NotLeader { .. }))));
}

#[test]
fn a_dead_session_is_gone_within_two_bounds_however_often_leaders_change_and_a_live_one_stays() {
    let mut c = risen(|_| ());
    let dead = open_as(&mut c, 2, TTL_MS);
    let live = open_as(&mut c, 1, TTL_MS);
    let died = c.now;
    while lives(&c, dead) {
        let leader = change_leader(&mut c);
        assert_eq!(renew(&mut c, leader, live), Reply::Renewed { refused: vec![] });
        c.pass(Duration::from_millis(600));
        assert!(c.now.since(died) < 2 * BOUND, "it lives on from leader to leader");
    }
    assert!(c.now.since(died) > Duration::from_millis(TTL_MS.into()), "and not before its time");
    for _ in 0..10 {
        let leader = change_leader(&mut c);
        assert_eq!(renew(&mut c, leader, live), Reply::Renewed { refused: vec![] });
        c.pass(Duration::from_millis(900));
    }
}

/// Whether a session lives for a TTL under a new leader that was heard to the end under the last one.
fn lives_on_after_a_long_leadership(mutants: Mutants) -> bool {
    let mut c = risen(|config| config.mutants = mutants);
    let session = open_as(&mut c, 1, TTL_MS);
    let leader = change_leader(&mut c);
    for _ in 0..10 {
        assert_eq!(renew(&mut c, leader, session), Reply::Renewed { refused: vec![] });
        c.pass(Duration::from_secs(1));
    }
    assert_eq!(renew(&mut c, leader, session), Reply::Renewed { refused: vec![] });
    change_leader(&mut c);
    c.pass(Duration::from_millis(TTL_MS.into()));
    let has_lived = lives(&c, session);
    c.pass(Duration::from_millis(1_200));
    assert!(!lives(&c, session));
    has_lived
}

/// Messages of a leader with blocks are lost, all others arrive: rounds are confirmed, and nothing is committed.
fn settle_without_blocks(c: &mut Cluster, leader: usize) {
    for _ in 0..1_000 {
        let Some((from, to, message)) = c.wire.pop_front() else { return };
        let has_blocks = matches!(&message, Message::Append(append) if !append.blocks.is_empty());
        if from != leader || !has_blocks {
            c.turn(to, Some(Input::Peer { from: NodeId(from as u32 + 1), message }));
        }
    }
}

/// Whether a session lives until a TTL after a renewal was acknowledged whose leader is lost, if it was.
fn lives_on_after_a_lost_entry(mutants: Mutants) -> bool {
    let mut c = risen(|config| config.mutants = mutants);
    let session = open_as(&mut c, 1, TTL_MS);
    let leader = change_leader(&mut c);
    c.ask(leader, Request::Attach { token: SessionToken(1), session });
    c.pass(Duration::from_millis(1_500));
    let id = c.send(leader, Request::Renew { sessions: vec![session] });
    settle_without_blocks(&mut c, leader);
    let is_acknowledged = c.take(leader, id) == Some(Reply::Renewed { refused: vec![] });
    let believes = c.now + Duration::from_millis(TTL_MS.into());
    c.isolate(leader);
    c.pass_until(|c| (0..3).any(|at| at != leader && c.nodes[at].shard.is_serving()));
    c.pass(believes.since(c.now));
    let other = (0..3).find(|at| *at != leader && c.nodes[*at].shard.is_serving()).expect("a leader");
    !is_acknowledged || c.nodes[other].shard.machine().session(session).is_some()
}

/// Whether nobody is told that a session is renewed whose end is in the log.
fn dies_unrenewed(mutants: Mutants) -> bool {
    let mut c = risen(|config| config.mutants = mutants);
    let session = open_as(&mut c, 1, TTL_MS);
    let leader = c.leader().expect("a leader");
    let expiries = |c: &Cluster| c.nodes[leader].shard.counters().expiries;
    for _ in 0..500 {
        c.now = c.now + Duration::from_millis(10);
        (0..3).for_each(|at| c.turn(at, None));
        settle_without_blocks(&mut c, leader);
        if expiries(&c) > 0 {
            break;
        }
    }
    assert_eq!(expiries(&c), 1);
    let id = c.send(leader, Request::Renew { sessions: vec![session] });
    settle_without_blocks(&mut c, leader);
    let is_renewed = c.take(leader, id) == Some(Reply::Renewed { refused: vec![] });
    c.pass(Duration::from_millis(200));
    assert!(!lives(&c, session));
    !is_renewed
}

/// Whether a session has its TTL although a node leads that knows of earlier leaderships what was written of them.
fn lives_on_under_who_was_told(mutants: Mutants) -> bool {
    // Only a new leader writes the ages, so an age that counts twice is long enough to show.
    let mut c = risen(|config| (config.mutants, config.ages_every) = (mutants, Duration::from_secs(60)));
    let session = open_as(&mut c, 1, TTL_MS);
    let first = change_leader(&mut c);
    let began = c.now;
    let (second, third) = ((first + 1) % 3, (first + 2) % 3);
    // It hears of that leadership later than the others.
    c.isolate(third);
    c.pass(Duration::from_millis(150));
    room::restart(&mut c, third, |config| config.mutants = mutants);
    c.cut.clear();
    for (after, to) in [(850, second), (500, third)] {
        c.pass(Duration::from_millis(after));
        c.exchange_health();
        let leader = c.leader().expect("a leader");
        let term = term(&c, leader);
        c.ask(leader, transfer(term, Some(to as u32 + 1)));
        c.pass_until(|c| c.leader() == Some(to));
    }
    c.pass((began + Duration::from_millis(TTL_MS.into())).since(c.now));
    lives(&c, session)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_session_ends_early_and_would_without_any_of_the_rules() {
    for (lives_on, without) in [
        (lives_on_after_a_long_leadership as fn(Mutants) -> bool, Mutant::SilenceFromLastHeardTerm),
        (lives_on_after_a_lost_entry, Mutant::RenewBeforeHeard),
        (dies_unrenewed, Mutant::RenewEndingSession),
        (lives_on_under_who_was_told, Mutant::LeadershipAgeCountedTwice),
    ] {
        assert!(lives_on(Mutants::NONE), "{without:?} is off");
        assert!(!lives_on(Mutants::only(without)), "{without:?}");
    }
}

#[test]
fn who_is_started_anew_goes_on_from_what_leaders_have_written() {
    let mut c = risen(|_| ());
    let session = open_as(&mut c, 1, TTL_MS);
    change_leader(&mut c);
    c.pass(Duration::from_millis(2_000));
    // This one writes how long ago the last leadership began.
    change_leader(&mut c);
    c.pass(Duration::from_millis(200));
    (0..3).for_each(|at| room::restart(&mut c, at, |_| ()));
    c.wire.clear();
    let started = c.now;
    c.pass_until(|c| c.leader().is_some());
    let elected = c.now.since(started);
    c.pass_until(|c| !lives(c, session));
    // Of its TTL, 1 % and half the slack two seconds had passed.
    let took = c.now.since(started) - elected;
    assert!(took < Duration::from_millis(1_530 + 150), "{took:?}");
    let cause = c.nodes[c.leader().expect("a leader")].shard.machine().ended(session);
    assert!(
        matches!(cause, Some(Cause::Expired { silent_ms }) if silent_ms >= u64::from(TTL_MS)),
        "{cause:?}"
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_dead_session_outlives_restarts_of_all_nodes_only_if_the_ages_are_not_logged_again() {
    for (ages_every, lives_on) in [(Duration::from_millis(250), false), (Duration::from_secs(60), true)] {
        let mut c = risen(|_| ());
        let session = open_as(&mut c, 1, 30_000);
        let opened = c.now;
        for _ in 0..4 {
            (0..3).for_each(|at| room::restart(&mut c, at, |config| config.ages_every = ages_every));
            c.wire.clear();
            c.pass_until(|c| c.leader().is_some());
            assert!(lives(&c, session) || c.now.since(opened) > Duration::from_secs(30), "before its time");
            c.pass(Duration::from_secs(8));
        }
        assert_eq!(lives(&c, session), lives_on);
    }
}

#[test]
fn where_the_disks_have_no_room_for_lists_one_entry_says_that_everybody_was_heard() {
    let mut c = risen(|config| config.wal.segment_bytes = 1 << 20);
    let (session, other) = (c.open(), open_as(&mut c, 2, 0));
    c.nodes.iter_mut().for_each(|node| node.disk.set_quota(Some(0)));
    for ticket in (1..200).map(Ticket) {
        c.pass_until(|c| c.leader().is_some());
        if c.nodes.iter().all(|node| node.shard.is_disk_full()) {
            break;
        }
        let leader = c.leader().expect("a leader");
        c.ask(leader, Request::Attach { token: SessionToken(1), session });
        c.ask(leader, Request::Release { session, ticket });
    }
    let old = c.leader().expect("a leader");
    c.isolate(old);
    c.pass_until(|c| c.leader().is_some_and(|leader| leader != old));
    let leader = c.leader().expect("a leader");
    assert_eq!(renew(&mut c, leader, session), Reply::Renewed { refused: vec![] });
    assert!(c.nodes[leader].shard.machine().is_heard(other));
}

#[test]
fn a_log_at_its_limit_does_not_make_a_new_leader_extend_silent_sessions() {
    let mut c = risen(room::low_limit);
    let session = c.open();
    let others: Vec<SessionId> = (2..40).map(|token| open_as(&mut c, token, 0)).collect();
    c.put_off = Some(Vec::new());
    room::fill(&mut c, session);
    let leader = change_leader(&mut c);
    assert_eq!(renew(&mut c, leader, session), Reply::Renewed { refused: vec![] });
    assert!(others.iter().all(|other| !c.nodes[leader].shard.machine().is_heard(*other)));
}
