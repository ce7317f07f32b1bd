//! Pools: any free one of so many places, each with a fence of its own.

use alloc::string::{String, ToString};
use alloc::{format, vec};

use palisade_types::access::{Rule, Verb};
use palisade_types::{Caller, Epoch, OperatorAct, PoolSize};

use super::notes::{EXPIRED, alone, order, quota, retire};
use super::operators::force;
use super::rights::admin;
use super::snapshot::{chunks, new, restore};
use super::*;
use crate::Deed;

/// In 2027.
pub(super) const DATE: u64 = 1_800_000_000_000;

pub(super) fn claim(session: SessionId, ticket: u64, pool: &str, size: u16) -> Command {
    claim_until(session, ticket, pool, size, OnDeath::Release)
}

pub(super) fn claim_until(
    session: SessionId,
    ticket: u64,
    pool: &str,
    size: u16,
    on_death: OnDeath,
) -> Command {
    let (ticket, key, class, size) =
        (Ticket(ticket), name(pool), Class::Advisory, PoolSize::new(size).unwrap());
    Command::AcquirePlace { session, ticket, key, class, resource: None, size, wait: true, on_death }
}

pub(super) fn resize(caller: &Caller, pool: &str, from: u16, to: u16) -> Command {
    let [from, to] = [from, to].map(|size| PoolSize::new(size).unwrap());
    names::deed(caller, Deed::ResizePool { key: name(pool), from, to })
}

/// Beside changed limits and lost claims: a date, a pool with a gap and a waiter, a stopped run, and an offer. The golden
/// snapshot of format 4 holds it.
pub(super) fn some_of_everything() -> World {
    let mut w = set_limits::some_of_everything();
    w.allow_all();
    let [a, b] = [1, 2].map(|token| w.machine.session_by_token(SessionToken(token)).unwrap().session);
    w.apply(&Command::Date { ms: DATE });
    (20..23).for_each(|ticket| w.does(&claim(a, ticket, "gpus", 3)));
    w.does(&resize(&admin(), "gpus", 3, 2));
    w.release(a, 21);
    w.does(&claim(b, 20, "gpus", 3));
    w.apply(&Command::Date { ms: DATE + 60_000 });
    w.does(&once::on_offer(b, 21, "mon", 1));
    w.does(&once::on_offer(b, 22, "mon", 1));
    w.does(&once::stop(b, 23, 21, 143));
    w
}

impl World {
    fn allow_all(&mut self) {
        self.enact(vec![Rule::new(&["*", "anonymous"], Verb::ALL, &[""])], Vec::new());
    }

    /// The fences that a command grants, at once or from a queue.
    pub(super) fn fences(&mut self, command: &Command) -> Vec<String> {
        let effects = self.apply(command);
        self.machine.check();
        let fence = |effect| match effect {
            Effect::Reply(Reply::Granted { fence, .. }) | Effect::Granted { fence, .. } => {
                Some(format!("{} {}", fence.key(), fence.epoch()))
            }
            _ => None,
        };
        effects.into_iter().filter_map(fence).collect()
    }
}

const NOBODY: [&str; 0] = [];

fn release(session: SessionId, ticket: u64) -> Command {
    Command::Release { session, ticket: Ticket(ticket) }
}

fn world<const N: usize>(limits: ClusterLimits) -> (World, [SessionId; N]) {
    let (mut w, sessions) = notes::world(limits);
    w.apply(&Command::RaiseVersion { version: ClusterVersion::POOLS });
    (w, sessions)
}

#[test]
fn one_queue_serves_all_places_in_the_order_of_arrival_and_a_pool_keeps_its_size() {
    let (mut w, [a, b, c, d]) = world(ClusterLimits::default());
    assert_eq!(w.fences(&claim(a, 1, "gpus", 2)), ["gpus#0 1"]);
    assert_eq!(w.fences(&claim(a, 2, "gpus", 1)), ["gpus#1 2"]);
    assert_eq!(w.fences(&claim(a, 2, "gpus", 5)), ["gpus#1 2"], "a repetition");
    for waiter in [b, c, d] {
        assert_eq!(w.fences(&claim(waiter, 1, "gpus", 9)), NOBODY);
    }
    assert_eq!(w.release(a, 2), [(b, Ticket(1))]);
    w.does(&claim(a, 3, "gpus", 2));
    w.apply(&Command::Cancel { session: c, ticket: Ticket(1), timeout: true });
    assert_eq!(w.release(a, 1), [(d, Ticket(1))]);
    assert_eq!(w.fences(&release(b, 1)), ["gpus#1 5"]);
    assert_eq!([w.holder("gpus#0"), w.holder("gpus#1")], [Some(d), Some(a)]);
}

#[test]
fn only_an_operator_makes_a_pool_larger_than_a_claim_allows() {
    let (mut w, [a]) = world(ClusterLimits::default());
    w.does(&claim(a, 1, "old", 4));
    w.does(&resize(&admin(), "old", 4, 8));
    w.apply(&Command::RaiseVersion { version: ClusterVersion::POOL_BOUNDS });
    w.does(&claim(a, 2, "new", 4));
    let accepts = |w: &mut World, pool, size| {
        let command = claim(a, 100 + w.index, pool, size);
        w.machine = restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
        match w.reply(&command) {
            Reply::Refused(why) => {
                assert_eq!(why.bad_request_kind(), Some(palisade_types::BadRequestKind::PoolTooLarge));
                false
            }
            _ => true,
        }
    };
    for pool in ["old", "new"] {
        assert_eq!([4, 3, 9].map(|size| accepts(&mut w, pool, size)), [true, false, true], "{pool}");
    }
    w.does(&resize(&admin(), "new", 4, 2));
    w.does(&resize(&admin(), "new", 2, 12));
    assert_eq!([1, 2, 5].map(|size| accepts(&mut w, "new", size)), [false, true, true]);
}

#[test]
fn a_place_that_a_pool_loses_and_gets_back_keeps_its_one_holder() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    (1..=3).for_each(|ticket| w.does(&claim(a, ticket, "gpus", 3)));
    (1..=3).for_each(|ticket| w.does(&claim(b, ticket, "gpus", 3)));
    w.does(&resize(&admin(), "gpus", 3, 1));
    assert_eq!(w.fences(&release(a, 1)), NOBODY, "two hold a pool of one");
    assert_eq!(w.fences(&release(a, 2)), NOBODY, "the holder of a lost place counts");
    assert_eq!(w.fences(&resize(&admin(), "gpus", 1, 4)), ["gpus#0 4", "gpus#1 5", "gpus#3 6"]);
    assert_eq!(w.holder("gpus#2"), Some(a));
    w.does(&resize(&admin(), "gpus", 1, 4));
    assert!(w.refusal(&resize(&admin(), "gpus", 1, 2)).to_string().contains("has 4 places"));
}

#[test]
fn the_epochs_of_a_place_rise_whatever_is_forgotten() {
    for idle_keys in [1, 100] {
        let (mut w, [a]) = world(ClusterLimits { idle_keys, ..ClusterLimits::default() });
        let mut last = Epoch(0);
        let mut both = |w: &mut World| {
            let ticket = w.index;
            w.does(&claim(a, ticket, "gpus", 2));
            let Reply::Granted { fence, .. } = w.reply(&claim(a, ticket + 1, "gpus", 2)) else { panic!() };
            assert!(fence.key().as_str() == "gpus#1" && fence.epoch() > last, "{fence} after {last}");
            assert_eq!(w.refusal(&retire("gpus", fence.epoch().0)), Refusal::InUse);
            w.release(a, ticket + 1);
            w.release(a, ticket);
            last = fence.epoch();
            last.0
        };
        both(&mut w);
        w.does(&resize(&admin(), "gpus", 2, 1));
        w.does(&resize(&admin(), "gpus", 1, 2));
        let epoch = both(&mut w);
        w.does(&retire("gpus", epoch));
        let epoch = both(&mut w);
        w.does(&retire("gpus", epoch));
        // Without a pool it is a key like any other, and the next pool goes on above it.
        for ticket in 900..905 {
            assert!(w.take(a, ticket, "gpus#1").epoch().0 > epoch);
            w.release(a, ticket);
        }
        assert!(both(&mut w) > epoch + 5);
    }
}

#[test]
fn no_ordinary_key_has_the_fence_of_a_place() {
    let (mut w, [a]) = world(ClusterLimits::default());
    let refusal = |w: &mut World, command| w.refusal(&command).to_string();
    w.take(a, 1, "gpus#7");
    assert!(refusal(&mut w, claim(a, 2, "gpus", 1)).contains("gpus#7 has the name of a place"));
    w.release(a, 1);
    w.does(&claim(a, 3, "gpus", 1));
    for (ticket, place) in [(10, "gpus#0"), (20, "gpus#7"), (30, "gpus#9999")] {
        let (session, key, value) = (a, name(place), [].into());
        for command in [
            acquire(a, ticket, place, true),
            once::once(a, ticket + 1, place, "mon", 1),
            claim(a, ticket + 2, place, 1),
            Command::Campaign { session, ticket: Ticket(ticket + 3), key, value, wait: true },
        ] {
            assert!(refusal(&mut w, command).contains("is a place in a pool"));
        }
    }
    assert!(refusal(&mut w, acquire(a, 4, "gpus", true)).contains("is a pool"));
    let downgrade = Command::Downgrade { session: a, ticket: Ticket(5), holds: Ticket(3) };
    assert!(refusal(&mut w, downgrade).contains("one holder"));
    w.take(a, 6, "gpus#00");
    assert!(refusal(&mut w, claim(a, 7, "gpus#00", 1)).contains("is not a pool"));
    assert!(refusal(&mut w, claim(a, 8, &"k".repeat(508), 1)).contains("507 bytes"));
    w.does(&claim(a, 9, &"k".repeat(507), 1));
}

#[test]
fn a_place_in_quarantine_stays_closed_while_the_others_serve() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    w.does(&claim_until(a, 1, "gpus", 2, OnDeath::Quarantine));
    w.does(&claim(a, 2, "gpus", 2));
    (1..=4).for_each(|ticket| w.does(&claim(b, ticket, "gpus", 2)));
    assert_eq!(
        w.fences(&Command::EndSession { session: a, cause: EXPIRED, release_now: 50, outage: None }),
        ["gpus#1 3"]
    );
    assert_eq!(w.fences(&force("gpus", 3)), ["gpus#1 4"]);
    assert_eq!(w.fences(&force("gpus", 3)), NOBODY, "a repetition");
    assert_eq!(w.fences(&force("gpus#1", 4)), ["gpus#1 5"]);
    w.does(&order(OperatorAct::ReportDead { session: a }));
    assert_eq!(w.fences(&Command::Sweep { releases: 1 }), ["gpus#0 6"]);
}

#[test]
fn a_place_of_the_dead_is_released_before_keys_that_nobody_waits_for() {
    for release_now in [0, 1] {
        let (mut w, [a, b]) = world(ClusterLimits::default());
        w.take(a, 1, "unwanted");
        w.does(&claim(a, 2, "gpus", 1));
        w.does(&claim(b, 1, "gpus", 1));
        let mut fences =
            w.fences(&Command::EndSession { session: a, cause: EXPIRED, release_now, outage: None });
        fences.extend(w.fences(&Command::Sweep { releases: 1 - release_now }));
        assert_eq!(fences, ["gpus#0 2"]);
    }
}

#[test]
fn a_pool_that_grows_to_ten_thousand_places_fills_them_in_bounded_steps() {
    let limits = ClusterLimits { waiters_per_key: 20_000, ..ClusterLimits::default() };
    let mut machine = new(limits, Mutants::NONE);
    let apply = |machine: &mut Machine, command: Command| {
        let (mut bytes, mut effects) = (Vec::new(), Vec::new());
        command.encode(&mut bytes);
        machine.apply(Applied { index: machine.index().next(), clock_ms: 0 }, &bytes, &mut effects).unwrap();
        assert!(effects.len() < 1_000);
    };
    apply(&mut machine, Command::RaiseVersion { version: ClusterVersion::POOLS });
    let mut session = SessionId::default();
    for token in 0..21 {
        apply(&mut machine, names::open(&Caller::anonymous(), token));
        session = machine.session_by_token(SessionToken(token)).unwrap().session;
        (1..=500)
            .for_each(|ticket| assert_eq!(alone(&mut machine, &claim(session, ticket, "seats", 1)), None));
    }
    apply(&mut machine, resize(&admin(), "seats", 1, 10_000));
    // Those who may enter and have not yet are in a snapshot too, and nobody overtakes them.
    machine = restore(limits, &chunks(&mut machine), 2, Mutants::NONE).unwrap();
    apply(&mut machine, claim(session, 501, "seats", 1));
    assert_eq!(machine.claim(session, Ticket(501)), Some(crate::ClaimView::Queued));
    while machine.has_backlog() {
        apply(&mut machine, Command::Sweep { releases: 0 });
    }
    machine.check();
    let row = machine.pool(&name("seats")).unwrap();
    assert_eq!((row.held, row.waiting), (10_000, 501));
    apply(&mut machine, force("seats#9998", 9_999));
    let place = machine.describe(&name("seats#9998"), 0);
    assert_eq!((place.holders[0].session, place.epoch), (session, Epoch(10_001)));
}

#[test]
fn rights_apply_to_a_pool_when_it_is_asked_granted_and_resized() {
    let (mut w, [a, b, c]) = names::world(["cn:a", "cn:b", "cn:c"]);
    w.apply(&Command::RaiseVersion { version: ClusterVersion::POOLS });
    [a, b, c].into_iter().for_each(|session| w.does(&claim(session, 1, "gpus", 1)));
    let operates = Rule::new(&["cn:b"], &[Verb::Operate], &["gpus"]);
    w.enact(vec![Rule::new(&["cn:a", "cn:c"], &[Verb::Lock], &["gpus"]), operates], vec![]);
    w.forbids(&claim(b, 2, "gpus", 1));
    w.forbids(&resize(&names::caller(&["cn:a"]), "gpus", 1, 2));
    let effects = w.apply(&resize(&names::caller(&["cn:b"]), "gpus", 1, 2));
    assert!(effects.contains(&Effect::Dismissed { session: b, ticket: Ticket(1) }));
    assert_eq!(granted(&effects), [(c, Ticket(1))]);
}

#[test]
fn places_and_waits_for_them_count_towards_limits() {
    let (mut w, [a, b]) = world(ClusterLimits { keys_per_session: 3, waiters_per_key: 1, ..random::small() });
    (1..=3).for_each(|ticket| w.does(&claim(a, ticket, "gpus", 2)));
    assert!(matches!(w.refusal(&claim(a, 4, "gpus", 2)), Refusal::SessionFull { limit: 3, .. }));
    assert_eq!(w.refusal(&claim(b, 1, "gpus", 2)), quota("the queue of this key", 1));
    w.does(&release(a, 3));
    w.enact(
        vec![Rule::new(&["*", "anonymous"], Verb::ALL, &[""])],
        vec![bounds::under("gpus", [Some(2), None])],
    );
    let over = quota("by the access document, the number of keys under \"gpus\"", 2);
    assert_eq!(w.refusal(&claim(b, 2, "gpus", 2)), over);
    w.release(a, 1);
    w.does(&claim(b, 3, "gpus", 2));
}
