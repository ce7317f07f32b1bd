//! Drained places, paused jobs, and when a job counts as failed.

use alloc::string::{String, ToString};
use alloc::{format, vec};

use palisade_types::access::Verb;
use palisade_types::findings::JobResult;
use palisade_types::limits::DRAINED_PLACES_MAX;
use palisade_types::{Caller, RunState, ServiceOrder};

use super::notes::{EXPIRED, quota, retire};
use super::once::{finish, on_offer, once, runs};
use super::pools::{claim, claim_until, resize};
use super::rights::admin;
use super::snapshot::{chunks, restore};
use super::*;
use crate::Deed;

pub(super) fn order(caller: &Caller, key: &str, place: Option<u16>, in_service: bool, as_of: u64) -> Command {
    let (key, as_of, by, reason) = (name(key), Revision(as_of), name("ann"), name("repairs"));
    names::deed(caller, Deed::SetService(ServiceOrder { key, place, in_service, as_of, by, reason }))
}

fn world<const N: usize>(limits: ClusterLimits) -> (World, [SessionId; N]) {
    let (mut w, sessions) = notes::world(limits);
    w.apply(&Command::RaiseVersion { version: ClusterVersion::SERVICE });
    (w, sessions)
}

/// A drained place with a holder, one without, and a paused job whose second attempt runs.
pub(super) fn some_of_everything() -> World {
    let (mut w, [a]) = world(random::small());
    w.does(&claim(a, 1, "gpus", 3));
    assert!(runs(&mut w, a, "mon", 1));
    w.does(&once(a, 2, "job", "mon", 2));
    for (key, place, in_service) in [
        ("gpus", Some(0), false),
        ("gpus", Some(1), false),
        ("gpus", Some(2), false),
        ("gpus", Some(1), true),
        ("job", None, false),
    ] {
        w.does(&order(&admin(), key, place, in_service, w.index));
    }
    w
}

impl World {
    pub(super) fn compare_service(&self) {
        let (machine, now) = (&self.machine, self.now());
        let mut actions = self.model.actions(now);
        assert_pages(&actions, |last| {
            machine.list_all_actions(last.map_or(Revision(0), |row| row.revision), 7, now)
        });
        actions.retain(|row| !matches!(row.action, palisade_types::actions::Action::Configured(_)));
        assert_pages(&actions, |last| {
            machine.list_actions(last.map_or(Revision(0), |row| row.revision), 7, now)
        });
        let mut drained = 0;
        for row in self.model.pools() {
            let places = self.model.drained(&row.key, now);
            drained += places.len() as u64;
            assert_eq!(machine.with_drained(row, now).drained, places);
        }
        let mut jobs = self.model.job_results(now);
        assert_eq!(machine.list_job_results(false, "", None, 1_000, now).0, jobs);
        let paused = jobs.iter().filter(|job| job.paused.is_some()).count() as u64;
        let counts = machine.service_counts(now);
        assert_eq!((counts.drained_places, counts.paused_jobs), (drained, paused));
        jobs.retain(JobResult::has_failed);
        assert_eq!(machine.load(now).failed_jobs, jobs.len() as u64);
        assert_eq!(machine.list_job_results(true, "", None, 1_000, now).0, jobs);
    }

    fn drain(&self, place: u16) -> Command {
        order(&admin(), "gpus", Some(place), false, self.index)
    }

    fn undrain(&self, place: u16) -> Command {
        order(&admin(), "gpus", Some(place), true, self.index)
    }

    fn pause(&self) -> Command {
        order(&admin(), "job", None, false, self.index)
    }

    fn resume(&self) -> Command {
        order(&admin(), "job", None, true, self.index)
    }

    /// The places that a command grants.
    fn places(&mut self, command: &Command) -> Vec<String> {
        let fences = self.fences(command);
        fences.iter().map(|fence| fence.split(' ').next().unwrap().to_string()).collect()
    }

    /// The result of `job`, which a machine from a snapshot must have too.
    fn job(&mut self) -> JobResult {
        self.compare(&[]);
        let copy = restore(ClusterLimits::default(), &chunks(&mut self.machine), 2, Mutants::NONE).unwrap();
        let (mut jobs, _) = self.machine.list_job_results(false, "", None, 1, self.now());
        assert_eq!(copy.list_job_results(false, "", None, 1, self.now()).0, jobs);
        jobs.remove(0)
    }

    fn failed_slot(&mut self) -> Option<String> {
        self.job().failure.map(|run| run.slot.to_string())
    }
}

const NONE: [&str; 0] = [];

#[test]
fn a_drained_place_stays_with_its_holder_and_is_granted_again_only_after_its_return() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    assert_eq!(w.places(&claim(a, 1, "gpus", 2)), ["gpus#0"]);
    w.does(&w.drain(0));
    let row = w.machine.audited().unwrap();
    assert_eq!(
        (&*row.what, row.key.as_deref(), &*row.detail),
        ("place-drained", Some("gpus#0"), "by ann: repairs")
    );
    assert_eq!(w.holder("gpus#0"), Some(a));
    assert_eq!(w.places(&claim(a, 2, "gpus", 2)), ["gpus#1"]);
    assert_eq!(w.places(&claim(b, 1, "gpus", 2)), NONE);
    assert_eq!(w.release(a, 1), []);
    assert_eq!(w.places(&w.undrain(0)), ["gpus#0"]);
    assert_eq!(w.holder("gpus#0"), Some(b));
    w.compare(&[]);
}

#[test]
fn claims_wait_for_a_pool_whose_places_are_all_drained_and_are_told_so() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    w.does(&claim(a, 1, "gpus", 1));
    w.does(&w.drain(0));
    w.release(a, 1);
    let Reply::Queued { holder, .. } = w.reply(&claim(b, 1, "gpus", 1)) else { panic!("not queued") };
    assert_eq!(holder.owner.as_deref(), Some("nobody (all places are drained)"));
    assert_eq!((w.describe("gpus").holding, w.describe("gpus").waiting), (0, 1));
    assert_eq!(w.refusal(&retire("gpus", 1)), Refusal::InUse);
    w.machine = restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
    assert_eq!(w.places(&resize(&admin(), "gpus", 1, 2)), ["gpus#1"]);
}

#[test]
fn a_place_stays_drained_through_resizes_quarantine_and_the_retirement_of_its_own_record() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    w.does(&claim(b, 1, "gpus", 2));
    w.does(&claim_until(a, 1, "gpus", 2, OnDeath::Quarantine));
    w.end(a, EXPIRED, 50);
    w.does(&w.drain(1));
    w.does(&claim(b, 2, "gpus", 2));
    assert_eq!(w.places(&operators::force("gpus#1", 2)), NONE);
    w.does(&retire("gpus#1", 2));
    w.does(&resize(&admin(), "gpus", 2, 1));
    assert_eq!(w.places(&resize(&admin(), "gpus", 1, 3)), ["gpus#2"]);
    w.compare(&[]);
}

#[test]
fn retiring_a_pool_or_a_job_forgets_what_was_out_of_service() {
    let mut w = some_of_everything();
    let a = w.machine.session_by_token(SessionToken(1)).unwrap().session;
    let late = w.drain(0);
    for (ticket, key) in [(1, "gpus"), (2, "job")] {
        w.release(a, ticket);
        w.does(&retire(key, w.describe(key).epoch.0));
    }
    assert_eq!(w.places(&claim(a, 3, "gpus", 3)), ["gpus#0"]);
    assert_eq!(w.refusal(&late), ServiceOrder::overtaken());
    assert!(runs(&mut w, a, "tue", 0));
    assert_eq!(w.machine.service.bytes(), 0);
}

#[test]
fn a_retry_changes_nothing_and_a_delayed_one_undoes_no_later_order() {
    let (mut w, [a]) = world(ClusterLimits::default());
    w.does(&claim(a, 1, "gpus", 2));
    let drain = w.drain(1);
    let done = w.reply(&drain);
    assert_eq!((w.reply(&drain), w.machine.audited()), (done, None));
    let undrain = w.undrain(1);
    (0..2).for_each(|_| w.does(&undrain));
    assert_eq!(w.refusal(&drain), ServiceOrder::overtaken());
    w.does(&w.drain(1));
    assert_eq!(w.refusal(&undrain), ServiceOrder::overtaken());
}

#[test]
fn an_order_needs_operate_and_a_place_or_a_job_that_exists() {
    let (mut w, [a]) = world(ClusterLimits::default());
    w.does(&claim(a, 1, "gpus", 2));
    assert!(runs(&mut w, a, "mon", 0));
    for (key, place, why) in [
        ("gpus", Some(2), "its last place is 1"),
        ("gpus", None, "not a job"),
        ("job", Some(0), "not a pool"),
        ("unknown", None, "not a job"),
    ] {
        assert!(w.refusal(&order(&admin(), key, place, false, w.index)).to_string().contains(why), "{key}");
    }
    w.allow("cn:ops", Verb::Operate, "gpus");
    let ops = names::caller(&["cn:ops"]);
    w.does(&order(&ops, "gpus", Some(0), false, w.index));
    w.forbids(&order(&ops, "job", None, false, w.index));
}

#[test]
fn the_number_of_drained_places_is_limited_and_a_job_can_still_be_paused() {
    let (mut w, [a]) = world(ClusterLimits::default());
    w.does(&claim(a, 1, "gpus", 10_000));
    assert!(runs(&mut w, a, "mon", 0));
    (0..DRAINED_PLACES_MAX as u16).for_each(|place| w.does(&w.drain(place)));
    assert_eq!(w.refusal(&w.drain(9_999)), quota("the number of drained places", 1_000));
    w.does(&w.pause());
    assert_eq!(w.places(&claim(a, 2, "gpus", 10_000)), [format!("gpus#{DRAINED_PLACES_MAX}")]);
}

#[test]
fn a_pause_lets_the_run_finish_sends_waiters_away_and_uses_no_attempt() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    w.does(&once(a, 1, "job", "mon", 2));
    w.does(&once(b, 1, "job", "tue", 2));
    assert_eq!(w.apply(&w.pause())[1..], [Effect::Dismissed { session: b, ticket: Ticket(1) }]);
    assert_eq!(w.refusal(&once(b, 2, "job", "tue", 2)).to_string(), "the job is paused by ann: repairs");
    w.does(&finish(a, 2, 1, 0));
    assert!(
        matches!(w.reply(&once(b, 3, "job", "mon", 2)), Reply::SlotOver { run, .. } if run.state == RunState::Done)
    );
    w.does(&w.resume());
    assert!(runs(&mut w, b, "tue", 0));
    assert_eq!(w.job().newest.tries, 1);
}

#[test]
fn a_pause_withdraws_an_offer() {
    let (mut w, [a, b, c]) = world(ClusterLimits::default());
    [a, b, c].into_iter().for_each(|session| w.does(&on_offer(session, 1, "mon", 2)));
    assert_eq!(w.apply(&finish(a, 2, 1, 1))[1..], [Effect::Offered { session: b, ticket: Ticket(1) }]);
    let dismissed = [c, b].map(|session| Effect::Dismissed { session, ticket: Ticket(1) });
    assert_eq!(w.apply(&w.pause())[1..], dismissed);
    let finished = Refusal::TicketFinished { ticket: Ticket(1), outcome: Outcome::Refused };
    assert_eq!(w.refusal(&on_offer(b, 1, "mon", 2)), finished);
    assert_eq!((w.holder("job"), w.job().newest.tries), (None, 1));
}

#[test]
fn a_job_stays_failed_while_the_next_slot_runs_but_not_while_it_is_paused() {
    let (mut w, [a]) = world(ClusterLimits::default());
    assert!(runs(&mut w, a, "mon", 1));
    w.does(&once(a, 1, "job", "tue", 1));
    assert!(w.job().has_failed());
    w.does(&w.pause());
    assert!(!w.job().has_failed());
    w.does(&w.resume());
    assert_eq!(w.failed_slot().as_deref(), Some("mon"));
    w.does(&finish(a, 2, 1, 0));
    assert_eq!(w.failed_slot(), None);
}

#[test]
fn a_running_attempt_counts_as_a_failure_from_the_third_on() {
    let (mut w, [a]) = world(ClusterLimits::default());
    let mut has_failed = vec![];
    for ticket in [1, 3, 5] {
        w.does(&once(a, ticket, "job", "mon", 9));
        has_failed.push(w.job().has_failed());
        w.does(&finish(a, ticket + 1, ticket, 1));
    }
    assert_eq!(has_failed, [false, false, true]);
}

#[test]
fn the_success_of_an_older_slot_hides_no_failure_of_a_newer_one() {
    // By name, the first pair is in the wrong order.
    for [older, newer] in [["wed", "thu"], ["2026-12-27", "2026-12-28"]] {
        let (mut w, [a]) = world(ClusterLimits::default());
        assert!(runs(&mut w, a, older, 1) && runs(&mut w, a, newer, 1));
        for (ticket, slot, failed) in [(1, older, Some(newer)), (3, newer, None)] {
            w.does(&once(a, ticket, "job", slot, 2));
            w.does(&finish(a, ticket + 1, ticket, 0));
            assert_eq!(w.failed_slot().as_deref(), failed);
        }
    }
}

#[test]
fn catching_up_on_a_missed_day_hides_no_failure_and_no_future_day_does() {
    let (mut w, [a]) = world(ClusterLimits::default());
    assert!(runs(&mut w, a, "2062-12-28", 0) && runs(&mut w, a, "2026-12-28", 1));
    assert!(runs(&mut w, a, "2026-12-27", 0));
    assert_eq!(w.failed_slot().as_deref(), Some("2026-12-28"));
    assert!(runs(&mut w, a, "2026-12-29", 0));
    assert_eq!(w.failed_slot(), None);
}

#[test]
fn a_job_that_has_never_succeeded_knows_its_first_run_through_all_retries() {
    let (mut w, [a]) = world(ClusterLimits::default());
    for ticket in [1, 3, 5] {
        w.does(&once(a, ticket, "job", "mon", 9));
        w.clock_ms += 1_000;
        w.does(&finish(a, ticket + 1, ticket, 1));
    }
    assert_eq!(w.job().first_run_ago_ms, Some(3_000));
    assert!(runs(&mut w, a, "tue", 0));
    assert_eq!(w.job().first_run_ago_ms, None);
}

#[test]
fn orders_that_change_something_are_on_record_from_version_8_on_and_push_out_no_other_act() {
    let (mut w, [a, b]) = world(ClusterLimits::default());
    let verbs = |machine: &Machine| {
        let (rows, _) = machine.list_actions(Revision(0), 3, 0);
        rows.iter().map(|row| row.action.verb()).collect::<Vec<_>>()
    };
    w.does(&claim(a, 1, "gpus", 3));
    w.does(&w.drain(1));
    w.apply(&Command::RaiseVersion { version: ClusterVersion::DETAILS });
    w.does(&w.undrain(1));
    w.does(&w.undrain(1));
    w.does(&notes::order(palisade_types::OperatorAct::Evict { session: b }));
    assert_eq!(verbs(&w.machine), ["undrain", "evict"]);
    for _ in 0..500 {
        w.apply(&w.drain(1));
        w.apply(&w.undrain(1));
    }
    w.compare(&[]);
    let copy = restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
    assert_eq!((verbs(&copy), copy.digest()), (vec!["evict", "drain", "undrain"], w.machine.digest()));
}
