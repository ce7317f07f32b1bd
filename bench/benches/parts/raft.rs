//! Rounds of Raft. Each figure is the time of all nodes together. Messages are passed as values, and disks take no time.

use std::time::{Duration, Instant};

use criterion::{BenchmarkId, Criterion, Throughput};
use palisade_raft::{Config, Raft, Ready, Restored};
use palisade_types::{LogIndex, NodeId, Time};

use crate::{FULL_BLOCK, SHARD, block_of_acquires};

/// The log stays in memory, so a new cluster takes over after this many blocks.
const BLOCKS_MAX: u64 = 1_000;

/// The first node is the leader.
struct Cluster {
    nodes: Vec<Raft>,
    now: Time,
}

impl Cluster {
    fn new(size: u32) -> Cluster {
        let voters: Vec<NodeId> = (1..=size).map(NodeId).collect();
        let start = |&id: &NodeId| {
            Raft::new(Config::new(id, SHARD, voters.clone()), Restored::default(), 1, Time::ZERO)
                .expect("a valid configuration")
        };
        let mut cluster = Cluster { nodes: voters.iter().map(start).collect(), now: Time::ZERO };
        while cluster.nodes[0].leader().is_none() {
            cluster.now = cluster.now + Duration::from_millis(10);
            assert!(cluster.now < Time::from_millis(60_000), "the first node is elected");
            cluster.nodes.iter_mut().for_each(|node| node.wake(cluster.now));
            cluster.nodes[0].tick(cluster.now);
            cluster.settle(|_| Some(()));
        }
        cluster.commit(1);
        cluster
    }

    /// Runs the nodes until none has work. Returns the first result that `pick` finds in their output.
    fn settle<T>(&mut self, pick: impl Fn(&Ready) -> Option<T>) -> Option<T> {
        let mut picked = None;
        while let Some(at) = self.nodes.iter().position(Raft::has_ready) {
            let ready = self.nodes[at].take_ready();
            picked = picked.or_else(|| pick(&ready));
            if let Some(persist) = ready.persist {
                self.nodes[at].on_persisted(self.now, persist.number);
            }
            for (to, message) in ready.messages {
                self.nodes[to.0 as usize - 1].step(self.now, NodeId(at as u32 + 1), message);
            }
        }
        picked
    }

    /// Returns the time from the proposal of a block until all followers have acknowledged the block.
    fn commit(&mut self, commands: u64) -> Duration {
        let open = block_of_acquires(commands);
        let began = Instant::now();
        let block = self.nodes[0].propose(open, 0).expect("the leader accepts the block");
        self.settle(|_| Some(()));
        assert_eq!(self.nodes[0].commit(), block.last());
        began.elapsed()
    }

    fn read_on_leader(&mut self) -> LogIndex {
        let round = self.nodes[0].start_round(self.now).expect("the leader has committed a block");
        assert_eq!(self.settle(|ready| ready.confirmed), Some(round.id));
        round.read_index
    }

    fn read_on_follower(&mut self) -> LogIndex {
        self.nodes[1].ask_read_index(self.now).expect("the follower knows the leader");
        let (follower, ask) = self.settle(|ready| ready.questions.first().copied()).expect("a question");
        let index = self.read_on_leader();
        self.nodes[0].answer_read_index(follower, ask, index);
        self.settle(|ready| ready.read_answer?.index).expect("an answer")
    }
}

pub(crate) fn rounds(c: &mut Criterion) {
    let mut group = c.benchmark_group("raft");
    for (size, commands) in [(3, 1), (3, FULL_BLOCK), (5, 1), (5, FULL_BLOCK)] {
        group.throughput(Throughput::Elements(commands));
        group.bench_function(BenchmarkId::new(format!("{size}_nodes"), commands), |b| {
            b.iter_custom(|blocks| {
                let (mut cluster, mut spent) = (Cluster::new(size), Duration::ZERO);
                for block in 1..=blocks {
                    spent += cluster.commit(commands);
                    if block % BLOCKS_MAX == 0 {
                        cluster = Cluster::new(size);
                    }
                }
                spent
            });
        });
    }
}

pub(crate) fn reads(c: &mut Criterion) {
    let (mut group, mut cluster) = (c.benchmark_group("read_index"), Cluster::new(3));
    group.bench_function("leader", |b| b.iter(|| cluster.read_on_leader()));
    group.bench_function("follower", |b| b.iter(|| cluster.read_on_follower()));
}
