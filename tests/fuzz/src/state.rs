//! The state machine: the commands of the log, and snapshots in every format.

use std::num::NonZeroU16;

use palisade_machine::{Applied, Command, Deed, Machine, Named, Restore};
use palisade_types::access::{Document, Rule, Verb};
use palisade_types::block::Seal;
use palisade_types::members::MEMBERS_COMMAND;
use palisade_types::waits::{GrantId, HeldGrants};
use palisade_types::write::{Change, Guard, Write};
use palisade_types::{
    Block, BlockBuilder, Caller, Cause, Class, ClusterLimit, ClusterLimits, ClusterVersion, Epoch,
    Incarnation, LimitChanges, Members, Mode, Mutants, NodeId, OnDeath, OperatorAct, PoolSize, Revision,
    ServiceOrder, SessionId, SessionToken, ShardId, Term, Ticket, Value,
};

use crate::checksums::{length_at, seal};
use crate::name;

/// The shard and the limits of the golden snapshots.
const SHARD: ShardId = ShardId(4);
pub(crate) const LIMITS: ClusterLimits = ClusterLimits {
    sessions: 6,
    keys_per_session: 5,
    waiters_per_key: 4,
    idle_keys: 3,
    claims: 18,
    ended_sessions: 5,
    state_bytes: 20_000,
    resource_claims: 6,
};
const GOLDEN: [&[u8]; 7] = [
    include_bytes!("../../../src/machine/src/tests/snapshot_v1.golden"),
    include_bytes!("../../../src/machine/src/tests/snapshot_v2.golden"),
    include_bytes!("../../../src/machine/src/tests/snapshot_v3.golden"),
    include_bytes!("../../../src/machine/src/tests/snapshot_v4.golden"),
    include_bytes!("../../../src/machine/src/tests/snapshot_v5.golden"),
    include_bytes!("../../../src/machine/src/tests/snapshot_v6.golden"),
    include_bytes!("../../../src/machine/src/tests/snapshot_v7.golden"),
];
const CHUNK_HEADER: usize = 20;

/// An empty machine for 0, or that of the golden snapshot of this format. It is raised to the newest version, because
/// the machine relies on leaders to propose no command that the cluster's version lacks.
fn machine(format: u8) -> Machine {
    let mut machine = match usize::from(format).checked_sub(1).and_then(|at| GOLDEN.get(at)) {
        Some(golden) => restore(golden).expect("a golden snapshot"),
        None => Machine::new(LIMITS, SHARD, 1, Mutants::NONE),
    };
    apply(&mut machine, &encode(&Command::RaiseVersion { version: ClusterVersion::NEWEST }));
    machine
}

/// Restores chunks that stand one after the other, whatever their checksums.
fn restore(mut bytes: &[u8]) -> Option<Machine> {
    let mut restore = Restore::new(LIMITS, SHARD, 2, Mutants::NONE);
    while !bytes.is_empty() {
        let mut chunk = bytes.split_off(..CHUNK_HEADER + length_at(bytes, 12)?)?.to_vec();
        seal(&mut chunk, 16);
        restore.push(&chunk).ok()?;
    }
    restore.finish().ok()
}

pub(crate) fn chunks(machine: &mut Machine) -> Vec<Vec<u8>> {
    machine.freeze();
    std::iter::from_fn(|| machine.next_chunk()).collect()
}

/// The invariants hold, and a replica that is restored from a snapshot has the same state.
fn assert_sound(machine: &mut Machine) {
    machine.check();
    let bytes = chunks(machine).concat();
    let mut copy = restore(&bytes).expect("a machine can read its own snapshot");
    assert!(copy.digest() == machine.digest() && chunks(&mut copy).concat() == bytes);
}

fn apply(machine: &mut Machine, command: &[u8]) -> bool {
    let index = machine.index().next();
    machine.apply(Applied { index, clock_ms: 10_000 }, command, &mut Vec::new()).is_ok()
}

fn encode(command: &Command) -> Vec<u8> {
    let mut bytes = Vec::new();
    command.encode(&mut bytes);
    bytes
}

/// A guarded write with every kind of change.
fn write(session: SessionId, ticket: u64, guards: &[Guard<'_>]) -> Command {
    let value = b"v";
    let changes = [
        Change::Lasting { key: "l", value },
        Change::Ephemeral { key: "m", value },
        Change::Delete { key: "v" },
    ];
    Command::Write {
        session,
        ticket: Ticket(ticket),
        write: Write::new(guards, &changes).expect("a valid write"),
    }
}

/// Every kind of command, for two sessions that the first two commands open.
fn history(machine: &Machine) -> Vec<Vec<u8>> {
    let [a, b] =
        [1, 2].map(|n| SessionId { shard: machine.shard(), opened: Revision(machine.revision().0 + n) });
    let open = |n| Command::OpenSession {
        token: SessionToken(n),
        ttl_ms: 0,
        owner: Some(name("o")),
        incarnation: None,
    };
    let (t, value, tries) = (Ticket, || Value::from(&b"v"[..]), NonZeroU16::MIN);
    let (class, on_death, size) = (Class::Advisory, OnDeath::Release, PoolSize::MAX);
    let (by, reason, wait) = (name("ops"), name("why"), true);
    let operate = |act| Command::Operator { by: by.clone(), reason: reason.clone(), act, release_now: 1 };
    let mut commands = vec![open(71), open(72), Command::RaiseVersion { version: ClusterVersion::NEWEST }];
    for (session, mode) in [(a, Mode::Exclusive), (b, Mode::Shared)] {
        let [key, job, pool] = ["k", "j", "p"].map(name);
        commands.extend([
            Command::Acquire {
                session,
                ticket: t(1),
                key,
                class,
                resource: None,
                mode,
                wait,
                on_death,
                registers: true,
            },
            Command::Campaign { session, ticket: t(2), key: name("e"), value: value(), wait },
            Command::Once { session, ticket: t(3), key: job, slot: name("s"), tries, wait, on_offer: true },
            Command::AcquirePlace {
                session,
                ticket: t(4),
                key: pool,
                class,
                resource: None,
                size,
                wait,
                on_death,
            },
        ]);
    }
    commands.extend([
        Command::Proclaim { session: a, ticket: t(5), leads: t(2), value: value() },
        Command::SetNote { session: a, ticket: t(6), holds: t(1), value: value(), release: false },
        Command::Downgrade { session: a, ticket: t(7), holds: t(1) },
        Command::FinishRun { session: a, ticket: t(8), holds: t(3), status: 1, stopped: true },
        Command::Put { session: a, ticket: t(9), key: name("v"), value: value() },
        Command::Delete { session: a, ticket: t(10), key: name("v") },
        write(b, 5, &[Guard::Revision { key: "l", modified: Revision(0) }]),
        write(b, 6, &[Guard::Held { key: "e", epoch: Epoch(1) }]),
        write(b, 5, &[Guard::Revision { key: "l", modified: Revision(0) }]),
        Command::Cancel { session: b, ticket: t(2), timeout: false },
        Command::Release { session: b, ticket: t(4) },
        Command::ReleaseOverheld { session: b, ticket: t(4) },
        Command::ExpectOffer { session: b, ticket: t(4) },
        Command::WithdrawOffer { session: b, ticket: t(4) },
        Command::ClaimResource { resource: name("r"), key: name("k") },
        Command::PinResource { resource: name("r"), key: name("k"), pinned: true },
        Command::PinResource { resource: name("r"), key: name("k"), pinned: false },
        Command::Date { ms: 1 << 40 },
        Command::Leap { date_ms: 1 << 40 },
        Command::Heard { sessions: vec![a.opened.0.to_le_bytes()] },
        Command::Leaderships { began: vec![[1; 16]] },
        operate(OperatorAct::ForceRelease { key: name("e"), epoch: Epoch(1) }),
        operate(OperatorAct::Retire { key: name("e"), epoch: Epoch(1) }),
        Command::EndSession { session: a, cause: Cause::Closed, release_now: 1, outage: None },
        Command::Sweep { releases: 1 },
    ]);
    let admins = [name("cn:a")];
    let caller = Caller::new(admins.to_vec(), None).expect("one name").with_admins(&admins);
    let rules = vec![Rule::new(&["cn:{t}"], &[Verb::Lock], &["{t}/"])];
    let changes = LimitChanges::new([(ClusterLimit::Sessions, 9), (ClusterLimit::LastingKeys, 2)])
        .expect("within bounds");
    let service = |key, place, in_service| {
        let (key, as_of, by, reason) = (name(key), Revision(u64::MAX), by.clone(), reason.clone());
        Deed::SetService(ServiceOrder { key, place, in_service, as_of, by, reason })
    };
    let deeds = [
        Deed::TakeOver { session: b, token: SessionToken(72) },
        Deed::ExplainWait { session: b, ticket: Ticket(1), holding: HeldGrants::new([GrantId(1)]) },
        Deed::ResizePool { key: name("p"), from: size, to: size },
        service("p", Some(0), false),
        service("p", Some(1), false),
        service("p", Some(0), true),
        service("j", None, false),
        Deed::SetLimits { changes, if_revision: Revision(0) },
        Deed::SetAccess { document: Document::new(rules, vec![]).expect("valid").into(), if_revision: None },
    ];
    commands.extend(
        deeds.map(|deed| Command::Named { bytes: Named { caller: caller.clone().into(), deed }.to_bytes() }),
    );
    let members = [vec![MEMBERS_COMMAND], members().to_bytes()].concat();
    // An empty command begins a leadership.
    commands.iter().map(encode).chain([Vec::new(), members]).collect()
}

/// A new machine after the first commands of that history.
pub(crate) fn after(shard: ShardId, commands: usize) -> Machine {
    let mut machine = Machine::new(LIMITS, shard, 1, Mutants::NONE);
    history(&machine).iter().take(commands).for_each(|command| assert!(apply(&mut machine, command)));
    machine
}

fn members() -> Members {
    Members::initial((1..=3).map(|n| (NodeId(n), Incarnation(n.into()), name("host:7400"))).collect())
}

/// That history as the log that follows a machine's state.
pub(crate) fn blocks(machine: &Machine) -> Vec<Block> {
    let mut builders = vec![];
    for commands in history(machine).chunks(12) {
        let mut builder = BlockBuilder::new();
        for command in commands {
            builder.push(|out| out.extend_from_slice(command));
        }
        builders.push(builder);
    }
    builders.push(BlockBuilder::of_members(&members()));
    let (mut first, mut prev_chain) = (machine.index().next(), 0);
    let seal = |builder: BlockBuilder| {
        let block =
            builder.seal(Seal { shard: machine.shard(), term: Term(1), first, clock_ms: 10_000, prev_chain });
        (first, prev_chain) = (block.last().next(), block.chain());
        block
    };
    builders.into_iter().map(seal).collect()
}

/// The format of the golden snapshot to start from, then commands, each after a byte with its length.
pub(crate) fn histories() -> Vec<Vec<u8>> {
    let with_length =
        |command: Vec<u8>| [vec![u8::try_from(command.len()).expect("short")], command].concat();
    let seed =
        |format| [format].into_iter().chain(history(&machine(format)).into_iter().flat_map(with_length));
    (0..=GOLDEN.len() as u8).map(|format| seed(format).collect()).collect()
}

/// A command has only one encoding, and no sequence of commands harms the machine.
pub(crate) fn commands(mut input: &[u8]) -> bool {
    let Some(format) = input.split_off_first() else { return false };
    let (mut machine, mut is_accepted) = (machine(*format), true);
    while let Some(length) = input.split_off_first()
        && let Some(bytes) = input.split_off(..usize::from(*length))
    {
        if let Ok(command) = Command::decode(bytes) {
            assert_eq!(encode(&command), bytes);
        }
        is_accepted &= apply(&mut machine, bytes);
    }
    assert_sound(&mut machine);
    is_accepted
}

/// The golden snapshots, and those of the states in the middle of a history.
pub(crate) fn snapshots() -> Vec<Vec<u8>> {
    let after = |commands| chunks(&mut after(SHARD, commands)).concat();
    GOLDEN.map(<[u8]>::to_vec).into_iter().chain([11, 16, usize::MAX].map(after)).collect()
}

/// A snapshot that is accepted gives a sound machine, which stays sound when its sessions end.
pub(crate) fn snapshot(input: &[u8]) -> bool {
    let Some(mut machine) = restore(input) else { return false };
    assert_sound(&mut machine);
    for session in machine.sessions_iter().map(|view| view.session).collect::<Vec<_>>() {
        apply(
            &mut machine,
            &encode(&Command::EndSession { session, cause: Cause::Closed, release_now: 50, outage: None }),
        );
        machine.check();
    }
    true
}

#[cfg(test)]
mod tests {
    use palisade_machine::Effect;
    use palisade_types::Reply;

    use super::*;

    #[test]
    fn the_last_snapshot_among_the_seeds_has_a_lasting_key_and_receipts() {
        let mut machine = restore(snapshots().last().unwrap()).unwrap();
        assert!(machine.get(&name("l")).is_some_and(|row| row.is_lasting()));
        let session = machine.session_by_token(SessionToken(72)).unwrap().session;
        let retry = encode(&write(session, 6, &[Guard::Held { key: "e", epoch: Epoch(1) }]));
        let (at, mut effects) = (Applied { index: machine.index().next(), clock_ms: 10_000 }, Vec::new());
        machine.apply(at, &retry, &mut effects).unwrap();
        assert!(
            matches!(effects[..], [Effect::Reply(Reply::Written { revision, .. })] if revision < machine.revision())
        );
    }
}
