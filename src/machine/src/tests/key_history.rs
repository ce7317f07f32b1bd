//! The rows that changes of lasting keys leave in the history.

use palisade_types::history::{KeyChange, Tenure};
use palisade_types::write::{Change, Guard};
use palisade_types::{Reader, Writer};

use super::pools::DATE;
use super::writes::{set, write};
use super::*;

/// The sessions of `ann` and `bob`, who have the names `cn:ann` and `cn:bob`.
fn world(version: ClusterVersion) -> (World, [SessionId; 2]) {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version });
    w.apply(&Command::Date { ms: DATE });
    let sessions = [(1, "ann", "cn:ann"), (2, "bob", "cn:bob")].map(|(token, owner, caller)| {
        let (token, owner) = (SessionToken(token), Some(name(owner)));
        let open = Command::OpenSession { token, ttl_ms: 0, owner, incarnation: None };
        w.does(&names::by(&names::caller(&[caller]), &open));
        w.machine.session_by_token(token).unwrap().session
    });
    (w, sessions)
}

fn bytes_of(w: &mut World, command: &Command) -> Vec<u8> {
    w.apply(command);
    let mut bytes = Vec::new();
    w.machine.ended_tenures(0).for_each(|row| row.encode(&mut Writer(&mut bytes)));
    bytes
}

#[test]
fn each_change_has_its_revision_time_and_writer_and_no_value() {
    let (mut w, [ann, bob]) = world(ClusterVersion::KEY_HISTORY);
    let secret = Change::Lasting { key: "a", value: b"secret" };
    for (session, owner, changes, kinds) in [
        (ann, "ann", [secret, set("b")], [KeyChange::Set; 2]),
        (bob, "bob", [Change::Delete { key: "a" }, set("b")], [KeyChange::Delete, KeyChange::Set]),
    ] {
        w.clock_ms += 1_000;
        let bytes = bytes_of(&mut w, &write(session, 1, &[], &changes));
        assert!(!bytes.windows(6).any(|part| part == b"secret"));
        let mut r = Reader::new(&bytes);
        for (key, kind) in ["a", "b"].into_iter().zip(kinds) {
            let row = Tenure::decode(&mut r).unwrap();
            assert_eq!((row.key.as_str(), row.details.change), (key, Some(kind)));
            assert_eq!(
                (row.position().revision, row.from_ms),
                (Revision(w.index), DATE + w.clock_ms - 1_000)
            );
            assert_eq!(row.owner.as_deref(), Some(owner));
            assert_eq!(row.actor.unwrap().name.strip_prefix("cn:"), Some(owner));
        }
        r.finish().unwrap();
    }
}

#[test]
fn ephemeral_keys_retries_and_writes_without_effect_leave_no_row() {
    let (mut w, [ann, _]) = world(ClusterVersion::KEY_HISTORY);
    let first = write(ann, 1, &[], &[set("k")]);
    assert_ne!(bytes_of(&mut w, &first), []);
    for command in [
        first,
        write(ann, 2, &[Guard::Revision { key: "k", modified: Revision(0) }], &[set("k")]),
        write(ann, 3, &[], &[Change::Delete { key: "absent" }, Change::Ephemeral { key: "e", value: b"v" }]),
        write(ann, 4, &[], &[Change::Delete { key: "e" }]),
    ] {
        assert_eq!(bytes_of(&mut w, &command), [], "{command:?}");
    }
}

#[test]
fn no_row_is_written_while_a_rollback_is_possible() {
    let (mut w, [ann, _]) = world(ClusterVersion::SCHEDULES);
    assert_eq!(bytes_of(&mut w, &write(ann, 1, &[], &[set("k")])), []);
    assert!(w.machine.get(&name("k")).is_some());
}
