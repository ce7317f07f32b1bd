//! What the rows of the history say about special grants.

use palisade_types::history::{
    HistoryPosition, HistoryQuery, Outage, Quarantine, Tenure, TenureHead, TenureRun,
};
use palisade_types::{Epoch, OperatorAct, Reader, RunState, TransitionKind, Writer};

use super::notes::EXPIRED;
use super::once::{finish, on_offer, once};
use super::quarantine::{closed, order};
use super::snapshot::{chunks, restore};
use super::*;

const TODAY: u64 = 1_800_000_000_000;

fn world() -> (World, [SessionId; 2]) {
    let (mut w, sessions) = notes::world(ClusterLimits::default());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::DETAILS });
    w.apply(&Command::Date { ms: TODAY });
    (w, sessions)
}

/// The one grant that a command ends, read back from its bytes, and whether these show an abnormal end.
fn ended(w: &mut World, command: &Command) -> (Tenure, bool) {
    w.apply(command);
    w.machine.check();
    let mut bytes = Vec::new();
    w.machine.ended_tenures(0).for_each(|tenure| tenure.encode(&mut Writer(&mut bytes)));
    let (head, mut r) = (TenureHead::decode(&mut Reader::new(&bytes)).unwrap(), Reader::new(&bytes));
    let tenure = Tenure::decode(&mut r).unwrap();
    r.finish().unwrap();
    assert_eq!(
        (head.is_job(), head.is_election()),
        (tenure.details.run.is_some(), tenure.details.is_election)
    );
    (tenure, head.ended_abnormally())
}

fn held(machine: &Machine, key: &str) -> Tenure {
    let query = HistoryQuery {
        key: name(key),
        since_ms: 0,
        until_ms: u64::MAX,
        below: HistoryPosition::START,
        rows: 1,
    };
    machine.held_tenures(&query, 1, 0).0.remove(0)
}

fn end(session: SessionId, cause: Cause) -> Command {
    Command::EndSession { session, cause, release_now: 50, outage: None }
}

#[test]
fn a_downgrade_a_release_and_a_close_leave_ordinary_rows() {
    let (mut w, [session, _]) = world();
    w.take(session, 1, "k");
    w.apply(&closed(session, 2, "q"));
    for (command, how) in [
        (Command::Downgrade { session, ticket: Ticket(3), holds: Ticket(1) }, TransitionKind::Downgraded),
        (Command::Release { session, ticket: Ticket(3) }, TransitionKind::Released),
        (end(session, Cause::Closed), TransitionKind::SessionEnded(Cause::Closed)),
    ] {
        let (row, is_abnormal) = ended(&mut w, &command);
        assert_eq!((row.end.unwrap().how, row.has_details(), is_abnormal), (how, false, false));
    }
}

#[test]
fn a_run_has_its_slot_and_result_and_an_offer_that_was_not_taken_has_none() {
    let (mut w, [a, b]) = world();
    let run = |slot, state| Some(TenureRun { slot: name(slot), state });
    w.apply(&once(a, 1, "job", "mon", 2));
    w.apply(&on_offer(b, 1, "mon", 2));
    assert_eq!(held(&w.machine, "job").details.run, run("mon", RunState::Running));
    assert_eq!(ended(&mut w, &finish(a, 2, 1, 3)).0.details.run, run("mon", RunState::of_status(3)));
    assert_eq!(ended(&mut w, &Command::Release { session: b, ticket: Ticket(1) }).0.details.run, None);
    w.apply(&once(a, 3, "job", "tue", 2));
    assert_eq!(ended(&mut w, &end(a, EXPIRED)).0.details.run, run("tue", RunState::Lost));
}

#[test]
fn a_leadership_is_marked_and_so_is_its_release_after_the_maximum_hold_time() {
    let (mut w, [session, _]) = world();
    let ticket = Ticket(1);
    w.apply(&Command::Campaign { session, ticket, key: name("e"), value: Default::default(), wait: false });
    let (row, is_abnormal) = ended(&mut w, &Command::ReleaseOverheld { session, ticket });
    assert!(row.details.is_election && row.details.is_overheld && is_abnormal);
    w.apply(&Command::ReleaseOverheld { session, ticket });
    assert!(!w.machine.has_ended_tenures());
}

#[test]
fn a_quarantine_is_shown_while_it_lasts_and_afterwards_and_does_not_count_as_held() {
    let (mut w, [session, _]) = world();
    w.apply(&closed(session, 1, "k"));
    w.apply(&closed(session, 2, "l"));
    w.clock_ms += 5;
    w.apply(&end(session, EXPIRED));
    w.clock_ms += 900;
    let since = |since_ms| Some(Quarantine { cause: EXPIRED, since_ms });
    assert_eq!(held(&w.machine, "k").details.quarantine, since(Some(TODAY + 5)));
    let copy = restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
    assert_eq!(held(&copy, "k").details.quarantine, since(None));
    for act in
        [OperatorAct::ForceRelease { key: name("k"), epoch: Epoch(1) }, OperatorAct::ReportDead { session }]
    {
        let (row, is_abnormal) = ended(&mut w, &order(act));
        assert_eq!(row.details.quarantine, since(Some(TODAY + 5)));
        assert_eq!((row.held_until_ms(), is_abnormal), (Some(TODAY + 5), true));
    }
}

#[test]
fn an_outage_does_not_count_as_held_even_if_a_later_sweep_releases_the_key() {
    let (mut w, [session, _]) = world();
    w.take(session, 1, "k");
    w.clock_ms += 17_000;
    let outage = Some(Outage { from_ms: TODAY + 1_000, until_ms: TODAY + 13_000 });
    w.apply(&Command::EndSession { session, cause: EXPIRED, release_now: 0, outage });
    let (row, is_abnormal) = ended(&mut w, &Command::Sweep { releases: 1 });
    assert_eq!((row.details.outage, row.held_until_ms(), is_abnormal), (outage, Some(TODAY + 1_000), true));
}
