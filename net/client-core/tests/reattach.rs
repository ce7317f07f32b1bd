//! What keeps the clients of a new leader from coming, and from renewing, all in one moment.

use std::time::Duration;

use palisade_client_core::{CallRequest, ClaimId, CoreConfig, Router, SessionHandle, WriteSpec};
use palisade_types::{NodeId, SessionId, Term};
use palisade_wire::{Push, Request, Wait};

use crate::kit::{World, endpoint, key, leader_dies};

const TTL: u64 = 9_000;

/// A client that holds a lock, and waits at a node for the next leader.
struct Holder {
    w: World,
    handle: SessionHandle,
    session: SessionId,
    claim: ClaimId,
    node: u32,
}

impl Holder {
    fn new(seed: u64, ttl_ms: u64) -> Holder {
        let mut w = World::new();
        w.core = Router::new(CoreConfig::new((1..=3).map(endpoint).collect()), seed, w.now).unwrap();
        let (handle, session) = w.open(ttl_ms);
        let (claim, _) = w.granted(handle, session);
        let node = leader_dies(&mut w);
        Holder { w, handle, session, claim, node }
    }

    fn elect(&mut self) {
        self.w.push(Push::LeaderChanged { leader: Some(NodeId(self.node)), term: Term(0) });
    }

    /// Milliseconds until its next request.
    fn silence(&mut self) -> u64 {
        let sent = |_: &u64| {
            let has_sent = !self.w.requests.is_empty();
            self.w.advance(u64::from(!has_sent));
            has_sent
        };
        (0..TTL).find(sent).unwrap()
    }

    fn has_asked_to_attach(&self) -> bool {
        self.w.requests.iter().any(|(_, request)| matches!(request, Request::Attach { .. }))
    }
}

/// No tenth of the span has more than twice its share.
fn assert_spread(times: &[u64], from: u64, to: u64) {
    assert!(times.iter().all(|time| (from..=to).contains(time)), "{times:?}");
    for tenth in 0..10 {
        let count = times.iter().filter(|time| (**time - from) * 10 / (to - from + 1) == tenth).count();
        assert!(count <= times.len() / 5, "{count} in tenth {tenth}");
    }
}

#[test]
fn holders_come_within_half_a_second_and_renew_out_of_step_from_then_on() {
    let (mut comings, mut renewals) = (Vec::new(), Vec::new());
    for seed in 0..200 {
        let mut holder = Holder::new(seed, TTL);
        holder.elect();
        comings.push(holder.silence());
        holder.w.reattach(holder.session, TTL as u32);
        renewals.push(holder.silence());
        let (id, _) = holder.w.request();
        holder.w.reply(id, crate::kit::renewed());
        assert!((TTL / 3 - 1..=TTL / 3).contains(&holder.silence()));
    }
    assert_spread(&comings, 0, 500);
    assert_spread(&renewals, TTL / 6, TTL / 3);
}

#[test]
fn a_holder_spends_at_most_an_eighth_of_its_lease_on_that() {
    for seed in 0..100 {
        let mut holder = Holder::new(seed, 1_000);
        let left = holder.w.core.deadline(holder.handle).unwrap().since(holder.w.now);
        holder.elect();
        assert!(
            Duration::from_millis(holder.silence()) <= left / 8 + Duration::from_millis(1),
            "seed {seed}"
        );
    }
}

#[test]
fn whoever_waits_for_an_answer_comes_at_once_whenever_it_has_asked() {
    let wishes: [fn(&mut Holder); 6] = [
        |h| _ = h.w.acquire(h.handle, Wait::Forever),
        |h| h.w.core.release(h.w.now, h.claim),
        |h| h.w.core.close_session(h.w.now, h.handle),
        |h| _ = h.w.begin_open(TTL),
        |h| _ = h.w.core.write(h.w.now, h.handle, WriteSpec::Delete { key: key("k") }),
        |h| _ = h.w.core.call(h.w.now, CallRequest::Status),
    ];
    for (n, wish) in wishes.into_iter().enumerate() {
        let (mut before, mut after) = (Holder::new(1, TTL), Holder::new(1, TTL));
        wish(&mut before);
        before.w.run();
        before.elect();
        after.elect();
        after.w.no_request();
        wish(&mut after);
        after.w.run();
        assert!(before.has_asked_to_attach() && after.has_asked_to_attach(), "wish {n}");
    }
}

#[test]
fn a_node_that_is_deposed_meanwhile_is_not_asked() {
    let mut holder = Holder::new(1, TTL);
    holder.elect();
    holder.w.push(Push::LeaderChanged { leader: None, term: Term(0) });
    holder.w.advance(600);
    holder.w.no_request();
    holder.elect();
    holder.silence();
    holder.w.reattach(holder.session, TTL as u32);
}
