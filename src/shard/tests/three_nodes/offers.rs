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

/// The holder has released the key for which two sessions wait. Returns the leader and those sessions.
fn after_a_release(
    c: &mut Cluster,
    claim: fn(SessionId) -> Request,
    awaits: bool,
) -> (usize, [SessionId; 2]) {
    let at = c.leader().expect("a leader");
    let [holder, first, second] = line_up(c, at, claim, awaits);
    c.ask(at, Request::Release { session: holder, ticket: TICKET });
    (at, [first, second])
}

/// Three sessions claim the key, with the tokens 1 to 3.
fn line_up(c: &mut Cluster, at: usize, claim: fn(SessionId) -> Request, awaits: bool) -> [SessionId; 3] {
    [1, 2, 3].map(|token| {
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
    })
}

/// Whether the key is held or offered.
fn is_held(c: &Cluster, at: usize) -> bool {
    let machine = c.nodes[at].shard.machine();
    machine.describe(&key(), 0).holding > 0 || machine.open_offers().next().is_some()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_silent_waiter_loses_its_turn_and_keeps_its_ticket() {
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
        c.pass(Duration::from_millis(1_800));
        assert!(c.nodes[at].shard.machine().has_offer(silent, TICKET), "a miss doubles the time");
        c.pass(Duration::from_millis(300));
        assert!(!is_held(&c, at));
        assert_eq!(c.nodes[at].shard.counters().waiters_skipped, 2);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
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
fn a_new_leader_withdraws_an_inherited_offer_although_no_client_asks() {
    for claim in [campaign, guarded] {
        let mut c = Cluster::new(|_| ());
        let (old, [_, next]) = after_a_release(&mut c, claim, true);
        c.pass(Duration::from_millis(200));
        c.isolate(old);
        c.pass_until(|c| c.leader().is_some_and(|at| at != old));
        c.pass(Duration::from_millis(2_200));
        assert!(c.nodes[c.leader().expect("a leader")].shard.machine().has_offer(next, TICKET));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_slow_waiter_gets_the_key_although_a_rival_always_waits() {
    let mut c = Cluster::new(|_| ());
    let (at, [slow, rival]) = after_a_release(&mut c, campaign, true);
    c.ask(at, Request::Release { session: rival, ticket: TICKET });
    let misses = (2..9).map(Ticket).position(|ticket| {
        let (value, wait) = ([].into(), Wait::Forever);
        c.ask(at, Request::Campaign { session: rival, ticket, key: key(), value, wait });
        c.pass(Duration::from_secs(3));
        c.ask(at, Request::Renew { sessions: vec![slow, rival] });
        let reply = c.ask(at, campaign(slow));
        c.ask(at, Request::Await { session: slow, tickets: vec![TICKET] });
        c.ask(at, Request::Release { session: rival, ticket });
        matches!(reply, Reply::Granted { .. })
    });
    assert_eq!(misses, Some(2));
}

#[test]
fn a_proxy_closes_a_session_that_has_an_offer_but_not_one_that_holds_with_quarantine() {
    let close = |token, session| Request::WithToken {
        token: SessionToken(token),
        request: Box::new(Request::CloseSession { session }),
    };
    let mut c = Cluster::new(|_| ());
    let (at, [first, second]) = after_a_release(&mut c, guarded, true);
    assert_eq!(c.ask(at, close(2, first)), Reply::SessionClosed { session: first });
    c.ask(at, guarded(second));
    assert_eq!(c.ask(at, close(3, second)), Reply::Refused(Refusal::holds_quarantine([TICKET].into_iter())));
    c.ask(at, Request::Release { session: second, ticket: TICKET });
    assert_eq!(c.ask(at, close(3, second)), Reply::SessionClosed { session: second });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_waiter_whose_answer_is_ahead_of_the_withdrawal_in_the_log_is_not_skipped() {
    for claim in [campaign, guarded] {
        for answer in ["accept", "release", "close", "none"] {
            let mut c = Cluster::new(|_| ());
            let (at, [session, next]) = after_a_release(&mut c, claim, true);
            c.pass(Duration::from_millis(900));
            // Nothing commits until the time of the offer is over.
            c.nodes.iter_mut().for_each(|node| node.hung = Some(Vec::new()));
            match answer {
                "accept" => _ = c.send(at, claim(session)),
                "release" => _ = c.send(at, Request::Release { session, ticket: TICKET }),
                "close" => _ = c.send(at, Request::CloseSession { session }),
                _ => {}
            }
            c.pass(Duration::from_millis(200));
            (0..3).for_each(|node| c.unhang(node));
            c.pass(Duration::from_millis(200));
            let shard = &c.nodes[at].shard;
            assert_eq!(shard.machine().has_offer(next, TICKET), answer != "accept", "{answer}");
            assert_eq!(shard.counters().waiters_skipped, u64::from(answer == "none"), "{answer}");
        }
    }
}
