//! The bytes of commands.

use super::*;
use alloc::vec;
use palisade_types::history::Outage;
use palisade_types::limits::{VALUE_BYTES_MAX, WRITE_BYTES_MAX, WRITE_CHANGES_MAX, WRITE_GUARDS_MAX};
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::write::{Change, Guard};
use palisade_types::{DecodeError, Epoch, Mode, OnDeath, OperatorAct, Value};

fn operator(act: OperatorAct, release_now: u32) -> Command {
    let longest = name(&"o".repeat(NAME_BYTES_MAX));
    Command::Operator { by: longest.clone(), reason: longest, act, release_now }
}

fn samples() -> Vec<Command> {
    let pin = |pinned| Command::PinResource { resource: name("db"), key: name("k"), pinned };
    let (session, ticket) = (SessionId { shard: ShardId(3), opened: Revision(77) }, Ticket(5));
    let offers = [Command::ExpectOffer { session, ticket }, Command::WithdrawOffer { session, ticket }];
    let leaps = [Command::Leap { date_ms: pools::DATE }, Command::SeenTtl { ttl_ms: 600_000 }];
    let (longest, caller) = (name(&"k".repeat(NAME_BYTES_MAX)), names::caller(&["cn:a"]));
    let fleets = [
        shares::join(session, 9, 8, 3),
        registrations::register(session, 9, u64::MAX, true),
        reservations::in_reservation(acquire(session, 9, &longest, true), &longest),
        reservations::reserve_for(session, 9, &longest, &longest, Some(9)),
        reservations::end(&caller, "k", "run"),
    ];
    let newer = [pin(true), pin(false)].into_iter().chain(offers).chain(leaps).chain(fleets);
    samples_up_to_version_8().into_iter().chain(newer).collect()
}

fn samples_up_to_version_8() -> Vec<Command> {
    let session = SessionId { shard: ShardId(3), opened: Revision(77) };
    let ticket = Ticket(9);
    let longest = name(&"k".repeat(NAME_BYTES_MAX));
    let caller = names::caller(&["cn:a", "dns:b"]);
    let document = rights::some_of_everything().model.access().unwrap().document.clone();
    vec![
        Command::OpenSession { token: SessionToken(5), ttl_ms: 0, owner: None, incarnation: Some(name("i")) },
        Command::OpenSession {
            token: SessionToken(u128::MAX),
            ttl_ms: 30_000,
            owner: Some(longest.clone()),
            incarnation: Some(longest.clone()),
        },
        Command::EndSession { session, cause: Cause::Closed, release_now: 50, outage: None },
        Command::EndSession {
            session,
            cause: Cause::Expired { silent_ms: 31_000 },
            release_now: 0,
            outage: None,
        },
        after_outage(session),
        Command::Sweep { releases: 50 },
        Command::RaiseVersion { version: ClusterVersion(7) },
        Command::Heard { sessions: vec![] },
        Command::Heard { sessions: vec![[1, 2, 3, 4, 5, 6, 7, 8], [9; 8]] },
        Command::Leaderships { began: vec![[7; 16], [8; 16]] },
        Command::Acquire {
            session,
            ticket,
            key: name("a@b"),
            class: Class::Advisory,
            resource: None,
            mode: Mode::Shared,
            wait: false,
            on_death: OnDeath::Release,
            registers: true,
        },
        Command::Acquire {
            session,
            ticket,
            key: longest.clone(),
            class: Class::Fenced,
            resource: Some(longest.clone()),
            mode: Mode::Exclusive,
            wait: true,
            on_death: OnDeath::Quarantine,
            registers: true,
        },
        Command::Downgrade { session, ticket, holds: Ticket(8) },
        Command::Campaign {
            session,
            ticket,
            key: longest.clone(),
            value: Value::from(&[0xff; VALUE_BYTES_MAX][..]),
            wait: true,
        },
        Command::Put { session, ticket, key: name("a@b"), value: Value::from(&[][..]) },
        Command::Put { session, ticket, key: name("a"), value: Value::from(&[0, 255][..]) },
        Command::Delete { session, ticket, key: name("a@b") },
        Command::Proclaim { session, ticket, leads: Ticket(8), value: Value::from(&b"v"[..]) },
        Command::ClaimResource { resource: longest.clone(), key: longest.clone() },
        Command::ClaimResource { resource: name("db"), key: name("a@b") },
        Command::Release { session, ticket },
        Command::ReleaseOverheld { session, ticket },
        notes::set(session, 9, 8, b"", false),
        notes::set(session, 9, 8, b"v", true),
        notes::set(session, 9, 8, &[0xff; VALUE_BYTES_MAX], true),
        once::once(session, 9, "job", "mon", 1),
        once::once(session, 9, &longest, &longest, u16::MAX),
        once::finish(session, 9, 8, 3),
        once::on_offer(session, 9, "mon", 1),
        once::stop(session, 9, 8, 143),
        pools::claim(session, 9, "gpus", 8),
        Command::AcquirePlace {
            session,
            ticket,
            key: longest.clone(),
            class: Class::Fenced,
            resource: Some(longest.clone()),
            size: palisade_types::PoolSize::MAX,
            wait: false,
            on_death: OnDeath::Quarantine,
        },
        pools::resize(&caller, "gpus", 8, 10_000),
        Command::Date { ms: pools::DATE },
        writes::write(session, 9, &[], &[writes::set("k")]),
        longest_write(session),
        Command::Cancel { session, ticket, timeout: true },
        Command::Cancel { session, ticket, timeout: false },
        operator(OperatorAct::ReportDead { session }, 50),
        operator(OperatorAct::Evict { session }, 0),
        operator(OperatorAct::ForceRelease { key: longest.clone(), epoch: Epoch(7) }, 0),
        operator(OperatorAct::Retire { key: name("a@b"), epoch: Epoch(8) }, 0),
        names::open(&caller.delegate(&name("cn:a/x")).unwrap(), 5),
        names::by(&caller, &notes::retire("k", 1)),
        names::by(&caller, &Command::ClaimResource { resource: name("db"), key: name("k") }),
        names::attach(&caller, session, 5),
        set_limits::set(&rights::admin(), &[(palisade_types::ClusterLimit::Claims, 9)], 7),
        names::deed(&rights::admin(), crate::Deed::SetAccess { document, if_revision: Some(Revision(7)) }),
    ]
}

fn after_outage(session: SessionId) -> Command {
    let outage = Some(Outage { from_ms: 3, until_ms: 4 });
    Command::EndSession { session, cause: notes::EXPIRED, release_now: 0, outage }
}

fn longest_write(session: SessionId) -> Command {
    let guards = [Guard::Revision { key: "g", modified: Revision(7) }; WRITE_GUARDS_MAX];
    let value = &[7; (WRITE_BYTES_MAX - WRITE_GUARDS_MAX) / WRITE_CHANGES_MAX - 1];
    writes::write(
        session,
        9,
        &guards,
        &["a", "b", "c", "d", "e", "f", "g", "h"].map(|key| Change::Ephemeral { key, value }),
    )
}

#[test]
fn every_command_decodes_to_itself_and_is_no_longer_than_promised() {
    let mut longest = 0;
    for command in samples() {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        assert_eq!(Command::decode(&bytes), Ok(command.clone()));
        longest = longest.max(bytes.len());
        assert!(bytes.len() <= Command::PLAIN_BYTES_MAX || bytes.len() > VALUE_BYTES_MAX, "{command:?}");
    }
    assert_eq!(longest, Command::BYTES_MAX, "the longest reaches the limit exactly");
    let value = Value::from(&[7; VALUE_BYTES_MAX + 1][..]);
    let session = SessionId { shard: ShardId(3), opened: Revision(77) };
    let mut bytes = Vec::new();
    Command::Put { session, ticket: Ticket(9), key: name("k"), value }.encode(&mut bytes);
    let too_long = DecodeError::TooLong { what: "value", max: VALUE_BYTES_MAX };
    assert_eq!(Command::decode(&bytes), Err(too_long));
}

#[test]
fn cut_and_lengthened_commands_are_refused() {
    for command in samples() {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        for len in 0..bytes.len() {
            assert!(Command::decode(&bytes[..len]).is_err(), "{command:?} cut to {len}");
        }
        bytes.push(0);
        assert_eq!(Command::decode(&bytes), Err(DecodeError::Trailing(1)));
    }
}

#[test]
fn a_flipped_bit_gives_an_error_or_another_command_whose_bytes_these_are() {
    for command in samples() {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        if bytes.len() > VALUE_BYTES_MAX {
            continue;
        }
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(other) = Command::decode(&bytes) {
                let mut again = Vec::new();
                other.encode(&mut again);
                assert_eq!(again, bytes, "no two byte strings are one command");
                assert_ne!(other, command, "bit {bit}");
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn the_machine_applies_damaged_named_commands_exactly_if_they_decode() {
    let mut machine = rights::some_of_everything().machine;
    for command in samples().iter().filter(|command| matches!(command, Command::Named { .. })) {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        for bit in 8..bytes.len() * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let at = Applied { index: machine.index().next(), clock_ms: 0 };
            assert_eq!(machine.apply(at, &bytes, &mut Vec::new()).is_ok(), Command::decode(&bytes).is_ok());
            machine.check();
        }
    }
}

#[test]
fn only_commands_without_a_session_can_name_a_caller() {
    for command in samples() {
        let mut bytes = Vec::new();
        names::by(&rights::admin(), &command).encode(&mut bytes);
        let may = matches!(
            command,
            Command::OpenSession { .. } | Command::Operator { .. } | Command::ClaimResource { .. }
        );
        assert_eq!(Command::decode(&bytes).is_ok(), may, "{command:?}");
    }
}
