//! What a block waits for before it is sealed.

use super::*;

/// Whether the request is answered without any time passing.
fn is_immediate(c: &mut Cluster, leader: usize, request: Request) -> bool {
    let id = c.send(leader, request);
    c.settle();
    c.take(leader, id).is_some()
}

#[test]
fn followers_set_the_pace_until_the_leader_s_disk_is_half_a_second_behind() {
    let mut c = Cluster::new(|_| ());
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    c.nodes[leader].hung = Some(Vec::new());
    for ticket in 1..=6 {
        assert_eq!(is_immediate(&mut c, leader, acquire(session, ticket)), ticket < 6, "{ticket}");
        c.pass(Duration::from_millis(110));
    }
    c.unhang(leader);
    c.pass(Duration::from_millis(20));
    assert!(is_immediate(&mut c, leader, acquire(session, 7)));
}

#[test]
fn beside_other_callers_only_a_release_with_a_waiter_skips_the_gap() {
    for has_waiter in [false, true] {
        let mut c = Cluster::new(|config| config.light_commands = 1_000);
        let (session, leader) = (c.open(), c.leader().expect("a leader"));
        c.ask(leader, acquire(session, 1));
        let mut second = acquire(session, 2);
        if let (Request::Acquire { wait, .. }, true) = (&mut second, has_waiter) {
            *wait = Wait::Forever;
        }
        c.ask(leader, second);
        (3..6).for_each(|ticket| _ = c.send(leader, acquire(session, ticket)));
        c.settle();
        assert_eq!(is_immediate(&mut c, leader, Request::Release { session, ticket: Ticket(1) }), has_waiter);
    }
}

#[test]
fn a_session_that_was_in_eight_blocks_in_a_row_no_longer_waits_for_other_callers() {
    let mut c = Cluster::new(|config| config.light_commands = 1_000);
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    let other = |c: &mut Cluster| {
        let token = SessionToken(c.next_id.into());
        c.send(leader, Request::OpenSession { token, ttl_ms: 0, owner: None, incarnation: None });
    };
    (0..7).for_each(|_| other(&mut c));
    c.settle();
    c.pass(Duration::from_millis(5));
    for ticket in 1..=8 {
        assert!(!is_immediate(&mut c, leader, acquire(session, ticket)), "{ticket}");
        (0..6).for_each(|_| other(&mut c));
        c.settle();
    }
    assert!(is_immediate(&mut c, leader, acquire(session, 9)));
}
