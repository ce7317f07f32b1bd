//! A slot that a job forgets never runs again, and old slots never stop a job.

use alloc::format;
use alloc::string::String;
use alloc::vec;

use palisade_types::access::{Rule, Verb};
use palisade_types::limits::{SLOTS_KEPT, TRACE_COST};
use palisade_types::{BadRequestKind, ClusterLimit, ClusterVersion, Rng, RunState};

use super::notes::{alone, retire, world};
use super::once::{finish, once};
use super::snapshot::{chunks, restore};
use super::*;

/// Only the machine, because the model knows no names that rise.
struct Jobs {
    machine: Machine,
    session: SessionId,
    ticket: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Got {
    Ran,
    Over,
    Forgotten,
    Full,
}

impl Jobs {
    fn new(version: ClusterVersion) -> Jobs {
        let (mut w, [session]) = world(ClusterLimits::default());
        w.apply(&Command::RaiseVersion { version });
        Jobs { machine: w.machine, session, ticket: 1 }
    }

    fn apply(&mut self, command: &Command) {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        let at = Applied { index: self.machine.index().next(), clock_ms: 0 };
        self.machine.apply(at, &bytes, &mut Vec::new()).unwrap();
    }

    fn limit_share(&mut self, bytes: u64) {
        let command = set_limits::set(&rights::admin(), &[(ClusterLimit::StateBytes, 4 * bytes)], 0);
        assert_eq!(alone(&mut self.machine, &command), None);
    }

    fn try_with(&mut self, key: &str, slot: &str, status: u8) -> Got {
        let (session, ticket) = (self.session, self.ticket);
        self.ticket += 2;
        let refusal = alone(&mut self.machine, &once(session, ticket, key, slot, 1));
        let is_over = alone(&mut self.machine, &finish(session, ticket + 1, ticket, status)).is_some();
        match refusal {
            None if is_over => Got::Over,
            None => Got::Ran,
            Some(Refusal::QuotaExceeded { .. }) => Got::Full,
            Some(other) if other.bad_request_kind() == Some(BadRequestKind::SlotForgotten) => Got::Forgotten,
            Some(other) => panic!("{other:?}"),
        }
    }

    fn run(&mut self, slot: &str) -> Got {
        self.try_with("job", slot, 0)
    }

    fn restart(&mut self) {
        self.machine.check();
        let copy = restore(ClusterLimits::default(), &chunks(&mut self.machine), 1, Mutants::NONE).unwrap();
        assert_eq!(copy.digest(), self.machine.digest());
        copy.check();
        self.machine = copy;
    }

    fn bytes(&self) -> u64 {
        self.machine.note_and_job_counts().job_bytes
    }
}

/// The year, month and day of a calendar with short months.
fn date(n: usize) -> [usize; 3] {
    [2000 + n / 336, 1 + n / 28 % 12, 1 + n % 28]
}

fn day(n: usize) -> String {
    let [year, month, day] = date(n);
    format!("{year}-{month:02}-{day:02}")
}

const MANY: usize = SLOTS_KEPT + 400;

/// Names the nth slot.
type Naming = fn(usize) -> String;

/// Ways to name slots, and whether the names need no room once they are forgotten.
const NAMES: [(Naming, bool); 13] = [
    (day, true),
    (|n| day(5_000 - n), true),
    (|n| format!("{}T{:02}:00Z", day(n / 24), n % 24), true),
    (|n| format!("{}T{:02}+0200", day(n / 24), n % 24), true),
    (|n| format!("{}", 1_800_000_000 + 60 * n), true),
    (|n| format!("build-{}", 1_000 + n), true),
    (|n| format!("report-{}.csv", day(n)), true),
    (|n| format!("{:07x}", Rng::new(n as u64).below(1 << 28)), false),
    (|n| format!("{}", 100_000_000 + Rng::new(n as u64).below(800_000_000)), false),
    (|n| format!("{:02}{:02}{}", date(n)[2], date(n)[1], date(n)[0]), false),
    (|n| day(n).replace('-', ""), true),
    (|n| format!("{:02}{:02}{}{:02}", date(n / 4)[1], date(n / 4)[2], date(n / 4)[0], n % 4), false),
    (|n| format!("customer-{:04}-{}", n % 1_200, day(n / 1_200)), false),
];

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_slot_runs_twice_and_no_new_slot_is_refused_however_the_slots_are_named() {
    for ((slot, is_compact), status) in NAMES.into_iter().zip([0, 0, 1, 0].into_iter().cycle()) {
        let (mut jobs, what) = (Jobs::new(ClusterVersion::TRACES), slot(0));
        let mut full = 0;
        for n in 0..MANY {
            assert_eq!(jobs.try_with("job", &slot(n), status), Got::Ran, "{}", slot(n));
            full = if n == SLOTS_KEPT { jobs.bytes() } else { full };
        }
        assert_eq!(jobs.bytes() == full, is_compact, "{what}");
        jobs.restart();
        let again: Vec<Got> = (0..MANY).map(|n| jobs.run(&slot(n))).collect();
        let count = |got| again.iter().filter(|it| **it == got).count();
        assert_eq!([Got::Over, Got::Forgotten].map(count), [SLOTS_KEPT, MANY - SLOTS_KEPT], "{what}");
        jobs.apply(&retire("job", jobs.machine.describe(&name("job"), 0).epoch.0));
        assert_eq!((jobs.bytes(), jobs.run(&slot(0))), (0, Got::Ran), "{what}");
    }
}

#[test]
fn a_long_backfill_pushes_out_no_recent_slot_and_a_missed_one_can_be_caught_up() {
    let mut jobs = Jobs::new(ClusterVersion::TRACES);
    assert!([3_000, 3_002].into_iter().chain(0..MANY).all(|n| jobs.run(&day(n)) == Got::Ran));
    assert_eq!([3_000, 3_001, 0].map(|n| jobs.run(&day(n))), [Got::Over, Got::Ran, Got::Forgotten]);
    let record = jobs.machine.job_record(&name("job"), 0);
    let listed: Vec<_> = record.runs.iter().take(4).map(|run| run.slot.clone()).collect();
    assert_eq!(listed, [3_002, 3_001, 3_000, MANY - 1].map(|n| name(&day(n))));
    assert!(record.has_older_runs);
}

#[test]
fn a_job_keeps_its_newest_run_even_if_that_has_the_earliest_slot() {
    for (status, first_status) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut jobs = Jobs::new(ClusterVersion::TRACES);
        assert_eq!(jobs.try_with("job", &day(5_000), first_status), Got::Ran);
        // The first slots are too many, and the backfill then runs one that is earlier than all of them.
        for slot in (100..SLOTS_KEPT + 110).chain([0]).map(day) {
            assert_eq!(jobs.try_with("job", &slot, status), Got::Ran, "{status}, {first_status}, {slot}");
            let newest = jobs.machine.list_runs(&name("job"), None, 1, 0).0.remove(0);
            assert_eq!(newest.slot, name(&slot), "{status}, {first_status}");
        }
        jobs.restart();
    }
}

#[test]
fn the_upgrade_keeps_all_slots_and_covers_those_that_were_forgotten_without_a_trace() {
    let mut jobs = Jobs::new(ClusterVersion::SCHEDULES);
    assert!((10..SLOTS_KEPT + 20).all(|n| jobs.run(&day(n)) == Got::Ran));
    assert_eq!(jobs.try_with("young", &day(10), 0), Got::Ran);
    let runs = |jobs: &Jobs| jobs.machine.list_runs(&name("job"), None, 1_000, 0);
    let before = runs(&jobs);
    jobs.apply(&Command::RaiseVersion { version: ClusterVersion::TRACES });
    jobs.restart();
    assert_eq!(runs(&jobs), before);
    let again = [10, 19, 20, SLOTS_KEPT + 20, 20, 10].map(|n| jobs.run(&day(n)));
    assert_eq!(again, [Got::Forgotten, Got::Forgotten, Got::Over, Got::Ran, Got::Forgotten, Got::Forgotten]);
    assert_eq!(jobs.try_with("young", &day(9), 0), Got::Ran);
}

#[test]
fn the_largest_job_makes_room_for_all_others_also_under_a_lowered_quota() {
    const SHARE: u64 = 1 << 18;
    let mut jobs = Jobs::new(ClusterVersion::TRACES);
    assert!((0..20).all(|n| jobs.try_with("small", &day(n), 0) == Got::Ran));
    assert!((0..900).all(|n| ["a", "b"].map(|key| jobs.try_with(key, &day(n), 0)) == [Got::Ran; 2]));
    jobs.limit_share(SHARE);
    let before = jobs.bytes();
    assert!(before > SHARE);
    for n in 900..1_000 {
        for key in ["a", "small", &format!("new {n}")] {
            assert_eq!(jobs.try_with(key, &day(n), 0), Got::Ran, "{key}, {n}");
        }
    }
    jobs.restart();
    assert!(jobs.bytes() <= before);
    assert_eq!(
        ["small", "a", "b"].map(|key| jobs.try_with(key, &day(0), 0)),
        [Got::Over, Got::Forgotten, Got::Forgotten]
    );
}

#[test]
fn a_job_that_keeps_few_slots_refuses_no_new_one_after_a_mistyped_year_or_a_new_year() {
    let names: [Naming; 3] = [
        |n| if n == 50 { "2072-01-01".into() } else { day(n) },
        |n| format!("{:02}{:02}{}", date(n)[1], date(n)[2], date(n)[0]),
        |n| format!("{:02}{:02}{}", date(n)[2], date(n)[1], date(n)[0]),
    ];
    for (slot, kept) in names.into_iter().flat_map(|slot| [1, 20].map(|kept| (slot, kept))) {
        let mut jobs = Jobs::new(ClusterVersion::TRACES);
        for n in 0..400 {
            assert_eq!(jobs.run(&slot(n)), Got::Ran, "{}, {kept}", slot(n));
            if n >= kept {
                jobs.machine.jobs.forget_slot(&name("job"), crate::records::jobs::Among::All);
            }
        }
        assert!((0..400).all(|n| jobs.run(&slot(n)) != Got::Ran), "{}, {kept}", slot(0));
    }
}

#[test]
fn a_quota_that_hashes_fill_is_not_exceeded() {
    const SHARE: u64 = 1 << 18;
    let mut jobs = Jobs::new(ClusterVersion::TRACES);
    jobs.limit_share(SHARE);
    let slot = |n: u64| format!("{:x}", Rng::new(n).next_u64());
    let ran = (0..SHARE).take_while(|n| jobs.run(&slot(*n)) == Got::Ran).count() as u64;
    assert!(ran > SHARE / TRACE_COST - 20 && jobs.bytes() <= SHARE, "{ran} slots in {} bytes", jobs.bytes());
    assert_eq!([0, ran].map(|n| jobs.run(&slot(n))), [Got::Forgotten, Got::Full]);
}

#[test]
fn a_full_team_forgets_its_own_slots_and_no_others() {
    let (mut w, [session]) = world(ClusterLimits::default());
    w.apply(&Command::RaiseVersion { version: ClusterVersion::TRACES });
    let mut team = bounds::under("team/", [None, None]);
    team.bounds.bytes = Some(10_000);
    w.enact(vec![Rule::new(&["*", "anonymous"], Verb::ALL, &[""])], vec![team]);
    let mut jobs = Jobs { machine: w.machine, session, ticket: 1 };
    for n in 0..100 {
        assert_eq!(
            ["other", "team/a", "team/b"].map(|key| jobs.try_with(key, &day(n), 0)),
            [Got::Ran; 3],
            "{n}"
        );
    }
    jobs.restart();
    assert_eq!(["other", "team/a"].map(|key| jobs.try_with(key, &day(0), 0)), [Got::Over, Got::Forgotten]);
}

#[test]
fn the_names_of_one_hour_are_one_slot_whether_it_has_run_or_is_awaited() {
    let mut jobs = Jobs::new(ClusterVersion::SCHEDULES);
    assert_eq!(jobs.run("2027-03-01T00+0100"), Got::Ran);
    jobs.apply(&Command::RaiseVersion { version: ClusterVersion::TRACES });
    for same in ["2027-02-28T23+0000", "2027-02-28T18-0500", "2027-03-01T05+0530"] {
        assert_eq!(jobs.run(same), Got::Over, "{same}");
    }
    for other in ["2027-03-01T00+0200", "2027-03-01T00+0000", "2027-02-28T23:00Z"] {
        assert_eq!(jobs.run(other), Got::Ran, "{other}");
    }
    let (session, slots) = (jobs.session, ["long", "2027-01-01", "2027-03-02T04+0100", "2027-03-02T03+0000"]);
    // The second round repeats the requests.
    for (ticket, slot) in (100..).zip(slots).chain((100..).zip(slots)) {
        assert_eq!(alone(&mut jobs.machine, &once(session, ticket, "job", slot, 1)), None);
    }
    (100..103).for_each(|holds| jobs.apply(&finish(session, holds + 10, holds, 0)));
    let newest = jobs.machine.list_runs(&name("job"), None, 1, 0).0.remove(0);
    assert_eq!((newest.slot, newest.state), (name(slots[2]), RunState::Done));
    assert_eq!(jobs.machine.describe(&name("job"), 0).holders, []);
}
