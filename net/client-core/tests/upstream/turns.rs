//! The callers of a proxy take turns.

use std::ops::Range;

use palisade_client_core::upstream::{CallerId, Route};
use palisade_types::ShardId;
use palisade_types::reply::Consistency;
use palisade_wire::Query;

use super::*;

/// The `inflight_max` of the scripted nodes.
const ROOM: usize = 1_000;
/// The number and the session of the one call that competes with a flood.
const MODEST: u64 = 1_000_000;
const BUSY: Reply = Reply::Refused(Refusal::Busy { retry_after_ms: 100 });

/// Makes the request of a call from its number.
type Flood = fn(u64) -> Request;

fn send(p: &mut Proxy, caller: u64, calls: Range<u64>, request: Flood) {
    for n in calls {
        let route = Route { shard: ShardId(0), shards: None };
        p.upstream.call_for(p.now, CallerId(caller), CallId(n), route, request(n), POLL);
    }
    p.run();
}

fn in_own_session(n: u64) -> Request {
    acquire(n.into())
}

fn release(n: u64) -> Request {
    let request = Box::new(Request::Release { session: session_id(7), ticket: Ticket(n) });
    Request::WithToken { token: SessionToken((n % 3).into()), request }
}

#[test]
fn no_kind_of_flood_keeps_another_caller_or_session_waiting() {
    let floods: [(u64, Flood, usize); 5] = [
        (2, in_own_session, 1),
        (1, |n| acquire((n % 12).into()), 12),
        (2, release, 64),
        (2, |_| Request::Status, 64),
        (2, |_| Request::Read { consistency: Consistency::Linearizable, query: Query::WhoAmI }, 0),
    ];
    for (caller, flood, ahead) in floods {
        let mut p = Proxy::new();
        send(&mut p, caller, 0..3_000, flood);
        send(&mut p, 1, MODEST..MODEST + 1, in_own_session);
        assert!(
            (0..=ROOM + ahead).any(|_| p.answer(&granted().1) == in_own_session(MODEST)),
            "{:?}",
            flood(0)
        );
    }
}

#[test]
fn the_calls_of_a_session_keep_their_order_across_a_backlog_and_a_new_link() {
    let mut p = Proxy::new();
    send(&mut p, 1, 0..1_500, release);
    p.cut();
    send(&mut p, 1, 1_500..1_803, release);
    (1_800..1_803).for_each(|n| p.upstream.withdraw(CallId(n)));
    let mut next = [0, 1, 2];
    for _ in 0..1_800 {
        let request = p.answer(&granted().1);
        *next.iter_mut().find(|n| release(**n) == request).expect("the next call of a session") += 3;
    }
    assert!(p.requests.is_empty());
}

#[test]
fn a_full_backlog_refuses_only_the_caller_that_has_filled_it() {
    let mut p = Proxy::new();
    send(&mut p, 2, 0..2_000, in_own_session);
    send(&mut p, 2, 2_000..67_000, in_own_session);
    send(&mut p, 1, MODEST..MODEST + 1, in_own_session);
    assert_eq!((p.answers.get(&66_999), p.answers.get(&MODEST)), (Some(&Err(Failure::Overloaded)), None));
}

/// The leader has other connections too. So it serves only a few of the proxy's commands, and refuses the rest.
#[test]
fn a_leader_that_refuses_most_of_a_flood_still_serves_the_other_caller() {
    let mut p = Proxy::new();
    send(&mut p, 2, 0..20_000, in_own_session);
    for round in 0..20 {
        send(&mut p, 1, MODEST + round..MODEST + round + 1, in_own_session);
        for at in 0..p.requests.len() {
            p.answer(&if at < 32 { granted().1 } else { BUSY });
        }
        p.advance(Duration::from_millis(200));
    }
    assert!((0..15).all(|round| p.answers.get(&(MODEST + round)) == Some(&Ok(granted().1))));
    assert!(p.requests.len() < 100, "the flood waits in the proxy");
    for _ in 0..ROOM {
        p.answer(&granted().1);
    }
    assert_eq!(p.requests.len(), ROOM, "the whole connection is used again");
}

#[test]
fn refusals_hold_a_flood_back_even_if_its_callers_have_left() {
    let mut p = Proxy::new();
    send(&mut p, 2, 0..2_000, in_own_session);
    for n in 0..ROOM as u64 {
        p.upstream.withdraw(CallId(n));
        p.answer(&BUSY);
    }
    assert_eq!(p.requests.len(), 8);
}
