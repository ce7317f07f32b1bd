//! One batch of the log, from an open block to the report that the batch is durable. The disk takes no time.

use std::hint::black_box;

use criterion::{BatchSize, BenchmarkId, Criterion, Throughput};
use palisade_types::block::{BlockBuilder, Seal};
use palisade_types::{ClusterId, ClusterLimits, Edge, HardState, Incarnation, Name, NodeId, Term, Time};
use palisade_wal::{Identity, SimDisk, Wal, WalConfig, hard_state_file, initial_hard_state, recover_shard};

use crate::{FULL_BLOCK, SHARD, block_of_acquires};

const TERM: Term = Term(1);

fn empty_log() -> Wal {
    let identity = Identity {
        cluster: ClusterId(7),
        cluster_name: Name::new("bench").expect("a valid name"),
        node: NodeId(1),
        incarnation: Incarnation(9),
        shards: 1,
        voters: vec![NodeId(1)],
        limits: ClusterLimits::default(),
    };
    let mut disk = SimDisk::new();
    disk.put(&hard_state_file(SHARD), &initial_hard_state(&identity, SHARD));
    let found = recover_shard(&disk, &identity, SHARD).expect("an empty log");
    let mut wal = Wal::open(WalConfig::new(&identity, SHARD, 1), found.tail, Time::ZERO);
    wal.append(1, Some(HardState { term: TERM, ..found.hard_state }), None, Vec::new(), found.base.index);
    finish_writes(&mut wal);
    wal
}

fn finish_writes(wal: &mut Wal) {
    while let Some(op) = wal.poll_op(Time::ZERO) {
        wal.on_done(Time::ZERO, black_box(op).id(), Ok(Default::default())).expect("no write fails");
    }
    assert!(wal.is_idle(), "everything is durable");
}

pub(crate) fn batches(c: &mut Criterion) {
    let mut group = c.benchmark_group("log");
    for commands in [1, FULL_BLOCK] {
        group.throughput(Throughput::Elements(commands));
        group.bench_function(BenchmarkId::new("batch", commands), |b| {
            let (mut wal, mut end) = (empty_log(), Edge::default());
            let write = |open: BlockBuilder| {
                let first = end.index.next();
                let block =
                    open.seal(Seal { shard: SHARD, term: TERM, first, clock_ms: 0, prev_chain: end.chain });
                let committed = std::mem::replace(&mut end, block.edge()).index;
                wal.append(wal.durable() + 1, None, None, vec![block], committed);
                finish_writes(&mut wal);
            };
            b.iter_batched(|| block_of_acquires(commands), write, BatchSize::NumIterations(8));
        });
    }
}
