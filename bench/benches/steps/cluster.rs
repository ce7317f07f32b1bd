//! Three shards in one thread, with disks in memory. Each call into a shard is a step, and its CPU time is taken.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_shard::{Actions, CoreId, Input, Note, Shard, ShardConfig};
use palisade_types::{
    ClusterId, ClusterLimits, ClusterVersion, ConnId, Incarnation, Name, NodeId, Reply, RequestId, ShardId,
    Time,
};
use palisade_wal::{Identity, SimDisk, WalConfig, hard_state_file, initial_hard_state, recover_shard};
use palisade_wire::Request;
use rustix::time::{ClockId, clock_gettime};

const SHARD: ShardId = ShardId(0);
/// It leads at first.
pub(crate) const LEADER: usize = 0;
/// It is cut off and gets a snapshot.
pub(crate) const AWAY: usize = 2;

/// What a node is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doing {
    Growing,
    Steady,
    Taking,
    Receiving,
    Leading,
    Ceasing,
    Attaching,
    Renewing,
    Closing,
    Telling,
}

impl Doing {
    pub(crate) const ALL: [Doing; 10] = [
        Doing::Growing,
        Doing::Steady,
        Doing::Taking,
        Doing::Receiving,
        Doing::Leading,
        Doing::Ceasing,
        Doing::Attaching,
        Doing::Renewing,
        Doing::Closing,
        Doing::Telling,
    ];
}

struct Node {
    shard: Shard,
    disk: SimDisk,
    inbox: Vec<Input>,
}

pub(crate) struct Cluster {
    pub(crate) now: Time,
    nodes: Vec<Node>,
    /// Who is cut off.
    cut: Option<usize>,
    pub(crate) doing: Doing,
    /// The longest step of each kind.
    pub(crate) longest: BTreeMap<Doing, Duration>,
    /// All steps of each kind together.
    pub(crate) spent: BTreeMap<Doing, Duration>,
    pub(crate) replies: Vec<Reply>,
    next_id: u64,
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn node(id: u32, limits: ClusterLimits, snapshot_bytes: u64, now: Time) -> Node {
    let identity = Identity {
        cluster: ClusterId(7),
        cluster_name: Name::new("bench").expect("a name"),
        node: NodeId(id),
        incarnation: Incarnation(u128::from(id)),
        shards: 1,
        voters: (1..=3).map(NodeId).collect(),
        limits,
    };
    let mut disk = SimDisk::new();
    disk.put(&hard_state_file(SHARD), &initial_hard_state(&identity, SHARD));
    let recovered = recover_shard(&disk, &identity, SHARD).expect("an empty log");
    let mut raft = palisade_raft::Config::new(identity.node, SHARD, identity.voters.clone());
    raft.log_keep_bytes = 0;
    let wal = WalConfig::new(&identity, SHARD, u64::from(id));
    let mut config = ShardConfig::new(identity.node, raft, wal, limits);
    config.snapshot_bytes = snapshot_bytes;
    (config.watch.per_node, config.watch.per_connection) = (usize::MAX, usize::MAX);
    let shard = Shard::new(config, recovered, None, u64::from(id), now).expect("a configuration");
    Node { shard, disk, inbox: vec![Input::Date { ms: 1_800_000_000_000 }] }
}

impl Cluster {
    /// Three nodes of which the first leads.
    pub(crate) fn new(limits: ClusterLimits, snapshot_bytes: u64) -> Cluster {
        let now = Time::from_millis(1_000);
        let mut cluster = Cluster {
            now,
            nodes: (1..=3).map(|id| node(id, limits, snapshot_bytes, now)).collect(),
            cut: None,
            doing: Doing::Steady,
            longest: BTreeMap::new(),
            spent: BTreeMap::new(),
            replies: Vec::new(),
            next_id: 0,
        };
        for (node, other) in
            (0..3).flat_map(|node| (0..3).map(move |other| (node, other))).filter(|(a, b)| a != b)
        {
            let (node, version) = (NodeId(node as u32 + 1), Some(ClusterVersion::NEWEST));
            cluster.give(other, Input::Supports { node, version });
        }
        while cluster.leader() != Some(LEADER) {
            assert!(cluster.now < Time::from_millis(600_000), "the first node does not lead");
            // Whoever else leads is cut off until another does.
            cluster.cut = cluster.leader();
            cluster.pass(Duration::from_secs(3));
            cluster.cut = None;
            cluster.pass(Duration::from_secs(1));
        }
        cluster.longest.clear();
        cluster
    }

    pub(crate) fn shard(&self, at: usize) -> &Shard {
        &self.nodes[at].shard
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        (0..3).find(|at| Some(*at) != self.cut && self.nodes[*at].shard.is_serving())
    }

    pub(crate) fn cut(&mut self, node: Option<usize>) {
        self.cut = node;
    }

    pub(crate) fn give(&mut self, at: usize, input: Input) {
        self.nodes[at].inbox.push(input);
    }

    pub(crate) fn send(&mut self, at: usize, conn: ConnId, request: Request) {
        self.next_id += 1;
        self.give(at, Input::Request { conn, id: RequestId(self.next_id), request });
    }

    /// What a step of this node counts as.
    fn doing(&self, at: usize) -> Option<Doing> {
        match self.doing {
            Doing::Steady if self.nodes[at].shard.machine().is_frozen() => Some(Doing::Taking),
            Doing::Receiving => (at == AWAY).then_some(Doing::Receiving),
            Doing::Leading if at == LEADER => Some(Doing::Ceasing),
            doing => Some(doing),
        }
    }

    fn step(&mut self, at: usize, out: &mut Actions, call: impl FnOnce(&mut Shard, &mut Actions)) {
        let before = self.doing(at);
        let begin = cpu_time();
        call(&mut self.nodes[at].shard, out);
        let spent = cpu_time().saturating_sub(begin);
        if let Some(doing) = before.max(self.doing(at)) {
            let longest = self.longest.entry(doing).or_default();
            *longest = spent.max(*longest);
            *self.spent.entry(doing).or_default() += spent;
        }
    }

    /// Every node takes a turn, and what it asks for is done before the next.
    pub(crate) fn round(&mut self, pass: Duration) {
        let second = |time: Time| time.since(Time::ZERO).as_secs();
        let is_new_second = second(self.now + pass) > second(self.now);
        self.now = self.now + pass;
        let now = self.now;
        for at in 0..self.nodes.len() {
            let mut out = Actions::default();
            for input in std::mem::take(&mut self.nodes[at].inbox) {
                self.step(at, &mut out, |shard, out| shard.handle(now, input, out));
            }
            self.step(at, &mut out, |shard, out| shard.finish_turn(now, out));
            self.perform(at, &mut out);
            self.step(at, &mut out, |shard, out| shard.apply_turn(now, out));
            self.perform(at, &mut out);
            if is_new_second || self.nodes[at].shard.is_report_due() {
                self.report_health(at);
            }
        }
    }

    /// A leader serves only once it knows the voters' dates, which travel in these reports.
    fn report_health(&mut self, at: usize) {
        let (from, report) =
            (NodeId(at as u32 + 1), self.nodes[at].shard.report_health(self.now, Vec::new()));
        for to in (0..self.nodes.len()).filter(|to| *to != at) {
            if self.cut != Some(at) && self.cut != Some(to) {
                self.nodes[to].inbox.push(Input::Health { from, report: report.clone().into() });
            }
        }
    }

    fn perform(&mut self, at: usize, out: &mut Actions) {
        assert!(out.stop.is_none(), "{:?}", out.stop);
        let is_given_up = |note: &Note| matches!(note, Note::SnapshotGivenUp { .. } | Note::Stalled { .. });
        if let Some(note) = out.notes.drain(..).find(is_given_up) {
            println!("node {at}: {note:?}");
        }
        for op in out.disk.drain(..) {
            let id = op.id();
            let node = &mut self.nodes[at];
            node.disk.begin(op);
            let result = node.disk.complete(id);
            node.inbox.push(Input::Disk { id, result });
        }
        if let Some(drain) = out.drain.take() {
            self.nodes[at].inbox.push(Input::Drained { core: CoreId(0), drain });
        }
        for (to, message) in out.peers.drain(..) {
            let to = to.0 as usize - 1;
            if self.cut != Some(at) && self.cut != Some(to) {
                let from = NodeId(at as u32 + 1);
                self.nodes[to].inbox.push(Input::Peer { from, message });
            }
        }
        out.reports.clear();
        out.notices.clear();
        out.pushes.clear();
        self.replies.extend(out.replies.drain(..).map(|(_, _, reply)| reply));
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.round(Duration::from_millis(10));
        }
    }

    /// Rounds of a millisecond until then.
    pub(crate) fn until(&mut self, what: &str, done: impl Fn(&Cluster) -> bool) {
        for _ in 0..200_000 {
            if done(self) {
                return;
            }
            self.round(Duration::from_millis(1));
        }
        panic!("{what}: it does not come to that");
    }

    /// Whether nothing is left to do at a node.
    pub(crate) fn is_idle(&self, at: usize) -> bool {
        self.nodes[at].inbox.is_empty() && self.nodes[at].shard.next_deadline() > self.now
    }
}
