//! Reservations: who gets a reserved key, and how a reservation ends.

use alloc::string::ToString;
use alloc::vec;

use palisade_types::access::{Rule, Verb};
use palisade_types::reservation::{NewReservation, ReservationChange, ReservationOrder, not_reserved};
use palisade_types::{Caller, Epoch, OperatorAct, TransitionKind};

use super::names::{caller, deed};
use super::notes::{EXPIRED, retire};
use super::snapshot::{chunks, restore};
use super::*;
use crate::Deed;
use crate::handlers::reservations::not_reservable;

const SWEEP: Command = Command::Sweep { releases: 0 };

pub(super) fn reserve_for(
    session: SessionId,
    holds: u64,
    key: &str,
    id: &str,
    for_ms: Option<u64>,
) -> Command {
    let new =
        NewReservation { key: name(key), id: name(id), by: name("ann"), reason: name("release"), for_ms };
    deed(&Caller::anonymous(), Deed::Reserve { session, holds: Ticket(holds), new })
}

pub(super) fn change(caller: &Caller, key: &str, id: &str, change: ReservationChange) -> Command {
    deed(caller, Deed::ChangeReservation(ReservationOrder { key: name(key), id: name(id), change }))
}

pub(super) fn end(caller: &Caller, key: &str, id: &str) -> Command {
    change(caller, key, id, ReservationChange::End { by: name("bob") })
}

/// Makes a step of an acquire.
pub(super) fn in_reservation(acquire: Command, id: &str) -> Command {
    let Command::Acquire { session, ticket, key, class, resource, mode, wait, on_death, .. } = acquire else {
        panic!("not an acquire")
    };
    Command::AcquireStep {
        session,
        ticket,
        key,
        class,
        resource,
        mode,
        wait,
        on_death,
        reservation: name(id),
    }
}

fn step(session: SessionId, ticket: u64, id: &str) -> Command {
    in_reservation(acquire(session, ticket, "k", true), id)
}

fn unreserve(id: &str) -> Command {
    end(&Caller::anonymous(), "k", id)
}

/// A session of each name. The first has used its ticket 1 to reserve `k` as `run`.
pub(super) fn reserved<const N: usize>(names: [&str; N], for_ms: Option<u64>) -> (World, [SessionId; N]) {
    let (mut w, sessions) = names::world(names);
    w.apply(&Command::RaiseVersion { version: ClusterVersion::FLEETS });
    w.take(sessions[0], 1, "k");
    w.does(&reserve_for(sessions[0], 1, "k", "run", for_ms));
    (w, sessions)
}

impl World {
    pub(super) fn compare_reservations(&self) {
        let (now, all) = (self.now(), self.model.reservations(self.now()));
        assert_pages(&all, |last| self.machine.list_reservations("", last.map(|it| it.key.as_str()), 2, now));
        let oldest = all.iter().filter(|it| it.ends_in_ms.is_none()).min_by_key(|it| it.revision);
        let counts = self.machine.service_counts(now);
        assert_eq!(
            (counts.reservations, counts.oldest_reservation_ms),
            (all.len() as u64, oldest.map_or(0, |it| it.ago_ms))
        );
        assert_eq!(
            self.machine.expired_reservation(now).is_some(),
            all.iter().any(|it| it.ends_in_ms == Some(0))
        );
    }

    fn is_reserved(&self) -> bool {
        self.compare(&[name("k")]);
        self.machine.reservation(&name("k"), self.now()).is_some()
    }
}

#[test]
fn a_reservation_outlives_its_session_and_only_its_steps_get_the_key() {
    let (mut w, [a, b, c]) = reserved(["anonymous"; 3], None);
    w.end(a, EXPIRED, 50);
    let Reply::Queued { holder, .. } = w.reply(&acquire(b, 1, "k", true)) else { panic!("not queued") };
    assert_eq!(holder.owner.as_deref(), Some("reservation run by ann: release"));
    assert_eq!(w.refusal(&step(c, 1, "other")), not_reserved("other"));
    assert!(matches!(w.reply(&step(c, 2, "run")), Reply::Granted { fence, .. } if fence.epoch() == Epoch(2)));
    assert!(matches!(w.reply(&step(c, 3, "run")), Reply::Queued { place: 0, .. }));
    assert!(matches!(w.reply(&step(c, 4, "run")), Reply::Queued { place: 1, .. }));
    assert_eq!(w.release(c, 2), [(c, Ticket(3))]);
    assert_eq!(granted(&w.end(c, EXPIRED, 50)), []);
    assert_eq!(w.refusal(&retire("k", 3)), Refusal::InUse);
    assert_eq!(granted(&w.apply(&unreserve("run"))), [(b, Ticket(1))]);
}

#[test]
fn the_end_spares_a_running_step_and_dismisses_the_waiting_ones() {
    let (mut w, [a, b]) = reserved(["anonymous"; 2], None);
    w.queue(b, 1, "k");
    (2..4).for_each(|ticket| w.does(&step(a, ticket, "run")));
    assert_eq!(w.apply(&unreserve("run"))[1..], [Effect::Dismissed { session: a, ticket: Ticket(3) }]);
    assert_eq!(w.holder("k"), Some(a));
    assert!(matches!(w.reply(&step(a, 2, "run")), Reply::Granted { .. }), "a retry finds its grant");
    assert_eq!(w.release(a, 2), [(b, Ticket(1))]);
}

#[test]
fn a_retry_changes_nothing_and_a_late_one_neither_revives_nor_ends_a_reservation() {
    let (mut w, [a]) = reserved(["anonymous"], None);
    let again = reserve_for(a, 1, "k", "run", Some(5));
    w.does(&again);
    assert_eq!(w.machine.reservation(&name("k"), 0).unwrap().ends_in_ms, None);
    w.does(&unreserve("run"));
    w.refusal(&again);
    w.take(a, 2, "k");
    w.does(&reserve_for(a, 2, "k", "next", None));
    w.does(&unreserve("run"));
    assert!(w.machine.audited().is_none() && w.is_reserved());
}

#[test]
fn the_retry_of_a_forced_release_gets_the_first_answer_however_the_key_was_reserved() {
    // The first ticket of a session gives a key's record a higher rank.
    for ticket in [1, 2] {
        let (mut w, [a]) = names::world(["anonymous"]);
        w.apply(&Command::RaiseVersion { version: ClusterVersion::FLEETS });
        w.take(a, ticket, "k");
        w.does(&reserve_for(a, ticket, "k", "run", None));
        let first = w.reply(&operators::force("k", 1));
        assert!(matches!(first, Reply::OperatorDone { .. }) && !w.is_reserved());
        assert_eq!(w.reply(&operators::force("k", 1)), first);
    }
}

#[test]
fn only_an_exclusive_grant_of_a_plain_lock_becomes_a_reservation() {
    let (mut w, [a]) = reserved(["anonymous"], None);
    w.does(&step(a, 2, "run"));
    w.does(&acquire_as(a, 3, "shared", Mode::Shared, false));
    w.does(&once::once(a, 4, "job", "mon", 1));
    w.does(&pools::claim(a, 5, "gpus", 2));
    for (holds, key) in [(2, "k"), (2, "other"), (3, "shared"), (4, "job"), (5, "gpus"), (5, "gpus#0")] {
        assert_eq!(w.refusal(&reserve_for(a, holds, key, "new", None)), not_reservable(), "{key}");
    }
}

#[test]
fn a_reserved_key_with_the_name_of_a_place_is_not_retired_as_a_leftover_of_a_pool() {
    let (mut w, [a]) = reserved(["anonymous"], None);
    w.take(a, 2, "p#0");
    w.does(&Command::SetNote {
        session: a,
        ticket: Ticket(3),
        holds: Ticket(2),
        value: (*b"7").into(),
        release: false,
    });
    w.does(&reserve_for(a, 2, "p#0", "run", None));
    assert_eq!(w.refusal(&retire("p", Epoch::MAX.0)), Refusal::InUse);
}

#[test]
fn a_reservation_expires_by_the_date_and_can_be_extended_until_then() {
    let (mut w, [_, b]) = reserved(["anonymous"; 2], Some(1_000));
    w.queue(b, 1, "k");
    w.clock_ms += 999;
    assert_eq!((w.apply(&SWEEP), w.machine.load(w.now()).longest_wait_ms), (vec![], 0));
    w.apply(&Command::Date { ms: pools::DATE });
    let extend = |for_ms| change(&Caller::anonymous(), "k", "run", ReservationChange::Extend { for_ms });
    assert!(w.refusal(&extend(0)).to_string().contains("cannot last"));
    w.does(&extend(60_000));
    w.clock_ms += 2_000;
    assert!(w.apply(&SWEEP).is_empty() && w.is_reserved());
    w.apply(&Command::Date { ms: pools::DATE + 60_000 });
    assert_eq!(granted(&w.apply(&SWEEP)), [(b, Ticket(1))]);
    assert_eq!(w.refusal(&extend(1)), not_reserved("run"));
}

#[test]
fn another_name_needs_operate_and_can_only_end_a_reservation() {
    let (mut w, [_, b]) = reserved(["cn:a", "cn:b"], None);
    let [owner, other, ops] = ["cn:a", "cn:b", "cn:ops"].map(|it| caller(&[it]));
    w.enact(
        vec![Rule::new(&["cn:*"], &[Verb::Lock], &[""]), Rule::new(&["cn:ops"], &[Verb::Operate], &["k"])],
        vec![],
    );
    w.forbids(&step(b, 1, "run"));
    w.forbids(&end(&other, "k", "run"));
    w.forbids(&change(&ops, "k", "run", ReservationChange::Extend { for_ms: 1 }));
    w.does(&change(&owner, "k", "run", ReservationChange::Confirm));
    w.does(&end(&ops, "k", "run"));
    let (acts, _) = w.machine.list_operator_acts(Revision(0), 9, 0);
    assert_eq!(acts[0].act, OperatorAct::ForceRelease { key: name("k"), epoch: Epoch(1) });
    assert!(!w.is_reserved());
}

#[test]
fn a_reservation_counts_as_a_stored_key_of_its_prefix() {
    let (mut w, [a]) = reserved(["cn:a"], None);
    w.enact(vec![Rule::new(&["cn:a"], &[Verb::Lock], &[""])], vec![bounds::under("k", [Some(1), None])]);
    w.take(a, 2, "k2");
    assert!(matches!(w.refusal(&reserve_for(a, 2, "k2", "run", None)), Refusal::QuotaExceeded { .. }));
    w.does(&end(&caller(&["cn:a"]), "k", "run"));
    w.does(&reserve_for(a, 2, "k2", "run", None));
}

#[test]
fn the_history_has_one_row_for_a_reservation() {
    let (mut w, [_]) = reserved(["anonymous"], None);
    assert!(!w.machine.has_ended_tenures());
    w.does(&operators::force("k", 1));
    let rows: Vec<_> =
        w.machine.ended_tenures(0).map(|it| (it.epoch, it.owner.cloned(), it.end.unwrap().how)).collect();
    assert_eq!(rows, [(Epoch(1), Some(name("reservation run by ann: release")), TransitionKind::Forced)]);
    w.apply(&SWEEP);
    assert!(!w.machine.has_ended_tenures() && !w.is_reserved());
}

#[test]
fn a_snapshot_and_a_restore_keep_a_reservation_and_the_digest_covers_its_end() {
    let (mut w, [a, b]) = reserved(["anonymous"; 2], Some(9_000));
    w.queue(b, 1, "k");
    (2..4).for_each(|ticket| w.does(&step(a, ticket, "run")));
    let mut copy = restore(random::small(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
    assert_eq!(copy.digest(), w.machine.digest());
    assert_ne!(
        reserved(["anonymous"], Some(1)).0.machine.digest(),
        reserved(["anonymous"], Some(2)).0.machine.digest()
    );
    let at = Applied { index: copy.index().next(), clock_ms: w.clock_ms };
    copy.restore_as_new(at, Epoch(1 << 50), name("ops"), name("test")).unwrap();
    copy.check();
    let holders = copy.describe(&name("k"), 0).holders;
    assert_eq!(holders.iter().map(|it| it.reservation()).collect::<Vec<_>>(), [Some(&name("run"))]);
}
