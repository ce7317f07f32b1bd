//! Ephemeral keys that pass from one session of a client to the next.

use palisade_types::write::{Change, Guard};

use super::notes::EXPIRED;
use super::snapshot::{chunks, restore};
use super::*;

pub(super) fn register(session: SessionId, ticket: u64, id: u64, replace: bool) -> Command {
    let (key, value, registration) = (name("web"), [ticket as u8].into(), id.try_into().unwrap());
    Command::Register { session, ticket: Ticket(ticket), key, value, registration, replace }
}

fn world<const N: usize>() -> (World, [SessionId; N]) {
    let (mut w, sessions) = notes::world(ClusterLimits::default());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::FLEETS });
    (w, sessions)
}

fn owner(w: &World) -> Option<SessionId> {
    w.compare(&[name("web")]);
    w.machine.get(&name("web")).map(|row| row.session)
}

fn lost(w: &World, session: SessionId) -> Vec<u64> {
    w.machine.lost(session).map(|ticket| ticket.0).collect()
}

fn is_taken(w: &mut World, command: &Command) -> bool {
    matches!(w.reply(command), Reply::Refused(Refusal::OwnedByOther { .. }))
}

#[test]
fn a_restarted_instance_replaces_the_key_and_its_rival_is_told_but_does_not_fight() {
    let (mut w, [old, new]) = world();
    w.does(&register(old, 1, 7, true));
    w.does(&register(old, 2, 7, false));
    let effects = w.apply(&register(new, 1, 8, true));
    assert_eq!(effects[1..], [Effect::Forced { session: old, ticket: Ticket(2) }]);
    assert_eq!((owner(&w), lost(&w, old)), (Some(new), [2].into()));
    assert!(is_taken(&mut w, &register(old, 3, 7, false)));

    w.apply(&Command::Release { session: old, ticket: Ticket(2) });
    w.end(new, Cause::Closed, 50);
    w.does(&register(old, 4, 7, false));
    assert_eq!((owner(&w), lost(&w, old)), (Some(old), [].into()));
}

#[test]
fn the_key_passes_to_a_later_session_of_its_client_without_a_gap_and_never_back() {
    let (mut w, [first, second]) = world();
    w.does(&register(first, 1, 7, true));
    w.does(&register(second, 1, 7, false));
    assert!(matches!(w.machine.news(), [palisade_types::Event { what: Happened::Put { .. }, .. }]));
    assert!(is_taken(&mut w, &register(first, 2, 7, false)));
    assert!(lost(&w, first).is_empty());
    w.end(first, EXPIRED, 50);
    assert_eq!(owner(&w), Some(second));
}

#[test]
fn two_registrations_of_one_session_do_not_fight() {
    let (mut w, [a]) = world();
    w.does(&register(a, 1, 7, true));
    w.does(&register(a, 2, 8, true));
    assert_eq!(lost(&w, a), [1]);
    assert!(is_taken(&mut w, &register(a, 3, 7, false)));
}

#[test]
fn only_the_write_of_another_session_is_reported_also_after_a_restart() {
    for change in [Change::Delete { key: "web" }, Change::Ephemeral { key: "web", value: b"x" }] {
        for is_own in [true, false] {
            let (mut w, [a, b]) = world();
            w.does(&register(a, 1, 7, true));
            let restarted =
                restore(ClusterLimits::default(), &chunks(&mut w.machine), 1, Mutants::NONE).unwrap();
            w.machine = restarted;
            let guard = Guard::Revision { key: "web", modified: Revision(w.index) };
            w.does(&writes::write(if is_own { a } else { b }, 2, &[guard], &[change]));
            assert_eq!(lost(&w, a).is_empty(), is_own);
        }
    }
}

#[test]
fn a_lasting_key_is_never_replaced() {
    let (mut w, [a]) = world();
    w.does(&writes::write(a, 1, &[], &[writes::set("web")]));
    assert_eq!(w.refusal(&register(a, 2, 7, true)), Refusal::other_kind("web", true));
}

#[test]
fn a_key_that_awaits_its_sweep_is_replaced_by_a_retry_of_the_same_ticket() {
    let (mut w, [old, new]) = world();
    w.does(&register(old, 1, 7, true));
    w.end(old, EXPIRED, 0);
    assert!(matches!(w.refusal(&register(new, 1, 8, true)), Refusal::Busy { .. }));
    w.apply(&Command::Sweep { releases: 1 });
    w.does(&register(new, 1, 8, true));
    assert_eq!(owner(&w), Some(new));
}

#[test]
fn a_takeover_counts_toward_the_limit_of_its_session() {
    let (mut w, [old, new]) = notes::world(random::small());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::FLEETS });
    w.does(&register(old, 1, 7, true));
    (1..=5).for_each(|n| _ = w.take(new, n, &alloc::format!("k{n}")));
    assert!(matches!(w.refusal(&register(new, 6, 8, true)), Refusal::SessionFull { .. }));
    assert_eq!((owner(&w), lost(&w, old)), (Some(old), [].into()));
}
