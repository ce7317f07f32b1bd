//! The schedules of jobs and the remarks on their slots: who changes them, and what they outlast.

use alloc::string::String;
use alloc::{format, vec};

use palisade_types::access::Verb;
use palisade_types::limits::EXPECTATION_BYTES_MAX;
use palisade_types::schedules::{Expectation, JobChange, JobRecord, JobSchedule, JobUpdate, RemarkKind};
use palisade_types::search::Search;
use palisade_types::shards::{all_shards, shard_of};
use palisade_types::{Epoch, RunState};

use super::notes::{alone, retire};
use super::once::{finish, once, runs};
use super::rights::admin;
use super::snapshot::chunks;
use super::snapshot_damage::read_and_write_again;
use super::*;
use crate::{Deed, Share};

fn world<const N: usize>() -> (World, [SessionId; N]) {
    let (mut w, sessions) = notes::world(random::small());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::SCHEDULES });
    (w, sessions)
}

fn schedule(expression: &str, zone: Option<&str>) -> JobSchedule {
    JobSchedule::new(name(expression), zone.map(name), None)
}

fn announce(expression: &str, zone: Option<&str>, replaces: bool) -> JobChange {
    JobChange::Announce { schedule: schedule(expression, zone), replaces }
}

fn declare(expression: Option<&str>) -> JobChange {
    JobChange::Declare { schedule: expression.map(|it| schedule(it, Some("UTC"))) }
}

fn update(key: &str, change: JobChange) -> Command {
    names::deed(&admin(), Deed::UpdateJob(JobUpdate { key: name(key), change }))
}

fn processes(epoch: u64, are_alive: bool) -> Command {
    update("job", JobChange::Processes { epoch: Epoch(epoch), are_alive, names: name("upload (pid 7)") })
}

fn leave(session: SessionId, ticket: u64) -> Command {
    Command::Release { session, ticket: Ticket(ticket) }
}

impl World {
    fn record(&self) -> JobRecord {
        self.machine.check();
        self.machine.job_record(&name("job"), self.now())
    }

    fn remarks(&self) -> Vec<(RemarkKind, String)> {
        self.record().expectation.remarks.iter().map(|it| (it.kind, it.slot.as_str().into())).collect()
    }
}

/// A job with a remark of each kind, one that has never run, and one whose zone has no name.
pub(super) fn some_of_everything() -> World {
    let (mut w, [a, b]) = world();
    w.does(&update("job", announce("0 4 * * *", Some("Europe/Berlin"), true)));
    let schedule = Some(JobSchedule::new(name("@monthly"), Some(name("UTC")), Some(7_200_000)));
    w.does(&update("invoices", JobChange::Declare { schedule }));
    w.does(&update("nameless", announce("* * * * *", None, true)));
    assert!(runs(&mut w, a, "mon", 0));
    w.does(&processes(1, false));
    w.does(&once(a, 900, "job", "tue", 1));
    w.does(&processes(2, true));
    w.does(&once(b, 1, "job", "wed", 1));
    w.does(&leave(b, 1));
    w.does(&set_limits::set(&admin(), &[(palisade_types::ClusterLimit::Sessions, 7)], 0));
    w
}

#[test]
fn at_version_11_a_schedule_is_replaced_only_by_one_that_counts_for_more() {
    let (mut w, [a]) = world();
    assert!(runs(&mut w, a, "mon", 0));
    let mut since = 0;
    for (change, wanted, is_new) in [
        (announce("a", None, false), Some("a"), true),
        (announce("b", None, false), Some("a"), false),
        (announce("b", Some("UTC"), false), Some("b"), true),
        (announce("b", Some("UTC"), true), Some("b"), false),
        (announce("c", None, true), Some("b"), false),
        (announce("c", Some("UTC"), false), Some("b"), false),
        (announce("c", Some("UTC"), true), Some("c"), true),
        (announce("c", Some("Asia/Tokyo"), true), Some("c"), true),
        (declare(Some("d")), Some("d"), true),
        (announce("e", Some("UTC"), true), Some("d"), false),
        (declare(None), None, true),
        (announce("e", Some("UTC"), true), None, false),
        (declare(Some("d")), Some("d"), true),
        (JobChange::Undeclare, Some("d"), false),
        (announce("e", Some("UTC"), true), Some("e"), true),
    ] {
        w.clock_ms += 1_000;
        w.does(&update("job", change.clone()));
        since = if is_new { w.clock_ms } else { since };
        let Expectation { schedule, since_ms, .. } = w.record().expectation;
        assert_eq!((schedule.map(|it| it.expression), since_ms), (wanted.map(name), since), "{change:?}");
    }
    w.take(a, 1, "lock");
    assert!(matches!(w.refusal(&update("lock", declare(Some("a")))), Refusal::BadRequest { .. }));
}

#[test]
fn a_run_replaces_everything_except_the_grace_and_a_trial_replaces_nothing() {
    let (mut w, [a]) = world();
    assert!(runs(&mut w, a, "mon", 0));
    let with_grace = |expression, zone| Some(JobSchedule::new(name(expression), Some(name(zone)), Some(7)));
    w.does(&update("job", JobChange::Declare { schedule: with_grace("a", "UTC") }));
    w.apply(&Command::RaiseVersion { version: ClusterVersion::TRACES });
    for (change, wanted) in [
        (announce("b", Some("Asia/Tokyo"), false), with_grace("a", "UTC")),
        (announce("b", Some("Asia/Tokyo"), true), with_grace("b", "Asia/Tokyo")),
        (announce("c", None, true), with_grace("c", "Asia/Tokyo")),
        (JobChange::Undeclare, Some(schedule("c", Some("Asia/Tokyo")))),
        (declare(None), None),
        (announce("d", Some("UTC"), false), None),
        (announce("d", Some("UTC"), true), Some(schedule("d", Some("UTC")))),
    ] {
        w.does(&update("job", change.clone()));
        assert_eq!(w.record().expectation.schedule, wanted, "{change:?}");
    }
}

#[test]
fn an_update_needs_the_cluster_version_and_its_own_permission() {
    let (mut w, []) = notes::world(random::small());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::OFFERS });
    assert!(matches!(w.refusal(&update("job", declare(Some("a")))), Refusal::BadRequest { .. }));
    w.apply(&Command::RaiseVersion { version: ClusterVersion::SCHEDULES });
    w.allow("cn:host", Verb::Lock, "job");
    let by_host = |key, change| {
        names::deed(&names::caller(&["cn:host"]), Deed::UpdateJob(JobUpdate { key: name(key), change }))
    };
    w.does(&by_host("job", announce("a", None, true)));
    w.forbids(&by_host("other", announce("a", None, true)));
    w.forbids(&by_host("job", declare(None)));
    w.forbids(&by_host("job", JobChange::Undeclare));
}

#[test]
fn a_resume_excuses_the_slots_before_it_and_a_retired_job_leaves_nothing() {
    let (mut w, [a]) = world();
    w.does(&update("job", announce("a", Some("UTC"), true)));
    assert!(runs(&mut w, a, "mon", 0));
    for in_service in [false, true] {
        w.clock_ms += 1_000;
        w.does(&service::order(&admin(), "job", None, in_service, w.index));
        assert_eq!(w.record().is_paused, !in_service);
    }
    assert_eq!(w.record().expectation.since_ms, w.clock_ms);
    w.does(&retire("job", 1));
    w.does(&update("typo", declare(Some("a"))));
    w.does(&update("typo", declare(None)));
    assert_eq!(w.machine.list_job_records(false, "", None, 9, 0), (vec![], false));
}

#[test]
fn a_slot_is_given_up_when_its_last_waiter_leaves_and_until_it_starts() {
    let (mut w, [a, b, c]) = world();
    for (session, ticket, slot) in [(a, 1, "mon"), (b, 1, "mon"), (b, 2, "tue"), (c, 1, "tue")] {
        w.does(&once(session, ticket, "job", slot, 1));
    }
    w.does(&leave(b, 1));
    w.does(&leave(b, 2));
    assert_eq!(w.remarks(), []);
    w.does(&leave(c, 1));
    assert_eq!(w.remarks(), [(RemarkKind::NotStarted, "tue".into())]);
    for day in 3..=9 {
        w.does(&once(c, day, "job", &format!("day {day}"), 1));
        w.does(&leave(c, day));
    }
    w.does(&finish(a, 2, 1, 0));
    assert!(runs(&mut w, b, "day 7", 0));
    assert_eq!(w.remarks(), [5, 6, 8, 9].map(|day| (RemarkKind::NotStarted, format!("day {day}"))));
}

#[test]
fn a_run_that_cannot_be_killed_counts_as_failed_until_its_result() {
    let has_failed = |machine: &Machine| !machine.list_job_results(true, "", None, 9, 0).0.is_empty();
    for status in [0, 124] {
        let (mut w, [a]) = world();
        w.does(&once(a, 1, "job", "mon", 2));
        w.does(&processes(1, false));
        w.does(&processes(9, true));
        assert!(!has_failed(&w.machine));
        w.does(&processes(1, true));
        assert!(has_failed(&w.machine) && has_failed(&w.restored()));
        assert_eq!((w.holder("job"), w.record().runs[0].state), (Some(a), RunState::Running));
        w.does(&finish(a, 2, 1, status));
        assert_eq!([has_failed(&w.machine), has_failed(&w.restored())], [status != 0; 2]);
        w.does(&once(a, 3, "job", "mon", 2));
        assert_eq!(w.remarks().len(), if status == 0 { 2 } else { 0 }, "a new attempt has no remarks");
    }
}

#[test]
fn pages_have_each_job_once_whether_it_has_run_or_is_expected() {
    let (mut w, [a]) = world();
    for (ticket, key) in [(1, "a"), (2, "c"), (3, "d")] {
        w.does(&once(a, ticket, key, "s", 1));
    }
    for key in ["b", "c", "e"] {
        w.does(&update(key, declare(Some("@daily"))));
    }
    for (expected, keys) in [(false, "abcde"), (true, "bce")] {
        let wanted: Vec<_> =
            keys.chars().map(|key| w.machine.job_record(&name(&format!("{key}")), 0)).collect();
        assert_pages(&wanted, |last| {
            w.machine.list_job_records(expected, "", last.map(|it| it.key.as_str()), 2, 0)
        });
    }
}

#[test]
fn a_full_budget_refuses_schedules_but_no_run_and_no_removal() {
    let (mut w, [a]) = world();
    let long = |n: u32| format!("{n:0512}");
    let store = |n| update(&long(n), announce(&long(n), Some(&long(n)), true));
    let refused = (0..).find(|n| alone(&mut w.machine, &store(*n)).is_some()).unwrap();
    assert_eq!(u64::from(refused), EXPECTATION_BYTES_MAX / (192 + 3 * 512));
    for command in [once(a, 1, &long(refused), "s", 1), update(&long(0), declare(None)), store(refused)] {
        assert_eq!(alone(&mut w.machine, &command), None);
    }
    w.machine.check();
}

#[test]
fn records_outlast_a_snapshot_and_a_restore_into_more_shards() {
    let stored = |machine: &Machine| {
        let records = machine.list_job_records(true, "", None, 9, 0).0;
        records.into_iter().map(|it| (it.key, it.expectation)).collect::<Vec<_>>()
    };
    let mut w = some_of_everything();
    let all = stored(&w.machine);
    assert_eq!((all.len(), w.remarks().len()), (3, 3));
    assert_eq!(stored(&read_and_write_again(include_bytes!("snapshot_v8_schedules.golden"))), all);
    for shard in all_shards(3) {
        let share = restored::share_of(w.restored(), Some(Share { shard, shards: 3 }));
        share.check();
        let own = all.iter().filter(|(key, _)| shard_of(key, 3) == shard);
        assert_eq!(stored(&share), own.cloned().collect::<Vec<_>>());
    }
    let (digest, whole) = (w.machine.digest(), chunks(&mut w.machine));
    w.machine.freeze();
    w.does(&update("invoices", declare(None)));
    assert_ne!(w.machine.digest(), digest);
    assert!(core::iter::from_fn(|| w.machine.next_chunk()).eq(whole), "a snapshot is of its freeze");
}

/// The naive model stores no schedules, so this test asks the machine alone.
#[test]
fn a_prefix_stores_no_more_schedules_of_jobs_that_never_ran_than_it_may_have_keys() {
    let (mut w, []) = world();
    let rules =
        alloc::vec![palisade_types::access::Rule::new(&["*"], palisade_types::access::Verb::ALL, &[""])];
    w.enact(rules, alloc::vec![bounds::under("a/", [Some(1), None])]);
    let at = crate::records::past::When { revision: Revision(99), clock_ms: 0 };
    let mut store =
        |key, change| w.machine.update_job(at, &admin(), JobUpdate { key: name(key), change }).is_ok();
    assert!(store("a/1", announce("@daily", None, true)) && store("b/1", declare(Some("@daily"))));
    assert!(!store("a/2", announce("@daily", None, true)) && !store("a/2", declare(Some("@daily"))));
    assert!(store("a/1", declare(Some("@hourly"))) && store("a/1", declare(None)));
    assert!(store("a/2", declare(Some("@daily"))));
}

#[test]
fn a_search_finds_each_job_once_and_in_order_whether_or_not_it_has_run() {
    let (mut w, [session]) = world();
    for key in ["a", "c", "d", "f"] {
        w.apply(&update(key, declare(Some("@daily"))));
    }
    for (ticket, key) in (1..).zip(["b", "c", "e"]) {
        w.take(session, ticket, key);
    }
    for rows in [1, 2, 9] {
        let mut search = Search { values: false, text: None, prefix: None, after: None, rows };
        let mut keys = String::new();
        loop {
            let step = w.machine.search(&search, [""].into_iter(), 0);
            keys.extend(step.rows.iter().map(|row| row.key().as_str()));
            search.after = step.next;
            if search.after.is_none() {
                break;
            }
        }
        assert_eq!(keys, "abcdef");
    }
}
