//! One node's part of one shard, on a disk that answers immediately. A `Shard` cannot be cloned, but it is
//! deterministic. So a replica records its inputs, and a copy of its memory is made by replaying them.

use core::time::Duration;

use bytes::Bytes;
use palisade_shard::{Actions, CoreId, Input, Shard, ShardConfig, peer_codec, read_state};
use palisade_types::{ClusterIdentity, ConnId, Mutants, NodeId, RequestId, Rng, ShardId, Time};
use palisade_wal::{Identity, SimDisk, WalConfig, recover_shard};
use palisade_wire::Request;

use crate::nodes::reports::{founding, report_pause};

#[derive(Clone)]
pub(super) enum Arrival {
    Peer(NodeId, Bytes),
    Unlinked(NodeId),
    Request(ConnId, RequestId, Request),
    HandOver,
}

/// What a process starts with.
#[derive(Clone)]
pub(super) struct Start {
    pub(super) identity: Identity,
    pub(super) shard: ShardId,
    pub(super) cluster: ClusterIdentity,
    pub(super) disk: SimDisk,
    pub(super) mutants: Mutants,
}

/// All that a snapshot of a virtual machine holds.
#[derive(Clone)]
pub(super) struct Image {
    pub(super) start: Start,
    boot: u64,
    /// For each turn since the start, the monotonic clock, the wall clock and what arrived.
    turns: Vec<(Time, u64, Vec<Arrival>)>,
    pub(super) disk: SimDisk,
    /// The monotonic clock.
    pub(super) now: Time,
    pub(super) inbox: Vec<Arrival>,
}

pub(super) struct Replica {
    pub(super) image: Image,
    pub(super) shard: Shard,
    next_report: Time,
}

/// What a turn has produced. A message without a receiver is for all other nodes.
pub(super) type Output = (Actions, Vec<(Option<NodeId>, Bytes)>);

impl Image {
    /// Starts a new process from the disk alone.
    pub(super) fn reboot(&self, boot: u64, rng: &mut Rng) -> Replica {
        let mut disk = self.disk.clone();
        disk.crash(rng);
        Replica::start(Start { disk, ..self.start.clone() }, boot)
    }

    /// Continues the process. Its monotonic clock has advanced by `noticed`.
    pub(super) fn resume(&self, noticed: Duration) -> Replica {
        let mut replica = Replica::start(self.start.clone(), self.boot);
        for (now, date_ms, arrivals) in self.turns.iter().cloned() {
            (replica.image.now, replica.image.inbox) = (now, arrivals);
            replica.turn(date_ms);
        }
        (replica.image.now, replica.image.inbox) = (self.now + noticed, self.inbox.clone());
        replica
    }
}

impl Replica {
    /// `boot` is unique in a run, and also seeds the process.
    pub(super) fn start(start: Start, boot: u64) -> Replica {
        let Start { identity, disk, .. } = &start;
        let recovered = recover_shard(disk, identity, start.shard).expect("the disk is sound");
        let mut raft = palisade_raft::Config::new(identity.node, start.shard, identity.voters.clone());
        raft.boot = boot;
        let mut wal = WalConfig::new(identity, start.shard, boot);
        wal.segment_bytes = 128 * 1024;
        let mut config = ShardConfig::new(identity.node, raft, wal, identity.limits);
        (config.boot, config.mutants, config.watch.cluster) = (boot, start.mutants, start.cluster);
        config.founding = Some(founding(identity));
        let state = recovered.snapshot.map(|id| read_state(disk, identity, &config, id).expect("a snapshot"));
        let now = Time::from_millis(1_000);
        let shard = Shard::new(config, recovered, state, boot, now).expect("a valid configuration");
        let image = Image { disk: disk.clone(), start, boot, turns: Vec::new(), now, inbox: Vec::new() };
        Replica { image, shard, next_report: now }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.image.inbox.is_empty() || self.image.now >= self.shard.next_deadline().min(self.next_report)
    }

    /// Works until nothing is under way on this node.
    pub(super) fn turn(&mut self, date_ms: u64) -> Output {
        let (now, arrivals) = (self.image.now, core::mem::take(&mut self.image.inbox));
        self.image.turns.push((now, date_ms, arrivals.clone()));
        let mut inputs = vec![Input::Date { ms: date_ms }];
        inputs.extend(arrivals.into_iter().map(input_of));
        let mut out = Actions::default();
        while !inputs.is_empty() {
            inputs.drain(..).for_each(|input| self.shard.handle(now, input, &mut out));
            self.shard.finish_turn(now, &mut out);
            self.shard.apply_turn(now, &mut out);
            inputs.extend(out.drain.take().map(|drain| Input::Drained { core: CoreId::CONSENSUS, drain }));
            for op in core::mem::take(&mut out.disk) {
                let id = op.id();
                self.image.disk.begin(op);
                inputs.push(Input::Disk { id, result: self.image.disk.complete(id) });
            }
        }
        let (id, mut sent) = (self.image.start.shard, Vec::new());
        for (to, message) in &out.peers {
            let mut bytes = Vec::new();
            peer_codec::encode(id, message, &mut bytes);
            sent.push((Some(*to), bytes.into()));
        }
        if now >= self.next_report || self.shard.is_report_due() {
            self.next_report = now + report_pause(&self.shard);
            let mut bytes = Vec::new();
            peer_codec::encode_health(id, &self.shard.report_health(now, Vec::new()), &mut bytes);
            sent.push((None, bytes.into()));
        }
        (out, sent)
    }
}

fn input_of(arrival: Arrival) -> Input {
    match arrival {
        Arrival::Peer(from, bytes) => peer_codec::decode_input(from, &bytes).expect("a peer's message").1,
        Arrival::Unlinked(node) => Input::Unlinked { node },
        Arrival::Request(conn, id, request) => Input::Request { conn, id, request },
        Arrival::HandOver => Input::HandOver,
    }
}
