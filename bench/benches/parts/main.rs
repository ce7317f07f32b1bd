//! The CPU time of each part of a node alone. Nothing here uses a socket or a disk.

mod log;
mod raft;
mod state;
mod wire;

use criterion::{criterion_group, criterion_main};
use palisade_machine::Command;
use palisade_types::block::BlockBuilder;
use palisade_types::{Class, Key, Mode, OnDeath, Revision, SessionId, ShardId, Ticket};

const SHARD: ShardId = ShardId(0);
const SESSION: SessionId = SessionId { shard: SHARD, opened: Revision(1) };
/// The commands in a block of a busy leader.
const FULL_BLOCK: u64 = 256;

/// A key of 44 bytes. Consecutive numbers give keys that are far apart in key order.
fn key(number: u64) -> Key {
    let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Key::new(&format!("tenants/example/orders/open/{scattered:016x}")).expect("a valid name")
}

/// Acquires a fenced lock, whose resource has the name of its key.
fn acquire(session: SessionId, ticket: Ticket, key: Key) -> Command {
    Command::Acquire {
        session,
        ticket,
        resource: Some(key.clone()),
        key,
        class: Class::Fenced,
        mode: Mode::Exclusive,
        wait: false,
        on_death: OnDeath::Release,
        registers: true,
    }
}

fn block_of_acquires(commands: u64) -> BlockBuilder {
    let (mut block, command) = (BlockBuilder::new(), acquire(SESSION, Ticket(1), key(1)));
    for _ in 0..commands {
        block.push(|out| command.encode(out));
    }
    block
}

criterion_group!(
    parts,
    wire::codec,
    log::batches,
    raft::rounds,
    raft::reads,
    state::commands,
    state::snapshots
);
criterion_main!(parts);
