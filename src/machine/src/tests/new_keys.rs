//! A stream of keys that are each used once pushes out nothing that matters, and causes no refusal.

use alloc::format;

use palisade_types::write::Change;
use palisade_types::{LimitKind, OperatorAct};

use super::*;

pub(super) fn fenced(session: SessionId, ticket: u64, key: &str, resource: &str) -> Command {
    Command::Acquire {
        session,
        ticket: Ticket(ticket),
        key: name(key),
        class: Class::Fenced,
        resource: Some(name(resource)),
        mode: Mode::Exclusive,
        wait: true,
        on_death: OnDeath::Release,
        registers: true,
    }
}

/// One session that locks keys.
pub(super) struct App {
    pub(super) w: World,
    pub(super) session: SessionId,
    ticket: u64,
}

impl App {
    fn new(limits: ClusterLimits) -> App {
        App::at(ClusterVersion::NEWEST, limits)
    }

    pub(super) fn at(version: ClusterVersion, limits: ClusterLimits) -> App {
        let mut w = World::with(limits);
        w.apply(&Command::RaiseVersion { version });
        App { session: w.open(1), w, ticket: 0 }
    }

    pub(super) fn next_ticket(&mut self) -> u64 {
        self.ticket += 1;
        self.ticket
    }

    pub(super) fn acquire(&mut self, key: &str, resource: &str) -> Reply {
        let command = fenced(self.session, self.next_ticket(), key, resource);
        self.w.reply(&command)
    }

    /// Holds a key for so long, and returns the epoch.
    pub(super) fn hold(&mut self, key: &str, resource: &str, ms: u64) -> u64 {
        let reply = self.acquire(key, resource);
        let Reply::Granted { fence, .. } = reply else { panic!("{reply:?}") };
        self.w.clock_ms += ms;
        self.w.release(self.session, self.ticket);
        fence.epoch().0
    }

    fn new_key(&self, bytes: usize) -> Name {
        name(&format!("{:0bytes$}", self.w.index))
    }

    fn stream(&mut self, bytes: usize, ms: u64) {
        for _ in 0..300 {
            let key = self.new_key(bytes);
            self.hold(&key, &key, ms);
        }
        self.w.compare(&[]);
    }

    fn remembers(&self, key: &str) -> bool {
        self.w.describe(key).class.is_some()
    }

    pub(super) fn keys_of(&self, resource: &str) -> Vec<Key> {
        self.w.compare(&[]);
        let rows = self.w.machine.list_resources(false, None, 1_000).0;
        rows.into_iter().filter(|row| *row.resource == *resource).flat_map(|row| row.keys).collect()
    }

    fn has_registered(&self) -> bool {
        self.w.machine.audited().is_some_and(|row| row.what == "resource-claimed")
    }
}

pub(super) fn few_bytes() -> ClusterLimits {
    ClusterLimits { state_bytes: 128 << 10, ..ClusterLimits::default() }
}

pub(super) fn few_records() -> ClusterLimits {
    ClusterLimits { idle_keys: 30, resource_claims: 30, ..ClusterLimits::default() }
}

#[test]
fn keys_that_were_used_once_are_forgotten_first_and_their_epochs_still_rise() {
    for limits in [few_bytes(), few_records()] {
        let mut app = App::new(limits);
        app.hold("quick job", "cache", 5);
        let first = app.hold("order", "row", 5);
        app.hold("nightly", "reports", 60_000);
        app.stream(44, 5);
        assert!(app.remembers("quick job") && app.remembers("nightly") && !app.remembers("order"));
        assert!(app.hold("order", "row", 5) > first);

        app.hold("nightly", "reports", 5);
        app.stream(44, 60_000);
        app.stream(512, 5);
        assert!(app.remembers("nightly"));
        assert_eq!(app.keys_of("reports"), [name("nightly")]);
    }
}

#[test]
fn a_new_key_can_earn_its_place_when_reused_keys_fill_the_limit() {
    for limits in [few_bytes(), few_records()] {
        let mut app = App::new(limits);
        (0..200).for_each(|n| _ = app.hold(&format!("old {}", n / 2), &format!("{}", n / 2), 0));
        ["new", "other", "new"].into_iter().for_each(|key| _ = app.hold(key, key, 0));
        app.stream(44, 0);
        assert!(app.remembers("new") && app.remembers("old 99") && !app.remembers("old 0"));
    }
}

#[test]
fn a_conflict_outlasts_every_stream_of_claims() {
    for limits in [few_bytes(), few_records()] {
        let mut app = App::new(limits);
        ["a", "b"].into_iter().for_each(|key| _ = app.hold(key, "db", 0));
        app.stream(44, 0);
        for _ in 0..100 {
            let key = app.new_key(44);
            app.w.apply(&Command::ClaimResource { resource: key.clone(), key });
        }
        (0..100).for_each(|_| _ = app.hold(&app.new_key(44), "one for all", 0));
        assert_eq!(app.keys_of("db"), ["a", "b"].map(name));
        assert_eq!(app.w.machine.counts().resource_conflicts, 2);
    }
}

#[test]
fn an_acquire_registers_its_resource_once_and_finds_the_other_key() {
    let mut app = App::new(ClusterLimits::default());
    let conflict = |app: &App| app.w.machine.conflict_of(app.session, Ticket(app.ticket), None);
    for is_first in [true, false] {
        app.acquire("a", "db");
        assert_eq!((app.has_registered(), conflict(&app)), (is_first, None));
    }
    assert!(app.w.machine.fresh_claim("db", "a", None).is_some());
    assert_eq!((app.w.machine.counts().resources, app.w.machine.counts().resource_claims), (1, 0));

    app.acquire("b", "bucket");
    assert!(matches!(app.acquire("b", "db"), Reply::Queued { .. }) && app.has_registered());
    assert_eq!(conflict(&app), Some((name("b"), name("db"), 2, name("a"))));
    (3..=4).for_each(|ticket| _ = app.w.release(app.session, ticket));
    assert_eq!(app.keys_of("bucket"), [name("b")], "an earlier resource stays on record");

    let act = OperatorAct::Retire { key: name("b"), epoch: app.w.describe("b").epoch };
    app.w.apply(&Command::Operator { by: name("ops"), reason: name("test"), act, release_now: 0 });
    assert_eq!((app.keys_of("db"), app.keys_of("bucket")), (Vec::from([name("a")]), Vec::new()));
}

#[test]
fn as_many_locks_fit_after_a_stream_as_in_a_new_cluster() {
    let fitting = |app: &mut App| {
        let count = (0..).take_while(|_| {
            let key = app.new_key(100);
            let is_granted = matches!(app.acquire(&key, &key), Reply::Granted { .. });
            assert!(app.w.machine.state_bytes() <= few_bytes().state_bytes);
            is_granted
        });
        count.count()
    };
    let mut used = App::at(ClusterVersion::BUDGETS, few_bytes());
    for (bytes, ms) in [(8, 0), (512, 0), (256, 5_000)] {
        used.stream(bytes, ms);
        assert!(used.w.machine.state_bytes() <= few_bytes().state_bytes / 10);
    }
    (0..100).for_each(|n| _ = used.hold(&format!("{}", n / 2), "db", 0));
    let in_new_cluster = fitting(&mut App::new(few_bytes()));
    assert_eq!(fitting(&mut used), in_new_cluster);

    // From version 9 on, this holds only for brief locks. The session's first key keeps its record.
    let mut used = App::new(few_bytes());
    used.stream(8, 0);
    assert!(fitting(&mut used) >= in_new_cluster - 1);
}

#[test]
fn a_full_state_is_left_by_a_new_session_that_deletes() {
    let mut app = App::new(few_bytes());
    let writer = app.w.open(2);
    app.w.apply(&writes::write(writer, 1, &[], &[Change::Lasting { key: "report", value: &[1; 16_000] }]));
    let refusal = loop {
        let key = app.new_key(44);
        if let Reply::Refused(refusal) = app.acquire(&key, &key) {
            break refusal;
        }
    };
    assert_eq!(refusal.limit_kind(), Some(LimitKind::StateBytes));
    let [.., last] = [3, 4, 5, 6, 7, 8].map(|token| app.w.open(token));
    app.w.apply(&writes::write(last, 1, &[], &[Change::Delete { key: "report" }]));
    app.hold("one more", "db", 0);
}

#[test]
fn a_state_that_an_older_version_filled_with_free_keys_grants_again_and_shrinks_in_steps() {
    let mut app = App::at(ClusterVersion::REPEATS, few_bytes());
    while matches!(app.acquire(&app.new_key(44), "db"), Reply::Granted { .. }) {
        app.w.release(app.session, app.ticket);
    }
    let before = app.w.machine.counts();
    app.w.apply(&Command::RaiseVersion { version: ClusterVersion::BUDGETS });
    assert!(before.resources == 0 && before.keys - app.w.machine.counts().keys < 10);
    app.stream(512, 0);
    assert!(app.w.machine.state_bytes() < before.state_bytes / 4);
}

/// Keys of each rank, and claims in records and in the registry.
pub(super) fn some_of_everything() -> World {
    let mut app = App::at(ClusterVersion::BUDGETS, random::small());
    app.w.apply(&set_limits::set(
        &rights::admin(),
        &[(palisade_types::ClusterLimit::StateBytes, 1 << 20)],
        0,
    ));
    for (key, resource, ms) in
        [("reused", "db", 0), ("reused", "db", 0), ("notable", "x", 9_000), ("brief", "brief", 0)]
    {
        app.hold(key, resource, ms);
    }
    app.acquire("held", "db");
    let runner = app.w.open(99);
    app.w.apply(&once::once(runner, 1, "job", "mon", 1));
    app.w.does(&service::order(&rights::admin(), "job", None, false, app.w.index));
    app.w
}

#[test]
fn the_bytes_of_format_6_are_those_of_the_golden_file() {
    let machine = snapshot_damage::read_and_write_again(include_bytes!("snapshot_v6.golden"));
    assert!(
        machine.locks.idle().map(|lock| (lock.key.clone(), lock.rank as u8)).eq([
            "brief", "notable", "reused"
        ]
        .map(name)
        .into_iter()
        .zip(0..))
    );
    assert_eq!(
        machine.list_resources(false, None, 9),
        some_of_everything().model.list_resources(false, None, 9)
    );
}
