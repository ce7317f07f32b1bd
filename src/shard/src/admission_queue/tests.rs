use alloc::vec;
use alloc::vec::Vec;

use super::*;

const OWN: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

fn at(ms: u64) -> Time {
    Time::from_millis(ms)
}

fn keep(within_ms: u32) -> Option<Errand> {
    Some(Errand::Keep { within_ms })
}

/// Who is let in, in order, until nobody waits or somebody is turned away.
fn entering(r: &mut AdmissionQueue, now: Time) -> Vec<u64> {
    core::iter::from_fn(|| match r.admit(now) {
        Some(Admission::Enter { conn, .. }) => Some(conn.0),
        _ => None,
    })
    .collect()
}

/// With clients 1, 2, 3 … of these errands inside.
fn with(clients_max: usize, errands: &[Option<Errand>]) -> AdmissionQueue {
    let mut r = AdmissionQueue::new(OWN, clients_max);
    for (i, errand) in errands.iter().enumerate() {
        r.arrive(at(0), ConnId(i as u64 + 1), *errand);
        assert_eq!(entering(&mut r, at(0)), [i as u64 + 1]);
    }
    r
}

#[test]
fn operators_come_first_then_whose_lease_ends_first_and_clients_without_sessions_last() {
    let mut r = AdmissionQueue::new(OWN, 10);
    r.arrive(at(0), ConnId(1), Some(Errand::Visit));
    r.arrive(at(0), ConnId(2), None);
    r.arrive(at(0), ConnId(3), keep(9_000));
    r.arrive(at(0), ConnId(4), keep(700));
    r.arrive(at(100), ConnId(5), keep(650));
    r.arrive(at(100), ConnId(6), Some(Errand::Operate));
    assert_eq!(entering(&mut r, at(100)), [6, 4, 5, 3, 2, 1]);
    assert!(!r.has_line());
}

#[test]
fn clients_with_sessions_that_are_let_in_last_are_found() {
    let mut r = AdmissionQueue::new(OWN, 10).with_mutants(Mutants::only(Mutant::AdmitSessionsLast));
    r.arrive(at(0), ConnId(1), keep(700));
    r.arrive(at(0), ConnId(2), Some(Errand::Visit));
    assert_eq!(entering(&mut r, at(0)), [2, 1]);
}

#[test]
fn who_waits_too_long_is_told_to_come_again_and_who_has_hung_up_is_forgotten() {
    let mut r = AdmissionQueue::new(OWN, 10);
    r.arrive(at(0), ConnId(1), keep(5_000));
    r.arrive(at(0), ConnId(2), keep(100));
    r.arrive(at(400), ConnId(3), keep(100));
    r.closed(ConnId(2));
    let Some(Admission::TurnAway { conn: ConnId(1), retry_after_ms }) = r.admit(at(500)) else {
        panic!("it has waited long enough")
    };
    assert!((1..=1_000).contains(&retry_after_ms));
    assert_eq!(entering(&mut r, at(500)), [3]);
    assert_eq!(r.clients(), 1);
}

#[test]
fn a_slow_node_lets_a_crowd_in_although_all_have_waited_too_long_and_come_again() {
    let mut r = AdmissionQueue::new(OWN, 100);
    let mut next = 0;
    let mut come = |r: &mut AdmissionQueue, now| {
        next += 1;
        r.arrive(now, ConnId(next), keep(5_000));
    };
    (0..20).for_each(|_| come(&mut r, at(0)));
    for tenth in 6..50 {
        match r.admit(at(tenth * 100)) {
            Some(Admission::TurnAway { retry_after_ms, .. }) => {
                assert!(retry_after_ms >= 500, "a long line, a long pause: {retry_after_ms}");
                come(&mut r, at(tenth * 100));
            }
            Some(Admission::Enter { .. }) => {}
            None | Some(Admission::Dismiss { .. }) => break,
        }
    }
    assert_eq!(r.clients(), 20);
}

#[test]
fn a_full_node_takes_who_has_a_session_in_the_place_of_one_without() {
    let mut r = with(3, &[Some(Errand::Visit), Some(Errand::Visit), Some(Errand::Visit)]);
    r.keeps(ConnId(3));
    r.arrive(at(0), ConnId(10), keep(1_000));
    r.arrive(at(0), ConnId(11), keep(2_000));
    r.arrive(at(0), ConnId(12), keep(3_000));
    let enter =
        |conn, instead| Some(Admission::Enter { conn: ConnId(conn), instead_of: Some(ConnId(instead)) });
    assert_eq!(r.admit(at(0)), enter(10, 2));
    assert_eq!(r.admit(at(0)), enter(11, 1));
    assert!(matches!(r.admit(at(0)), Some(Admission::TurnAway { conn: ConnId(12), .. })));
    assert_eq!(r.clients(), 3);
}

#[test]
fn whose_sessions_are_over_makes_room_like_one_that_had_none() {
    let mut r = with(2, &[keep(1_000), Some(Errand::Visit)]);
    (1..=2).for_each(|conn| r.keeps(ConnId(conn)));
    r.arrive(at(0), ConnId(10), keep(1_000));
    assert!(matches!(r.admit(at(0)), Some(Admission::TurnAway { .. })));
    r.keeps_nothing(ConnId(1));
    r.arrive(at(0), ConnId(10), keep(1_000));
    let instead_of = Some(ConnId(1));
    assert_eq!(r.admit(at(0)), Some(Admission::Enter { conn: ConnId(10), instead_of }));
}

#[test]
fn who_does_not_say_what_it_comes_for_makes_room_when_it_has_shown_no_session() {
    let mut r = with(2, &[None, None]);
    r.keeps(ConnId(1));
    let mut comes = |ms, conn, errand| {
        r.arrive(at(ms), ConnId(conn), errand);
        match r.admit(at(ms)) {
            Some(Admission::Enter { instead_of, .. }) => instead_of,
            _ => None,
        }
    };
    assert_eq!(comes(1_900, 10, keep(1_000)), None, "it may be about to");
    assert_eq!(comes(5_000, 11, None), None, "they are alike");
    assert_eq!(comes(5_000, 12, Some(Errand::Visit)), None);
    assert_eq!(comes(5_000, 13, keep(1_000)), Some(ConnId(2)));
    let mut r = with(1, &[Some(Errand::Visit)]);
    r.arrive(at(0), ConnId(10), None);
    assert_eq!(entering(&mut r, at(0)), [10], "it may have a session, and the other has none");
}

/// Whom a newcomer replaces, if it is admitted. The clients 1 to 9 with an odd number have no permissions.
fn replaced_by(r: &mut AdmissionQueue, ms: u64, conn: u64, errand: Option<Errand>) -> Option<u64> {
    r.arrive(at(ms), ConnId(conn), errand);
    r.check_permissions(|conn| conn.0 > 9 || conn.0 % 2 == 0);
    match r.admit(at(ms)) {
        Some(Admission::Enter { instead_of, .. }) => instead_of.map(|conn| conn.0),
        _ => None,
    }
}

#[test]
fn a_client_that_names_a_lease_and_shows_no_session_makes_room_when_that_lease_is_over() {
    let mut r = with(3, &[keep(60_000), keep(4_000), keep(4_000)]);
    r.keeps(ConnId(2));
    assert_eq!(replaced_by(&mut r, 3_900, 10, keep(60_000)), None);
    assert_eq!(replaced_by(&mut r, 4_000, 11, Some(Errand::Visit)), None);
    assert_eq!(replaced_by(&mut r, 4_000, 12, keep(60_000)), Some(3));
    assert_eq!(replaced_by(&mut r, 4_000, 13, keep(60_000)), None);
}

#[test]
fn a_client_without_permissions_makes_room_first_unless_it_has_a_session() {
    let visit = Some(Errand::Visit);
    let mut r = with(6, &[visit; 6]);
    r.keeps(ConnId(5));
    assert_eq!(replaced_by(&mut r, 0, 7, visit), None, "it has no permissions either");
    assert_eq!(replaced_by(&mut r, 0, 10, keep(1_000)), Some(3));
    assert_eq!(replaced_by(&mut r, 0, 11, visit), Some(1));
    assert_eq!(replaced_by(&mut r, 0, 12, visit), None);
    r.keeps_nothing(ConnId(5));
    assert_eq!(replaced_by(&mut r, 0, 13, visit), Some(5));
}

#[test]
fn permissions_are_checked_again_under_a_new_policy() {
    let visit = Some(Errand::Visit);
    let mut r = with(1, &[visit]);
    r.arrive(at(0), ConnId(10), visit);
    r.check_permissions(|_| true);
    assert!(matches!(r.admit(at(0)), Some(Admission::TurnAway { .. })));
    r.policy_changed();
    assert_eq!(replaced_by(&mut r, 0, 11, visit), Some(1));
}

#[test]
fn a_full_node_turns_clients_without_sessions_away_but_no_operator() {
    let mut r = with(1, &[keep(1_000)]);
    for conn in 2..4 {
        r.arrive(at(0), ConnId(conn), Some(Errand::Visit));
        assert!(matches!(r.admit(at(0)), Some(Admission::TurnAway { .. })));
        r.arrive(at(0), ConnId(conn), Some(Errand::Operate));
        assert_eq!(entering(&mut r, at(0)), [conn]);
    }
}

#[test]
fn each_client_is_told_once_of_each_leader_it_does_not_know() {
    let mut r = with(10, &[keep(1_000), None]);
    r.note_leader(Term(1), Some(OTHER));
    assert_eq!(told(&mut r), (Some(OTHER), vec![ConnId(1), ConnId(2)]));
    assert!(!r.is_telling());
    r.note_leader(Term(1), Some(OTHER));
    r.note_leader(Term(2), None);
    assert!(!r.is_telling(), "nobody leads: they wait");
    r.note_leader(Term(2), Some(OWN));
    r.arrive(at(0), ConnId(3), None);
    assert_eq!(entering(&mut r, at(0)), [3]);
    assert_eq!(r.tell().1, [ConnId(1), ConnId(2)], "the third was greeted with it");
}

#[test]
fn who_was_greeted_while_the_leader_was_not_heard_is_told_when_it_is_back() {
    let mut r = with(10, &[None]);
    r.note_leader(Term(1), Some(OTHER));
    r.tell();
    r.note_leader(Term(1), None);
    r.arrive(at(0), ConnId(2), None);
    assert_eq!(entering(&mut r, at(0)), [2]);
    r.note_leader(Term(1), Some(OTHER));
    assert_eq!(told(&mut r), (Some(OTHER), vec![ConnId(2)]));
    assert!(!r.is_telling());
}

#[test]
fn a_client_that_was_answered_with_no_leader_is_told_when_the_leader_is_back() {
    let (gone, back) = (None, Some(OTHER));
    // What the queue has noted before the answer is sent, and after it.
    for (before, after) in [
        (vec![gone], vec![back]),
        (vec![], vec![gone, back]),
        (vec![], vec![back]),
        (vec![gone, back], vec![back]),
    ] {
        let mut r = with_standbys(2, 2);
        r.note_leader(Term(1), back);
        r.tell();
        before.into_iter().for_each(|leader| r.note_leader(Term(1), leader));
        r.answered_no_leader(ConnId(2));
        after.into_iter().for_each(|leader| r.note_leader(Term(1), leader));
        assert_eq!(told(&mut r), (back, vec![ConnId(2)]));
        r.note_leader(Term(1), back);
        assert!(!r.is_telling());
    }
}

#[test]
fn whoever_leads_anew_says_so_since_all_attachments_are_void() {
    let mut r = with(10, &[keep(1_000)]);
    r.note_leader(Term(1), Some(OWN));
    r.tell();
    r.note_leader(Term(2), None);
    r.note_leader(Term(3), Some(OWN));
    assert_eq!(told(&mut r), (Some(OWN), vec![ConnId(1)]));
}

#[test]
fn a_crowd_is_told_in_steps() {
    let errands = vec![None; 3 * LOOKS];
    let mut r = with(errands.len(), &errands);
    r.note_leader(Term(1), Some(OTHER));
    let mut told = Vec::new();
    while r.is_telling() {
        let (_, step) = r.tell();
        assert!(step.len() <= LOOKS);
        told.extend(step);
    }
    assert!(told.iter().map(|conn| conn.0).eq(1..=errands.len() as u64));
}

/// Who is named as the leader in the next step of telling, and to whom.
fn told(queue: &mut AdmissionQueue) -> (Option<NodeId>, Vec<ConnId>) {
    let (Push::LeaderChanged { leader, .. }, to) = queue.tell() else { panic!("no news of a leader") };
    (leader, to)
}

/// With standbys 1, 2, 3 … inside.
fn with_standbys(clients_max: usize, count: u64) -> AdmissionQueue {
    let mut r = AdmissionQueue::new(OWN, clients_max);
    (1..=count).for_each(|conn| r.arrive(at(0), ConnId(conn), Some(Errand::StandBy)));
    assert_eq!(entering(&mut r, at(0)).len() as u64, count);
    r
}

#[test]
fn a_standby_is_let_in_last_and_only_into_a_free_place() {
    let mut r = AdmissionQueue::new(OWN, 2);
    for (conn, errand) in [(1, Errand::StandBy), (2, Errand::StandBy), (3, Errand::Visit)] {
        r.arrive(at(0), ConnId(conn), Some(errand));
    }
    let enters = |conn| Some(Admission::Enter { conn: ConnId(conn), instead_of: None });
    assert_eq!([r.admit(at(0)), r.admit(at(0))], [enters(3), enters(1)]);
    assert_eq!(r.admit(at(0)), Some(Admission::TurnAway { conn: ConnId(2), retry_after_ms: 30_000 }));
    assert_eq!((r.clients(), r.standbys()), (1, 1));
}

#[test]
fn a_standby_makes_room_for_any_client_before_a_visitor_does_and_none_comes_for_a_while() {
    for errand in [None, Some(Errand::Visit), keep(1_000), Some(Errand::Operate)] {
        let mut r = with_standbys(2, 1);
        r.arrive(at(0), ConnId(2), Some(Errand::Visit));
        assert_eq!(entering(&mut r, at(0)), [2]);
        r.arrive(at(0), ConnId(3), errand);
        assert_eq!(r.admit(at(0)), Some(Admission::Dismiss { conn: ConnId(1), retry_after_ms: 30_000 }));
        assert_eq!(r.admit(at(0)), Some(Admission::Enter { conn: ConnId(3), instead_of: None }));
        r.closed(ConnId(3));
        for (ms, entered) in [(29_999, vec![]), (30_000, vec![30_000])] {
            r.arrive(at(ms), ConnId(ms), Some(Errand::StandBy));
            assert_eq!(entering(&mut r, at(ms)), entered);
        }
    }
}

#[test]
fn a_standby_that_is_used_keeps_its_place_and_a_link_that_stands_by_gives_it_up() {
    let mut r = with_standbys(1, 1);
    r.uses(at(0), ConnId(1));
    r.arrive(at(0), ConnId(2), keep(1_000));
    assert!(matches!(r.admit(at(0)), Some(Admission::TurnAway { .. })));
    r.keeps(ConnId(1));
    r.stands_by(ConnId(1));
    r.keeps(ConnId(1));
    r.keeps_nothing(ConnId(1));
    assert!(matches!(r.dismiss(at(0)), Some(Admission::Dismiss { conn: ConnId(1), .. })));
    assert_eq!((r.dismiss(at(0)), r.places_left()), (None, 1));
}

#[test]
fn standbys_hear_of_each_leader_with_its_term_and_nothing_of_a_suspicion() {
    let mut r = with_standbys(2, 2);
    let all = vec![ConnId(1), ConnId(2)];
    r.note_leader(Term(3), Some(OTHER));
    assert_eq!(r.tell(), (Push::LeaderChanged { term: Term(3), leader: Some(OTHER) }, all.clone()));
    for (term, leader) in [(3, None), (3, Some(OTHER)), (4, None)] {
        r.note_leader(Term(term), leader);
        assert_eq!(r.tell().1, []);
    }
    r.note_leader(Term(4), Some(OWN));
    assert_eq!(r.tell(), (Push::LeaderChanged { term: Term(4), leader: Some(OWN) }, all));
}
