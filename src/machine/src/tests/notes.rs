//! Notes: only the present exclusive holder writes them, and they stay until it or an operator removes them.

use super::snapshot::new;
use super::*;
use alloc::format;
use palisade_types::limits::{KEY_COST, NOTE_COST, NOTES_MAX, VALUE_BYTES_MAX};
use palisade_types::{Epoch, Mutant, OperatorAct};

pub(super) const EXPIRED: Cause = Cause::Expired { silent_ms: 40_000 };

/// A world that knows notes, and its sessions.
pub(super) fn world<const N: usize>(limits: ClusterLimits) -> (World, [SessionId; N]) {
    let mut w = World::with(limits);
    w.apply(&Command::RaiseVersion { version: ClusterVersion::NOTES });
    let sessions = core::array::from_fn(|n| w.open(n as u128 + 1));
    (w, sessions)
}

pub(super) fn set(session: SessionId, ticket: u64, holds: u64, value: &[u8], release: bool) -> Command {
    Command::SetNote { session, ticket: Ticket(ticket), holds: Ticket(holds), value: value.into(), release }
}

pub(super) fn order(act: OperatorAct) -> Command {
    Command::Operator { by: name("ops"), reason: name("test"), act, release_now: 0 }
}

pub(super) fn retire(key: &str, epoch: u64) -> Command {
    order(OperatorAct::Retire { key: name(key), epoch: Epoch(epoch) })
}

pub(super) fn quota(what: &str, limit: u64) -> Refusal {
    Refusal::QuotaExceeded { what: what.into(), limit }
}

/// Applies a command without the model, which is too slow for large states. Gives the refusal, if there is one.
pub(super) fn alone(machine: &mut Machine, command: &Command) -> Option<Refusal> {
    let (mut bytes, mut effects) = (Vec::new(), Vec::new());
    command.encode(&mut bytes);
    machine.apply(Applied { index: machine.index().next(), clock_ms: 0 }, &bytes, &mut effects).unwrap();
    if let Effect::Reply(Reply::Refused(refusal)) = effects.swap_remove(0) { Some(refusal) } else { None }
}

pub(super) fn note<'a>(machine: &'a Machine, key: &str) -> Option<(&'a [u8], u64)> {
    machine.note(&name(key)).map(|note| (&note.value[..], note.epoch.0))
}

#[test]
fn a_note_outlives_its_writer_and_a_repeat_does_not_bring_an_older_one_back() {
    let (mut w, [a, b, c]) = world(ClusterLimits::default());
    w.take(a, 1, "k");
    w.queue(b, 1, "k");
    w.queue(c, 1, "k");
    w.apply(&set(a, 2, 1, b"one", false));
    w.apply(&set(a, 3, 1, b"two", false));
    let done = Refusal::TicketFinished { ticket: Ticket(2), outcome: Outcome::Done };
    assert_eq!(w.refusal(&set(a, 2, 1, b"one", false)), done);
    assert_eq!(w.machine.noted(), []);
    w.end(a, EXPIRED, 50);
    assert_eq!(note(&w.machine, "k"), Some((&b"two"[..], 1)));
    assert_eq!(granted(&w.apply(&set(b, 2, 1, b"three", true))), [(c, Ticket(1))]);
    assert_eq!(note(&w.machine, "k"), Some((&b"three"[..], 2)), "the writer's epoch, not the successor's");
}

#[test]
fn a_leader_writes_the_note_and_no_waiter_sharer_or_former_holder_does() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    for (ticket, key) in (1..).zip(["released", "forced", "downgraded"]) {
        w.take(a, ticket, key);
    }
    w.release(a, 1);
    w.apply(&order(OperatorAct::ForceRelease { key: name("forced"), epoch: Epoch(1) }));
    w.apply(&Command::Downgrade { session: a, ticket: Ticket(4), holds: Ticket(3) });
    w.apply(&acquire_as(a, 5, "shared", Mode::Shared, false));
    for session in [b, a] {
        w.apply(&Command::Campaign {
            session,
            ticket: Ticket(6),
            key: name("e"),
            value: [].into(),
            wait: true,
        });
    }
    for holds in 1..=7 {
        w.refusal(&set(a, 10 + holds, holds, b"no", true));
    }
    assert_eq!((w.machine.note_and_job_counts().notes, w.holder("shared")), (0, Some(a)));
    w.apply(&set(b, 7, 6, b"yes", false));
    assert_eq!(note(&w.machine, "e"), Some((&b"yes"[..], 1)));
}

#[test]
fn an_ended_session_writes_no_note_though_it_has_the_newest_epoch() {
    let (mut w, [a]) = world(ClusterLimits::default());
    let mut closed = acquire(a, 1, "quarantine", false);
    if let Command::Acquire { on_death, .. } = &mut closed {
        *on_death = OnDeath::Quarantine;
    }
    w.apply(&closed);
    w.take(a, 2, "backlog");
    w.end(a, EXPIRED, 0);
    for (holds, key, standing) in [(1, "quarantine", Standing::Quarantined), (2, "backlog", Standing::Ending)]
    {
        let refusal = w.refusal(&set(a, holds + 2, holds, b"late", true));
        assert_eq!(refusal, Refusal::SessionEnded { session: a, cause: EXPIRED });
        assert_eq!((w.describe(key).holders[0].standing, note(&w.machine, key)), (standing, None));
    }
    let mut wrong = new(ClusterLimits::default(), Mutants::only(Mutant::QuarantinedWritesNote));
    w.log.iter().for_each(|(at, bytes)| wrong.apply(*at, bytes, &mut Vec::new()).unwrap());
    assert!(note(&wrong, "quarantine").is_some(), "these commands find the mutant");
}

#[test]
fn a_key_with_a_note_is_not_reclaimed_until_the_note_is_removed_or_the_key_retired() {
    let (mut w, [a]) = world(ClusterLimits { idle_keys: 1, ..ClusterLimits::default() });
    for (n, key) in [(1, "emptied"), (3, "retired")] {
        w.take(a, n, key);
        w.apply(&set(a, n + 1, n, b"v", true));
    }
    let churn = |w: &mut World, from: u64| {
        for n in from..from + 3 {
            w.take(a, n, &format!("other {n}"));
            w.release(a, n);
        }
        (w.machine.counts().keys, w.machine.counts().idle_keys)
    };
    assert_eq!(churn(&mut w, 10), (3, 1));
    assert_eq!(w.take(a, 5, "emptied").epoch(), Epoch(2));
    for removal in [set(a, 6, 5, b"", true), retire("retired", 1)] {
        w.apply(&removal);
        assert!(w.machine.noted()[0].note.value.is_empty());
    }
    assert_eq!(churn(&mut w, 20), (1, 1));
    assert_eq!(w.machine.note_and_job_counts(), crate::NoteAndJobCounts::default());
    w.compare(&[]);
}

#[test]
fn notes_fill_a_quarter_of_the_state_at_most_and_leave_the_rest_to_others() {
    let share = KEY_COST + 1 + NOTE_COST + 1_000;
    let (mut w, [a]) = world(ClusterLimits { state_bytes: 4 * share, ..ClusterLimits::default() });
    let full = quota("the size of all notes in bytes", share);
    w.take(a, 1, "k");
    assert_eq!(w.refusal(&set(a, 2, 1, &[1; 1_001], true)), full);
    w.apply(&set(a, 3, 1, &[1; 1_000], false));
    assert_eq!(w.machine.note_and_job_counts().note_bytes, share);
    w.take(a, 4, "other");
    assert_eq!(w.refusal(&set(a, 5, 4, b"v", false)), full);
    w.apply(&set(a, 6, 1, &[2; 1_000], false));
    assert_eq!(note(&w.machine, "k"), Some((&[2; 1_000][..], 1)), "the same length needs no room");
    // The quota of the whole state applies too.
    w.apply(&set(a, 7, 1, b"v", false));
    for n in 10..30 {
        w.apply(&acquire(a, n, &format!("{n}"), false));
    }
    let refusal = w.refusal(&set(a, 8, 1, &[3; 1_000], false));
    assert!(matches!(refusal, Refusal::QuotaExceeded { limit, .. } if limit == 4 * share), "{refusal:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_number_of_notes_is_limited_and_a_retirement_makes_room() {
    let (World { machine: mut m, .. }, [a]) = world(ClusterLimits::default());
    let write = |m: &mut Machine, n: u64, key: &str| {
        assert_eq!(alone(m, &acquire(a, 2 * n + 1, key, false)), None);
        alone(m, &set(a, 2 * n + 2, 2 * n + 1, format!("{n}").as_bytes(), true))
    };
    let most = NOTES_MAX as u64;
    (0..most).for_each(|n| assert_eq!(write(&mut m, n, &format!("{n}")), None));
    assert_eq!(write(&mut m, most, "new"), Some(quota("the number of notes", most)));
    assert_eq!(write(&mut m, most + 1, "0"), None, "a note that is there may grow");
    alone(&mut m, &retire("1", 1));
    assert_eq!(write(&mut m, most + 2, "newer"), None);
}

#[test]
fn a_page_of_notes_is_bounded_in_bytes() {
    let (mut w, [a]) = world(ClusterLimits::default());
    for n in 10..30 {
        w.take(a, n, &format!("k{n}"));
        w.apply(&set(a, n + 20, n, &[7; VALUE_BYTES_MAX], true));
    }
    for (prefix, after, wanted) in
        [("", None, (16, true)), ("", Some("k25"), (4, false)), ("k1", None, (10, false))]
    {
        let (rows, more) = w.machine.list_notes(prefix, after, 1_000);
        assert_eq!((rows.len(), more), wanted);
    }
}
