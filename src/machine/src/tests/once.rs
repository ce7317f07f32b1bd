//! Jobs that run once: which request gets to run its slot, and what a job remembers.

use super::notes::{EXPIRED, alone, note, order, quota, retire, set, world};
use super::snapshot::{chunks, restore};
use super::*;
use alloc::format;
use palisade_types::limits::{JOB_COST, JOBS_MAX, KEY_COST, SLOT_COST, SLOTS_KEPT, STOPS_MAX};
use palisade_types::{Epoch, OperatorAct, RunState};

pub(super) fn once(session: SessionId, ticket: u64, key: &str, slot: &str, tries: u16) -> Command {
    let (ticket, tries) = (Ticket(ticket), tries.try_into().unwrap());
    Command::Once { session, ticket, key: name(key), slot: name(slot), tries, wait: true, on_offer: false }
}

pub(super) fn finish(session: SessionId, ticket: u64, holds: u64, status: u8) -> Command {
    Command::FinishRun { session, ticket: Ticket(ticket), holds: Ticket(holds), status, stopped: false }
}

/// As [`once`] for `job`, by a waiter that must take its turn.
pub(super) fn on_offer(session: SessionId, ticket: u64, slot: &str, tries: u16) -> Command {
    let (ticket, tries) = (Ticket(ticket), tries.try_into().unwrap());
    Command::Once { session, ticket, key: name("job"), slot: name(slot), tries, wait: true, on_offer: true }
}

pub(super) fn stop(session: SessionId, ticket: u64, holds: u64, status: u8) -> Command {
    Command::FinishRun { session, ticket: Ticket(ticket), holds: Ticket(holds), status, stopped: true }
}

/// The sessions that are told not to run, with the state and the tries of their slot.
fn over(effects: &[Effect]) -> Vec<(SessionId, RunState, u16)> {
    let told = |effect: &Effect| match effect {
        Effect::SlotOver { session, run, .. } | Effect::Reply(Reply::SlotOver { session, run, .. }) => {
            Some((*session, run.state, run.tries))
        }
        _ => None,
    };
    effects.iter().filter_map(told).collect()
}

/// Runs a slot of `job` with one try. False if the slot is over.
pub(super) fn runs(w: &mut World, session: SessionId, slot: &str, status: u8) -> bool {
    let ticket = 100 + w.index;
    match w.reply(&once(session, ticket, "job", slot, 1)) {
        Reply::Granted { .. } => w.apply(&finish(session, ticket + 1, ticket, status)),
        Reply::SlotOver { .. } => return false,
        other => panic!("{other:?}"),
    };
    true
}

/// A note on a free key and one on a job, runs in every state, and two waiters.
pub(super) fn some_of_everything() -> World {
    let (mut w, [a, b]) = world(random::small());
    w.take(a, 1, "noted");
    w.apply(&set(a, 2, 1, b"row 17 of 40", true));
    w.take(a, 3, "idle");
    w.release(a, 3);
    assert!(runs(&mut w, a, "done", 0) && runs(&mut w, b, "failed", 3));
    w.apply(&once(a, 4, "other job", "lost", 2));
    w.release(a, 4);
    w.apply(&once(a, 5, "job", "running", 2));
    w.apply(&set(a, 6, 5, b"half", false));
    w.apply(&once(b, 1, "job", "running", 3));
    w.apply(&once(b, 2, "job", "next", 1));
    w
}

#[test]
fn slots_are_compared_by_equality_and_not_by_order() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    let slots = ["week-52", "week-1", "12-24", "12-23"];
    assert_eq!(slots.map(|slot| runs(&mut w, a, slot, 0)), [true; 4]);
    assert_eq!(slots.map(|slot| runs(&mut w, b, slot, 0)), [false; 4]);
    assert_eq!(over(&w.apply(&once(b, 1, "job", "week-1", u16::MAX))), [(b, RunState::Done, 1)]);
}

#[test]
fn a_success_answers_all_waiters_of_its_slot_and_grants_the_next_slot() {
    let (mut w, [a, b, c, d]) = world(ClusterLimits::default());
    for (session, slot) in [(a, "mon"), (b, "mon"), (c, "tue"), (d, "mon")] {
        w.apply(&once(session, 1, "job", slot, 2));
    }
    assert!(matches!(w.reply(&once(b, 1, "job", "mon", 2)), Reply::Queued { place: 0, .. }));
    for other in [once(b, 1, "job", "tue", 2), once(b, 1, "job", "mon", 3)] {
        assert_eq!(w.refusal(&other), Refusal::TicketMismatch { ticket: Ticket(1) });
    }
    let effects = w.apply(&finish(a, 2, 1, 0));
    assert_eq!(over(&effects), [b, d].map(|session| (session, RunState::Done, 1)));
    assert_eq!(granted(&effects), [(c, Ticket(1))]);
    for (repeat, ticket) in [(finish(a, 2, 1, 0), Ticket(2)), (once(b, 1, "job", "mon", 2), Ticket(1))] {
        assert_eq!(w.refusal(&repeat), Refusal::TicketFinished { ticket, outcome: Outcome::Done });
    }
}

#[test]
fn every_grant_counts_as_a_try_however_its_run_ends() {
    for end in 0..4 {
        let (mut w, [a, b, c]) = world(ClusterLimits::default());
        for session in [a, b, c] {
            w.apply(&once(session, 1, "job", "mon", 2));
        }
        let effects = w.apply(&match end {
            0 => finish(a, 2, 1, 1),
            1 => Command::Release { session: a, ticket: Ticket(1) },
            2 => Command::EndSession { session: a, cause: EXPIRED, release_now: 50, outage: None },
            _ => order(OperatorAct::ForceRelease { key: name("job"), epoch: Epoch(1) }),
        });
        assert_eq!(granted(&effects), [(b, Ticket(1))]);
        // Neither the former holder nor a waiter can record a success.
        w.refusal(&finish(a, 3, 1, 0));
        w.refusal(&finish(c, 2, 1, 0));
        let given_up = [(c, RunState::of_status(7), 2)];
        assert_eq!(over(&w.apply(&finish(b, 2, 1, 7))), given_up);
        assert_eq!(over(&w.apply(&once(c, 3, "job", "mon", 2))), given_up);
        assert!(matches!(w.reply(&once(c, 4, "job", "mon", 3)), Reply::Granted { .. }));
    }
}

#[test]
fn a_job_is_no_lock_and_is_forgotten_only_when_it_is_retired() {
    let (mut w, [a]) = world(ClusterLimits { idle_keys: 0, ..ClusterLimits::default() });
    w.take(a, 1, "lock");
    for command in [once(a, 2, "lock", "mon", 1), finish(a, 3, 1, 0)] {
        assert_eq!(w.refusal(&command), Refusal::ClassMismatch { has: Class::Advisory });
    }
    w.apply(&once(a, 4, "job", "mon", 1));
    w.refusal(&Command::Downgrade { session: a, ticket: Ticket(5), holds: Ticket(4) });
    assert_eq!(w.refusal(&retire("job", 1)), Refusal::InUse);
    w.apply(&finish(a, 6, 4, 0));
    assert_eq!(w.refusal(&acquire(a, 7, "job", true)), crate::handlers::once::key_is_a_job());
    assert!(!runs(&mut w, a, "mon", 0));
    w.apply(&retire("job", 1));
    assert_eq!(w.machine.note_and_job_counts(), crate::NoteAndJobCounts::default());
    assert!(runs(&mut w, a, "mon", 0));
    assert_eq!(w.describe("job").epoch, Epoch(2));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn a_job_remembers_its_last_thousand_successes_however_many_slots_fail() {
    let (mut w, [a]) = world(ClusterLimits::default());
    for status in [0, 1] {
        assert!((0..=SLOTS_KEPT).rev().all(|n| runs(&mut w, a, &format!("{status}/{n:04}"), status)));
    }
    let copy = restore(ClusterLimits::default(), &chunks(&mut w.machine), 1, Mutants::NONE).unwrap();
    assert_eq!(copy.digest(), w.machine.digest());
    let again = ["0/0999", "1/0999", "1/1000", "0/1000"].map(|slot| runs(&mut w, a, slot, 0));
    assert_eq!(again, [false, false, true, true], "the first to end is the first to be forgotten");
    w.compare(&[name("job")]);
}

#[test]
fn jobs_that_fill_their_share_get_no_new_slots_unless_those_replace_old_ones() {
    for slots in [3, SLOTS_KEPT as u64] {
        let share = JOB_COST + KEY_COST + 3 + slots * (SLOT_COST + 4 + "owner 1".len() as u64);
        let (mut w, [a]) = world(ClusterLimits { state_bytes: 4 * share, ..ClusterLimits::default() });
        assert!((0..slots).all(|n| runs(&mut w, a, &format!("{n:04}"), 0)));
        let full = quota("the size of all jobs in bytes", share);
        assert_eq!(w.refusal(&once(a, 1, "new job", "next", 1)), full);
        assert!(!runs(&mut w, a, "0000", 0));
        match slots {
            3 => assert_eq!(w.refusal(&once(a, 2, "job", "next", 1)), full),
            _ => assert!(runs(&mut w, a, "next", 0)),
        }
        assert_eq!(w.machine.note_and_job_counts().job_bytes, share);
        w.take(a, 3, "a lock still has room");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_number_of_jobs_is_limited_and_a_retirement_makes_room() {
    let (World { machine: mut m, .. }, [a]) = world(ClusterLimits::default());
    let run = |m: &mut Machine, n: u64, key: &str, slot| {
        alone(m, &once(a, 2 * n + 1, key, slot, 1)).or_else(|| alone(m, &finish(a, 2 * n + 2, 2 * n + 1, 0)))
    };
    let most = JOBS_MAX as u64;
    (0..most).for_each(|n| assert_eq!(run(&mut m, n, &format!("{n}"), "mon"), None));
    assert_eq!(run(&mut m, most, "new", "mon"), Some(quota("the number of jobs", most)));
    assert_eq!(run(&mut m, most + 1, "0", "tue"), None);
    alone(&mut m, &retire("1", 1));
    assert_eq!(run(&mut m, most + 2, "new", "mon"), None);
}

#[test]
fn a_restore_from_a_backup_keeps_notes_and_slots_and_ends_the_run_under_way() {
    let mut m = some_of_everything().machine;
    let at = Applied { index: m.index().next(), clock_ms: 0 };
    let done = m.restore_as_new(at, Epoch(1 << 50), name("ops"), name("test")).unwrap();
    assert_eq!((done.released, done.quarantined, done.waits), (1, 0, 2));
    let m = restore(random::small(), &chunks(&mut m), 1, Mutants::NONE).unwrap();
    m.check();
    assert_eq!([note(&m, "noted"), note(&m, "job")], [Some((&b"row 17 of 40"[..], 1)), Some((b"half", 3))]);
    let states: Vec<_> = m.list_runs(&name("job"), None, 9, 0).0.iter().map(|run| run.state).collect();
    assert_eq!(states, [RunState::Lost, RunState::of_status(3), RunState::Done]);
}

#[test]
fn an_offer_to_a_waiter_that_has_gone_is_no_try() {
    let (mut w, [first, dead, impatient, last]) = world(ClusterLimits::default());
    [first, dead, impatient, last].into_iter().for_each(|host| w.does(&on_offer(host, 1, "mon", 2)));
    let offered = |session| Effect::Offered { session, ticket: Ticket(1) };
    let tries = |w: &World| w.machine.list_runs(&name("job"), None, 1, 0).0[0].tries;
    assert!(w.apply(&finish(first, 2, 1, 1)).contains(&offered(dead)));
    assert!(w.end(dead, EXPIRED, 50).contains(&offered(impatient)));
    let cancel = Command::Cancel { session: impatient, ticket: Ticket(1), timeout: true };
    assert!(w.apply(&cancel).contains(&offered(last)));
    assert_eq!(tries(&w), 1);
    for _ in 0..2 {
        assert!(matches!(w.reply(&on_offer(last, 1, "mon", 2)), Reply::Granted { .. }));
        assert_eq!(tries(&w), 2);
    }
    w.end(last, EXPIRED, 50);
    assert_eq!(over(&w.apply(&on_offer(first, 3, "mon", 2))), [(first, RunState::Lost, 2)]);
}

#[test]
fn a_run_that_is_stopped_from_outside_is_no_try_within_a_bound() {
    let (mut w, [a]) = world(ClusterLimits::default());
    for ticket in (1..).step_by(2).take(usize::from(STOPS_MAX) + 1) {
        assert!(matches!(w.reply(&on_offer(a, ticket, "mon", 1)), Reply::Granted { .. }));
        w.does(&stop(a, ticket + 1, ticket, 143));
    }
    assert_eq!(over(&w.apply(&on_offer(a, 50, "mon", 1))), [(a, RunState::of_status(143), 1)]);
    w.does(&on_offer(a, 51, "tue", 1));
    w.does(&stop(a, 52, 51, 0));
    assert_eq!(
        over(&w.apply(&on_offer(a, 53, "tue", 9))),
        [(a, RunState::Done, 1)],
        "it succeeded all the same"
    );
}
