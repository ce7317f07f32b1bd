//! What a block waits for before it is sealed.

use super::*;

const GAP: Duration = Duration::from_micros(500);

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

fn open_another(c: &Cluster) -> Request {
    Request::OpenSession { token: SessionToken(c.next_id.into()), ttl_ms: 0, owner: None, incarnation: None }
}

/// Gives commands of no session a block each, until one has to wait.
fn spend_budget(c: &mut Cluster, leader: usize) {
    let waits = |_| {
        let request = open_another(c);
        !is_immediate(c, leader, request)
    };
    assert!((0..20).any(waits));
}

#[test]
fn only_a_release_with_a_waiter_ignores_the_budget() {
    for has_waiter in [false, true] {
        let mut c = Cluster::new(|_| ());
        let (session, leader) = (c.open(), c.leader().expect("a leader"));
        c.ask(leader, acquire(session, 1));
        let mut second = acquire(session, 2);
        if let (Request::Acquire { wait, .. }, true) = (&mut second, has_waiter) {
            *wait = Wait::Forever;
        }
        c.ask(leader, second);
        spend_budget(&mut c, leader);
        assert_eq!(is_immediate(&mut c, leader, Request::Release { session, ticket: Ticket(1) }), has_waiter);
    }
}

#[test]
fn a_release_without_a_waiter_leaves_a_short_budget_to_the_next_command_or_waits_four_gaps() {
    for has_ride in [false, true] {
        let mut c = Cluster::new(|config| config.block_gap = GAP);
        let (session, leader) = (c.open(), c.leader().expect("a leader"));
        c.ask(leader, acquire(session, 1));
        spend_budget(&mut c, leader);
        c.pass(GAP);
        let release = c.send(leader, Request::Release { session, ticket: Ticket(1) });
        c.pass(GAP * 4 - Duration::from_micros(1));
        assert!(c.take(leader, release).is_none());
        if has_ride {
            assert!(is_immediate(&mut c, leader, acquire(session, 2)));
        } else {
            c.pass(Duration::from_micros(1));
        }
        assert!(c.take(leader, release).is_some());
    }
}

#[test]
fn a_session_that_was_in_eight_blocks_in_a_row_ignores_the_budget() {
    let mut c = Cluster::new(|config| config.block_gap = GAP);
    let (session, leader) = (c.open(), c.leader().expect("a leader"));
    spend_budget(&mut c, leader);
    for ticket in 1..=8 {
        assert!(!is_immediate(&mut c, leader, acquire(session, ticket)), "{ticket}");
        c.pass(GAP);
    }
    assert!((9..50).all(|ticket| is_immediate(&mut c, leader, acquire(session, ticket))));
}
