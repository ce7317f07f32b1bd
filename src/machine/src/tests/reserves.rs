//! What is in use stays on record, and keeps working, while something else fills the state.

use alloc::format;

use palisade_types::{LimitKind, Value};

use super::elections::{campaign, proclaim};
use super::new_keys::{App, few_bytes, few_records};
use super::*;

fn pin(resource: &str, key: &str, pinned: bool) -> Command {
    Command::PinResource { resource: name(resource), key: name(key), pinned }
}

fn claim(resource: &str, key: &str) -> Command {
    Command::ClaimResource { resource: name(resource), key: name(key) }
}

/// Repeats a command until the state is full. Sessions, which are never refused for that, then take the last bytes.
fn fill(w: &mut World, leak: fn(SessionId, Ticket, Key) -> Command) {
    let session = w.open(50);
    let refusal = (1..).find_map(|n| match w.reply(&leak(session, Ticket(n), name(&format!("leak {n}")))) {
        Reply::Refused(refusal) => Some(refusal),
        _ => None,
    });
    assert_eq!(refusal.unwrap().limit_kind(), Some(LimitKind::StateBytes));
    (51..80).for_each(|token| _ = w.open(token));
}

fn leaked_value(session: SessionId, ticket: Ticket, key: Key) -> Command {
    Command::Put { session, ticket, key, value: Value::from(&[0; 100][..]) }
}

fn leaked_campaign(session: SessionId, ticket: Ticket, key: Key) -> Command {
    Command::Campaign { session, ticket, key, value: Value::from(&[0; 400][..]), wait: true }
}

#[test]
fn a_full_state_keeps_granting_the_locks_and_elections_in_use_from_version_9_on() {
    for (version, works) in [(ClusterVersion::BUDGETS, false), (ClusterVersion::RESERVES, true)] {
        for leak in [leaked_value, leaked_campaign] {
            let mut app = App::at(version, few_bytes());
            for (key, ms) in [("daily", 0), ("daily", 0), ("long", 5_000)] {
                app.hold(key, key, ms);
            }
            app.w.apply(&claim("db", "of another shard"));
            let leader = app.w.open(2);
            app.w.apply(&campaign(leader, 1, "host a"));
            fill(&mut app.w, leak);

            app.w.release(leader, 1);
            for reply in [
                app.acquire("daily", "daily"),
                app.acquire("long", "long"),
                app.w.reply(&campaign(leader, 2, "host b")),
                app.w.reply(&proclaim(leader, 3, 2, "host b, port 2")),
            ] {
                assert_eq!(!matches!(reply, Reply::Refused(_)), works, "{reply:?}");
            }
            assert_eq!(app.keys_of("db").len(), usize::from(works));
            assert!(matches!(app.acquire("new", "new"), Reply::Refused(_)));
        }
    }
}

#[test]
fn long_values_of_candidates_have_a_bounded_reserve_in_a_full_state() {
    let mut app = App::at(ClusterVersion::RESERVES, few_bytes());
    app.w.apply(&campaign(app.session, 1, ""));
    fill(&mut app.w, leaked_value);
    let queues = |ticket: &u64| {
        matches!(app.w.reply(&campaign(app.session, *ticket, &"x".repeat(2_000))), Reply::Queued { .. })
    };
    assert_eq!((2..20).take_while(queues).count(), 4);
}

#[test]
fn the_oldest_resource_of_a_key_gives_way_to_its_newest_from_version_9_on() {
    for (version, gives_way) in [(ClusterVersion::BUDGETS, false), (ClusterVersion::RESERVES, true)] {
        for is_separate in [false, true] {
            let mut app = App::at(version, ClusterLimits::default());
            app.w.apply(&pin("held", "report", true));
            for day in (0..=110).map(|day| format!("day {day}")) {
                if is_separate {
                    app.w.apply(&claim(&day, "report"));
                } else {
                    app.hold("report", &day, 0);
                }
            }
            app.hold("export", "day 110", 0);
            let has = |resource| app.keys_of(resource).contains(&name("report"));
            assert_eq!([has("day 110"), has("day 109"), has("held"), !has("day 0")], [gives_way; 4]);
            assert_eq!(app.w.machine.resources.resources_of("report").len(), 100);
        }
    }
}

#[test]
fn pins_leave_room_for_other_claims_and_outlast_them() {
    for (limits, pins) in [(few_bytes(), 23), (few_records(), 22), (ClusterLimits::default(), 75)] {
        let mut app = App::at(ClusterVersion::RESERVES, limits);
        (100..200).for_each(|n| _ = app.w.apply(&pin(&format!("{n}"), "k", true)));
        assert!(!app.w.machine.needs_pin("199", "k"), "a pin that cannot succeed is not proposed");
        (200..400).for_each(|n| _ = app.w.apply(&claim(&format!("{n}"), "k")));
        assert_eq!([app.keys_of("100"), app.keys_of("399")], [[name("k")], [name("k")]]);

        let (mut cursor, machine) = (0, &app.w.machine);
        let pages = [20, 100].map(|most| machine.pinned_resources(&mut cursor, most).len());
        assert_eq!((pages, cursor), ([20, pins - 20], 0));
    }
}

/// Pinned claims and packed keys, beside all that format 6 has.
pub(super) fn some_of_everything() -> World {
    let mut w = new_keys::some_of_everything();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::RESERVES });
    for command in [pin("db", "held", true), pin("far", "k", true), claim("newer", "k")] {
        w.apply(&command);
    }
    w.apply(&set_limits::set(
        &rights::admin(),
        &[(palisade_types::ClusterLimit::IdleKeys, 20)],
        w.machine.limits_past.changed.0,
    ));
    let session = w.open(1);
    for (ticket, (key, resource)) in (6..).zip([("alike", "alike"), ("order", "row"), ("rival", "db")]) {
        w.apply(&new_keys::fenced(session, ticket, key, resource));
        w.release(session, ticket);
    }
    w
}

#[test]
fn the_bytes_of_format_7_are_those_of_the_golden_file() {
    let machine = snapshot_damage::read_and_write_again(include_bytes!("snapshot_v7.golden"));
    assert_eq!(
        (machine.digest(), machine.locks.packed.iter().count()),
        (some_of_everything().machine.digest(), 3)
    );
    assert!(machine.has_pin("db", "held") && machine.has_pin("far", "k") && !machine.has_pin("newer", "k"));
}

#[test]
fn a_short_note_can_grow_in_a_full_state_from_version_9_on() {
    for (version, grows) in [(ClusterVersion::BUDGETS, false), (ClusterVersion::RESERVES, true)] {
        let mut app = App::at(version, few_bytes());
        app.acquire("cursor", "a");
        app.acquire("without a note", "b");
        app.w.apply(&super::notes::set(app.session, 3, 1, b"999", false));
        fill(&mut app.w, leaked_value);
        for (ticket, holds, len, works) in
            [(4, 1, 4, grows), (5, 1, 512, grows), (6, 1, 513, false), (7, 2, 1, false)]
        {
            let reply = app.w.reply(&super::notes::set(app.session, ticket, holds, &[1; 513][..len], false));
            assert_eq!(!matches!(reply, Reply::Refused(_)), works, "{len} bytes: {reply:?}");
        }
    }
}
