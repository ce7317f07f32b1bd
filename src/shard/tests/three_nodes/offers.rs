//! A waiter for a leadership, or for a lock with quarantine, must accept its turn.

use super::*;

const TICKET: Ticket = Ticket(1);

fn campaign(session: SessionId) -> Request {
    Request::Campaign { session, ticket: TICKET, key: key(), value: b"v"[..].into(), wait: Wait::Forever }
}

fn guarded(session: SessionId) -> Request {
    let mut request = acquire(session, TICKET.0);
    if let Request::Acquire { wait, on_death, .. } = &mut request {
        (*wait, *on_death) = (Wait::Forever, OnDeath::Quarantine);
    }
    request
}

/// Raises the cluster version, and returns the leader.
fn upgrade(c: &mut Cluster) -> usize {
    for (at, peer) in (0..3).flat_map(|at| [1, 2].map(|n| (at, (at + n) % 3))) {
        let version = Some(palisade_types::ClusterVersion::NEWEST);
        c.turn(at, Some(Input::Supports { node: NodeId(peer as u32 + 1), version }));
    }
    c.pass(Duration::from_millis(200));
    c.leader().expect("a leader")
}

/// The holder has released the key for which two sessions wait. Returns the leader and those sessions.
fn after_a_release(
    c: &mut Cluster,
    claim: fn(SessionId) -> Request,
    awaits: bool,
) -> (usize, [SessionId; 2]) {
    let at = upgrade(c);
    let [holder, first, second] = [1, 2, 3].map(|token| {
        let open = Request::OpenSession {
            token: SessionToken(token),
            ttl_ms: 10_000,
            owner: None,
            incarnation: None,
        };
        let Reply::Opened { session, .. } = c.ask(at, open) else { panic!("it opens") };
        c.ask(at, claim(session));
        if awaits {
            c.ask(at, Request::Await { session, tickets: vec![TICKET] });
        }
        session
    });
    c.ask(at, Request::Release { session: holder, ticket: TICKET });
    (at, [first, second])
}

fn is_held(c: &Cluster, at: usize) -> bool {
    !c.nodes[at].shard.machine().describe(&key(), 0).holders.is_empty()
}

#[test]
fn a_silent_waiter_loses_its_turn_once_and_keeps_its_ticket() {
    for claim in [campaign, guarded] {
        let mut c = Cluster::new(|_| ());
        let (at, [silent, live]) = after_a_release(&mut c, claim, true);
        let awaiting = Request::Await { session: silent, tickets: vec![TICKET] };
        assert_eq!(c.ask(at, awaiting.clone()), Reply::Awaiting { ask_again: vec![TICKET] });
        c.pass(Duration::from_millis(1_100));
        assert!(matches!(c.ask(at, claim(live)), Reply::Granted { .. }));
        c.pass(Duration::from_millis(1_100));
        assert!(
            matches!(c.ask(at, claim(silent)), Reply::Queued { .. }),
            "an accepted offer is not withdrawn"
        );
        c.ask(at, awaiting);
        c.ask(at, Request::Release { session: live, ticket: TICKET });
        c.pass(Duration::from_secs(3));
        assert!(c.nodes[at].shard.machine().has_offer(silent, TICKET));
        c.pass(Duration::from_secs(10));
        assert!(!is_held(&c, at), "its end causes no quarantine");
    }
}

#[test]
fn a_waiter_that_may_know_its_fence_leaves_the_key_in_quarantine() {
    for awaits in [false, true] {
        let mut c = Cluster::new(|_| ());
        let (at, [first, _]) = after_a_release(&mut c, guarded, awaits);
        if awaits {
            assert!(matches!(c.ask(at, guarded(first)), Reply::Granted { .. }));
        }
        c.pass(Duration::from_secs(15));
        assert!(is_held(&c, at), "{awaits}");
    }
}

#[test]
fn each_claim_of_a_silent_session_loses_its_turn() {
    let mut c = Cluster::new(|_| ());
    let (at, [silent, _]) = after_a_release(&mut c, campaign, true);
    let (ticket, value) = (Ticket(2), b"v"[..].into());
    c.ask(at, Request::Campaign { session: silent, ticket, key: key(), value, wait: Wait::Forever });
    c.ask(at, Request::Await { session: silent, tickets: vec![ticket] });
    c.pass(Duration::from_secs(4));
    assert!(!is_held(&c, at));
}

#[test]
fn a_new_leader_withdraws_an_offer_that_keeps_a_waiter_out() {
    let mut c = Cluster::new(|_| ());
    let (old, [_, live]) = after_a_release(&mut c, campaign, true);
    c.isolate(old);
    c.pass_until(|c| c.leader().is_some_and(|at| at != old));
    let at = c.leader().expect("a leader");
    c.ask(at, Request::Attach { token: SessionToken(3), session: live });
    c.ask(at, Request::Await { session: live, tickets: vec![TICKET] });
    c.pass(Duration::from_millis(1_100));
    assert!(matches!(c.ask(at, campaign(live)), Reply::Granted { .. }));
}
