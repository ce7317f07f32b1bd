//! Tickets and tokens that are used again.

use super::elections::{campaign, proclaim};
use super::notes::{EXPIRED, order, set};
use super::once::{finish, once, stop};
use super::snapshot::{chunks, restore};
use super::values::{delete, put};
use super::*;
use palisade_types::OperatorAct;
use palisade_types::limits::OUTCOMES_KEPT;

const RAISE: Command = Command::RaiseVersion { version: ClusterVersion::REPEATS };

fn world_at(version: ClusterVersion) -> World {
    let mut w = World::with(random::small());
    w.apply(&Command::RaiseVersion { version });
    w
}

fn open(token: u128, ttl_ms: u32) -> Command {
    Command::OpenSession { token: SessionToken(token), ttl_ms, owner: None, incarnation: None }
}

fn finished(ticket: u64, outcome: Outcome) -> Refusal {
    Refusal::TicketFinished { ticket: Ticket(ticket), outcome }
}

fn mismatch(ticket: u64) -> Refusal {
    Refusal::TicketMismatch { ticket: Ticket(ticket) }
}

/// A session that holds a lock (1), leads (2), runs a slot (3), and has run the slots `mon` and `tue` of `old`.
fn busy_session(w: &mut World) -> SessionId {
    let a = w.open(1);
    w.take(a, 1, "k");
    w.apply(&campaign(a, 2, ""));
    w.apply(&once(a, 3, "job", "mon", 1));
    for (ticket, slot) in [(4, "mon"), (6, "tue")] {
        w.apply(&once(a, ticket, "old", slot, 1));
        w.apply(&finish(a, ticket + 1, ticket, 0));
    }
    a
}

/// Requests of [`busy_session`] that finish their ticket as done. For each of their fields, two differ only in that.
fn successes(a: SessionId, ticket: u64) -> [Command; 16] {
    [
        put(a, ticket, "k", b"v"),
        put(a, ticket, "k", b"w"),
        put(a, ticket, "l", b"v"),
        put(a, ticket, "kv", b""),
        delete(a, ticket, "k"),
        delete(a, ticket, "l"),
        proclaim(a, ticket, 2, "v"),
        proclaim(a, ticket, 2, "w"),
        set(a, ticket, 1, b"v", false),
        set(a, ticket, 1, b"w", false),
        set(a, ticket, 2, b"v", false),
        set(a, ticket, 1, b"v", true),
        finish(a, ticket, 3, 0),
        finish(a, ticket, 3, 1),
        stop(a, ticket, 3, 1),
        once(a, ticket, "old", "mon", 1),
    ]
}

/// Requests that differ from all [`successes`].
fn others(a: SessionId, ticket: u64) -> [Command; 7] {
    [
        acquire(a, ticket, "k", true),
        campaign(a, ticket, ""),
        Command::Downgrade { session: a, ticket: Ticket(ticket), holds: Ticket(1) },
        once(a, ticket, "old", "tue", 1),
        once(a, ticket, "job", "mon", 1),
        proclaim(a, ticket, 1, "v"),
        finish(a, ticket, 1, 0),
    ]
}

#[test]
fn only_the_request_that_was_carried_out_is_told_that_its_ticket_is_done() {
    for first in 0..successes(SessionId::default(), 8).len() {
        let mut w = world_at(ClusterVersion::REPEATS);
        let a = busy_session(&mut w);
        let done = successes(a, 8)[first].clone();
        w.apply(&done);
        w.machine = restore(random::small(), &chunks(&mut w.machine), 1, Mutants::NONE).unwrap();
        for again in successes(a, 8).into_iter().chain(others(a, 8)) {
            let expected = if again == done { finished(8, Outcome::Done) } else { mismatch(8) };
            assert_eq!(w.refusal(&again), expected, "{again:?} after {done:?}");
        }
    }
}

#[test]
fn no_write_takes_the_ticket_of_a_claim_that_is_open_or_was_released() {
    let mut w = world_at(ClusterVersion::REPEATS);
    let a = busy_session(&mut w);
    w.queue(a, 8, "k");
    for ticket in [1, 2, 3, 4, 8] {
        let [writes @ .., _] = successes(a, ticket);
        writes.iter().for_each(|write| assert_eq!(w.refusal(write), mismatch(ticket), "{write:?}"));
    }
    assert_eq!(w.refusal(&once(a, 4, "old", "mon", 1)), finished(4, Outcome::Released));
}

#[test]
fn a_write_under_its_own_ticket_finishes_a_new_ticket_and_touches_no_claim() {
    let mut w = world_at(ClusterVersion::REPEATS);
    let (a, b) = (busy_session(&mut w), w.open(99));
    for _ in 0..2 {
        assert_eq!(w.refusal(&finish(a, 8, 8, 0)), finished(8, Outcome::Refused));
    }
    w.take(b, 1, "busy");
    w.queue(a, 9, "busy");
    // A lock, a leadership, a run and a waiter.
    for open in [1, 2, 3, 9] {
        assert_eq!(w.refusal(&finish(a, open, open, 0)), mismatch(open));
    }
    assert_eq!(w.release(b, 1), [(a, Ticket(9))]);
}

#[test]
fn a_waiter_whose_slot_has_succeeded_is_told_so_only_for_that_slot() {
    let mut w = world_at(ClusterVersion::REPEATS);
    let (a, b) = (busy_session(&mut w), w.open(2));
    w.apply(&once(b, 1, "job", "mon", 1));
    w.apply(&finish(a, 8, 3, 0));
    assert_eq!(w.refusal(&once(b, 1, "job", "mon", 1)), finished(1, Outcome::Done));
    assert_eq!(w.refusal(&once(b, 1, "job", "tue", 1)), mismatch(1));
}

#[test]
fn a_digest_is_kept_as_long_as_its_outcome() {
    let mut w = world_at(ClusterVersion::REPEATS);
    let a = w.open(1);
    let write = |ticket: u64, value: u64| put(a, ticket, "k", &value.to_le_bytes());
    (1..=OUTCOMES_KEPT as u64 + 1).for_each(|ticket| drop(w.apply(&write(ticket, ticket / 2))));
    assert_eq!(w.refusal(&write(1, 9)), finished(1, Outcome::Unknown));
    for ticket in 2..=OUTCOMES_KEPT as u64 + 1 {
        assert_eq!(w.refusal(&write(ticket, ticket / 2)), finished(ticket, Outcome::Done));
        assert_eq!(w.refusal(&write(ticket, ticket / 2 + 1)), mismatch(ticket));
    }
}

#[test]
fn below_version_7_a_ticket_is_answered_as_released_builds_do_and_its_repeat_succeeds_after_the_raise() {
    let mut w = world_at(ClusterVersion::LIMITS);
    let a = busy_session(&mut w);
    w.apply(&put(a, 8, "k", b"v"));
    for again in successes(a, 8).into_iter().chain(others(a, 8)) {
        assert_eq!(w.refusal(&again), finished(8, Outcome::Done));
    }
    w.apply(&RAISE);
    assert_eq!(w.refusal(&put(a, 8, "k", b"v")), finished(8, Outcome::Done));
}

#[test]
fn a_token_opens_again_only_after_a_session_that_has_expired_unused() {
    type Step = fn(SessionId) -> Command;
    let expire: Step =
        |session| Command::EndSession { session, cause: EXPIRED, release_now: 0, outage: None };
    let cases: [(&[Step], bool); 8] = [
        (&[expire], true),
        (&[|a| acquire(a, 1, "free", false), expire], false),
        (&[|a| acquire(a, 1, "held", true), expire], false),
        (&[|a| acquire(a, 1, "held", false), expire], false),
        (&[|session| Command::Release { session, ticket: Ticket(5) }, expire], false),
        (
            &[|session| Command::EndSession { session, cause: Cause::Closed, release_now: 0, outage: None }],
            false,
        ),
        (&[|session| order(OperatorAct::Evict { session })], false),
        (&[|session| order(OperatorAct::ReportDead { session })], false),
    ];
    for version in [ClusterVersion::LIMITS, ClusterVersion::REPEATS] {
        for (case, (steps, opens)) in cases.iter().enumerate() {
            let mut w = world_at(version);
            let (a, holder) = (w.open(1), w.open(2));
            w.take(holder, 1, "held");
            steps.iter().for_each(|step| drop(w.apply(&step(a))));
            w.apply(&RAISE);
            let has_opened = matches!(w.reply(&open(1, 0)), Reply::Opened { session, .. } if session != a);
            assert_eq!(has_opened, *opens && version == ClusterVersion::REPEATS, "case {case} at {version}");
            w.compare(&[]);
        }
    }
}

#[test]
fn the_sessions_of_one_token_keep_their_own_ends_until_they_are_forgotten() {
    let mut w = world_at(ClusterVersion::REPEATS);
    let stray = w.open(1);
    w.end(stray, EXPIRED, 0);
    let next = w.open(1);
    assert_eq!(
        w.refusal(&acquire(stray, 1, "k", false)),
        Refusal::SessionEnded { session: stray, cause: EXPIRED }
    );
    assert_eq!(w.machine.part_by_token(SessionToken(1)).map(|part| part.session), Some(next));
    w.end(next, Cause::Closed, 0);
    for token in 2..=random::small().ended_sessions {
        let other = w.open(token.into());
        w.end(other, Cause::Closed, 0);
        w.machine.check();
        assert_eq!(w.refusal(&open(1, 0)), Refusal::SessionEnded { session: next, cause: Cause::Closed });
    }
    assert_eq!(w.machine.ended(stray), None);
}

/// Digests of every kind of request, a token with three sessions, a long TTL that no live session has, and a lasting key.
pub(super) fn some_of_everything() -> World {
    let mut w = world_at(ClusterVersion::REPEATS);
    let a = busy_session(&mut w);
    for (ticket, kind) in (8..).zip(GOLDEN_KINDS) {
        w.apply(&successes(a, ticket)[kind]);
    }
    for ttl_ms in [600_000, 500] {
        let Reply::Opened { session, .. } = w.reply(&open(2, ttl_ms)) else { panic!("no session") };
        w.end(session, EXPIRED, 0);
    }
    w.open(2);
    w.does(&golden_write(a));
    w.does(&set_limits::set(&rights::admin(), &[(palisade_types::ClusterLimit::LastingKeys, 7)], 0));
    w
}

fn golden_write(session: SessionId) -> Command {
    writes::write(session, 14, &[], &[writes::set("lasting")])
}

const GOLDEN_KINDS: [usize; 6] = [0, 5, 6, 8, 14, 15];

#[test]
fn the_golden_file_of_format_5_knows_its_repeats_its_longest_ttl_and_its_lasting_keys() {
    let mut machine = snapshot_damage::read_and_write_again(include_bytes!("snapshot_v5.golden"));
    assert_eq!(machine.seen_ttl_ms(), 600_000);
    let a = machine.session_by_token(SessionToken(1)).unwrap().session;
    let row = machine.get(&name("lasting")).filter(|row| row.is_lasting()).unwrap();
    let written = Reply::Written { session: a, ticket: Ticket(14), revision: row.modified };
    let at = Applied { index: machine.index().next(), clock_ms: 0 };
    let (mut bytes, mut effects) = (Vec::new(), Vec::new());
    golden_write(a).encode(&mut bytes);
    machine.apply(at, &bytes, &mut effects).unwrap();
    assert_eq!((effects, machine.lasting_keys_max), (Vec::from([Effect::Reply(written)]), 7));
    for (ticket, kind) in (8..).zip(GOLDEN_KINDS) {
        let repeat = &successes(a, ticket)[kind];
        assert_eq!(notes::alone(&mut machine, repeat), Some(finished(ticket, Outcome::Done)), "{repeat:?}");
        assert_eq!(notes::alone(&mut machine, &put(a, ticket, "other", b"")), Some(mismatch(ticket)));
    }
}

#[test]
fn the_longest_ttl_outlasts_its_session() {
    assert_eq!(some_of_everything().machine.seen_ttl_ms(), 600_000);
}
