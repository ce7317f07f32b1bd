//! The search by a part of a key or of an owner tag.

use alloc::format;
use alloc::string::{String, ToString};

use palisade_types::limits::FIND_SCAN_MAX;
use palisade_types::search::{Claimant, Match, Matches, Search};

use super::*;

fn open_as(w: &mut World, token: u128, owner: &str) -> SessionId {
    let open = Command::OpenSession {
        token: SessionToken(token),
        ttl_ms: 0,
        owner: Some(name(owner)),
        incarnation: None,
    };
    let Reply::Opened { session, .. } = w.reply(&open) else { panic!("{owner} has no session") };
    session
}

fn locks(text: &str, after: Option<Key>, rows: u32) -> Search {
    Search { values: false, text: Name::new(text).ok(), prefix: None, after, rows }
}

fn step(w: &World, search: &Search, prefixes: &[&str]) -> Matches {
    w.machine.search(search, prefixes.iter().copied(), 0)
}

fn keys(matches: &Matches) -> Vec<String> {
    matches.rows.iter().map(|row| row.key().to_string()).collect()
}

#[test]
fn a_reserved_key_is_found_by_the_id_the_author_and_the_reason() {
    let (w, _) = super::reservations::reserved(["cn:a"], None);
    for (text, found) in [("RUN", 1), ("ann", 1), ("release", 1), ("bob", 0)] {
        assert_eq!(keys(&step(&w, &locks(text, None, 9), &[""])).len(), found, "{text}");
    }
}

#[test]
fn a_lock_is_found_by_any_part_of_its_key_and_by_the_owner_of_any_holder_or_waiter() {
    let mut w = World::new();
    let [first, ledger] =
        [(1, "first"), (2, "Ledger-Close:7")].map(|(token, owner)| open_as(&mut w, token, owner));
    w.take(first, 1, "eu/invoice-run/1");
    w.take(first, 2, "awaited");
    w.queue(ledger, 1, "awaited");
    for session in [first, ledger] {
        w.apply(&acquire_as(session, 3, "shared", Mode::Shared, false));
    }
    w.take(ledger, 4, "released");
    w.release(ledger, 4);

    assert_eq!(keys(&step(&w, &locks("INVOICE-run", None, 9), &[""])), ["eu/invoice-run/1"]);
    assert_eq!(keys(&step(&w, &locks("", None, 9), &[""])).len(), 4);
    let found = step(&w, &locks("ledger-close", None, 9), &[""]);
    assert_eq!(keys(&found), ["awaited", "shared"]);
    for (row, is_waiting) in found.rows.iter().zip([true, false]) {
        let claimant = Claimant { session: ledger, owner: name("Ledger-Close:7"), is_waiting };
        assert!(matches!(row, Match::Lock(_, Some(it)) if *it == claimant), "{row:?}");
    }
}

#[test]
fn a_key_with_a_value_is_found_by_its_name_or_writer_and_without_its_value() {
    let mut w = World::new();
    for (token, owner, key) in [(1, "web-1", "services/a"), (2, "db", "services/web"), (3, "db", "other")] {
        let session = open_as(&mut w, token, owner);
        w.apply(&Command::Put { session, ticket: Ticket(1), key: name(key), value: [7].into() });
    }
    let found = step(&w, &Search { values: true, ..locks("web", None, 9) }, &[""]);
    assert_eq!(keys(&found), ["services/a", "services/web"]);
    assert!(found.rows.iter().all(|row| matches!(row, Match::Value(it) if it.value.is_empty())));
}

#[test]
fn keys_outside_the_prefixes_are_neither_found_nor_hinted_at() {
    let mut w = World::new();
    let session = w.open(1);
    for (ticket, key) in (1..).zip(["a/x", "b/x", "c/x", "d/x"]) {
        w.take(session, ticket, key);
    }
    let first = step(&w, &locks("x", None, 1), &["a/", "c/"]);
    assert_eq!((keys(&first), &first.next), (["a/x".to_string()].into(), &Some(name("a/x"))));
    let second = step(&w, &locks("x", first.next, 1), &["a/", "c/"]);
    assert_eq!((keys(&second), second.next), (["c/x".to_string()].into(), None));
}

#[test]
fn a_step_ends_after_a_bounded_amount_of_work_and_the_next_one_continues_there() {
    let (mut w, long) = (World::new(), "x".repeat(500));
    let session = open_as(&mut w, 1, &long);
    // Key and owner are 16 units together.
    let (per_step, key) = (crate::queries::search::STEP_WORK / 16, |n| format!("{n:04}{long}"));
    for n in 1..=per_step + 1 {
        w.take(session, n as u64, &key(n));
    }
    let last = key(per_step + 1);
    let first = step(&w, &locks(&last, None, 9), &[""]);
    assert_eq!(first, Matches { next: Some(name(&key(per_step))), ..Matches::default() });
    let second = step(&w, &locks(&last, first.next, 9), &[""]);
    assert_eq!((keys(&second), second.next), ([last].into(), None));
}

#[test]
fn a_lock_with_more_waiters_than_a_step_examines_is_named() {
    let (mut w, long) = (World::new(), "x".repeat(512));
    // Each owner is 9 units.
    for token in 1..FIND_SCAN_MAX as u128 / 9 + 3 {
        let session = open_as(&mut w, token, &long);
        w.apply(&acquire(session, 1, "hot", true));
    }
    let found = step(&w, &locks("nobody", None, 9), &[""]);
    assert_eq!(found, Matches { crowded: [name("hot")].into(), ..Matches::default() });
}

#[test]
fn case_is_ignored_in_every_alphabet() {
    let mut w = World::new();
    let session = open_as(&mut w, 1, "Élodie");
    for (ticket, key) in (1..).zip(["ÜBERGABE", "Отчёт", "plain"]) {
        w.take(session, ticket, key);
    }
    for (text, found) in [("übergabe", 1), ("ОТЧЁТ", 1), ("élodie", 3), ("elodie", 0)] {
        assert_eq!(keys(&step(&w, &locks(text, None, 9), &[""])).len(), found, "{text}");
    }
}
