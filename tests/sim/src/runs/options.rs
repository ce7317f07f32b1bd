//! What a run consists of. All of it is drawn from its seed: `draw.rs`.

use core::fmt;
use core::time::Duration;

use palisade_types::{ClusterLimits, ClusterVersion, LogIndex, Mutant, Mutants, NodeId, Rng};

use crate::clients::http::HttpOptions;
use crate::environment::clock::Rates;
use crate::environment::dates::Dates;
use crate::environment::network::Shape;
use crate::environment::proxies::ProxyOptions;
use crate::nodes::admission::AdmissionOptions;
use crate::storm::operators::OperatorOptions;
use crate::workloads::hosts::Schedule;

/// Makes the draw of some kinds of run likelier. `Swarm` is what the bulk of seeds uses; the others
/// aim at corners that a swarm reaches rarely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Profile {
    /// Everything drawn.
    Swarm,
    /// Slow disks and power failures, little else.
    SlowDisk,
    /// Elections all the time: the leader of the moment is cut off or crashed again and again.
    Elections,
    /// Paused nodes and clients, short leases.
    Pauses,
    /// Late and repeated messages.
    Replays,
    /// Reads by lease at leaders that are paused, muted, or answered late.
    Leases,
    /// Watchers, of histories long and short; all else as in a swarm.
    Watches,
    /// Clients that keep no rule of the protocol: every answer there is is given.
    Rough,
    /// Disks of one node after the other that lose what they had acknowledged.
    Rot,
    /// Many clients, few places, and leaders that go: everybody comes to the next one at once.
    Crowds,
    /// Leaders that hand over more often than any TTL is long, and clients that die or are paused.
    Relays,
    /// Notes and jobs that run once, with watchers and upgrades.
    Notes,
    /// Clients with names, and an access document that keeps changing.
    Rights,
    /// Socket cores that stall while sessions fall due, on nodes that have no other fault.
    Cores,
    /// Mapped ports and load balancers that fail, nodes that clients cannot reach directly, and slow handshakes.
    Proxies,
    /// As `Leases`, but leaders hand over all the time, and old invitations to lead arrive again.
    Invitations,
    /// Callers that keep their own tokens and leases, through proxies without state that are killed.
    Tokens,
    /// Disks that hang or are slow for long, often all at once, and leaders that die meanwhile.
    Stalls,
    /// Many connections that overload the leader, beside clients that ask for little.
    Floods,
    /// As `Notes`, with pools that change their sizes, runs that are stopped, and nodes whose wall clocks differ.
    Pools,
    /// Guarded writes of lasting keys, beside the work and under the faults of one of the other profiles.
    Writes,
    /// Members that come and go, crash loops, full disks, and upgrades from the last releases.
    Operators,
    /// Lasting faults in place of a storm, and every restart, change of members and transfer that the cluster permits.
    Maintenance,
    /// As `Notes`, with reservations of the keys that everybody locks.
    Reservations,
    /// As `Pools`, with members of the pools and with registrations.
    Fleets,
}

impl Profile {
    /// All of them.
    pub const ALL: [Profile; 25] = [
        Profile::Swarm,
        Profile::SlowDisk,
        Profile::Elections,
        Profile::Pauses,
        Profile::Replays,
        Profile::Leases,
        Profile::Watches,
        Profile::Rough,
        Profile::Rot,
        Profile::Crowds,
        Profile::Relays,
        Profile::Notes,
        Profile::Rights,
        Profile::Cores,
        Profile::Proxies,
        Profile::Invitations,
        Profile::Tokens,
        Profile::Stalls,
        Profile::Floods,
        Profile::Pools,
        Profile::Writes,
        Profile::Operators,
        Profile::Maintenance,
        Profile::Reservations,
        Profile::Fleets,
    ];

    /// Whether it includes the work of [`Profile::Notes`].
    pub(crate) fn has_notes(self) -> bool {
        use Profile::*;
        matches!(self, Notes | Rights | Pools | Reservations | Fleets)
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Profile::Swarm => "swarm",
            Profile::SlowDisk => "slow-disk",
            Profile::Elections => "elections",
            Profile::Pauses => "pauses",
            Profile::Replays => "replays",
            Profile::Leases => "leases",
            Profile::Watches => "watches",
            Profile::Rough => "rough",
            Profile::Rot => "rot",
            Profile::Crowds => "crowds",
            Profile::Relays => "relays",
            Profile::Notes => "notes",
            Profile::Rights => "rights",
            Profile::Cores => "cores",
            Profile::Proxies => "proxies",
            Profile::Invitations => "invitations",
            Profile::Tokens => "tokens",
            Profile::Stalls => "stalls",
            Profile::Floods => "floods",
            Profile::Pools => "pools",
            Profile::Writes => "writes",
            Profile::Operators => "operators",
            Profile::Maintenance => "maintenance",
            Profile::Reservations => "reservations",
            Profile::Fleets => "fleets",
        }
    }

    /// The profile of that name.
    pub fn parse(name: &str) -> Option<Profile> {
        Profile::ALL.into_iter().find(|p| p.name() == name)
    }
}

/// How links behave.
#[derive(Clone, Copy, Debug)]
pub struct NetworkOptions {
    /// The least delay.
    pub floor: Duration,
    /// The scale of the exponential tail.
    pub tail: Duration,
    /// Peer messages lost, in a thousand.
    pub loss_per_mille: u64,
    /// Peer messages duplicated, in a thousand.
    pub duplicate_per_mille: u64,
    /// Of the duplicates, so many in a thousand come more than a second late.
    pub late_per_mille: u64,
    /// Peer messages of one direction keep their order and are neither lost nor doubled.
    pub ordered: bool,
}

/// A fault that strikes again and again.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// The mean time between two strikes.
    pub gap: Duration,
    /// How long one lasts at least.
    pub low: Duration,
    /// How long one lasts at most.
    pub high: Duration,
}

impl Rate {
    pub(crate) fn draw(rng: &mut Rng, gap_ms: (u64, u64), low_ms: u64, high_ms: u64) -> Rate {
        Rate {
            gap: Duration::from_millis(rng.between(gap_ms.0, gap_ms.1)),
            low: Duration::from_millis(low_ms),
            high: Duration::from_millis(rng.between(low_ms, high_ms)),
        }
    }

    /// The time until the next strike.
    pub fn next_gap(&self, rng: &mut Rng) -> Duration {
        Duration::from_nanos(rng.between(1, 2 * self.gap.as_nanos() as u64))
    }

    /// How long this strike lasts: mostly short, at times the full length.
    pub fn next_length(&self, rng: &mut Rng) -> Duration {
        let (low, high) = (self.low.as_nanos() as u64, self.high.as_nanos() as u64);
        let high = if rng.per_mille(600) { low + (high - low) / 4 } else { high };
        Duration::from_nanos(rng.between(low, high))
    }
}

/// Which faults strike, and how often. `None`: never in this run.
#[derive(Clone, Debug, Default)]
pub struct FaultOptions {
    /// Cuts in the network, of these shapes.
    pub cuts: Option<Rate>,
    /// The shapes that occur.
    pub shapes: Vec<Shape>,
    /// One node crashes and comes back.
    pub crashes: Option<Rate>,
    /// All nodes crash and come back.
    pub kill_all: Option<Rate>,
    /// One node's process stands still while its clock runs.
    pub pauses: Option<Rate>,
    /// The disks of some nodes are slow, or hang.
    pub slow_disk: Option<Rate>,
    /// A write fails: the node must stop, and comes back.
    pub disk_errors: Option<Rate>,
    /// One direction between two nodes is slow, by up to a second and a half; or with `slow_answers` all
    /// that one node hears of the others, by no more than a fifth of a second.
    pub slow_links: Option<Rate>,
    /// See `slow_links`.
    pub slow_answers: bool,
    /// A client dies and another takes its place.
    pub client_crashes: Option<Rate>,
    /// A client's process stands still while its clock runs.
    pub client_pauses: Option<Rate>,
    /// The sockets of one node's consensus core are not read while its shard goes on.
    pub deaf: Option<Rate>,
    /// A socket core stands still while the others run. The rate is that of each core.
    pub core_stalls: Option<Rate>,
    /// A node hands its leadership over, if it has one.
    pub hand_overs: Option<Rate>,
    /// A node crashes and its disk is harmed; it comes back.
    pub rot: Option<Rate>,
    /// In a thousand: a fault on a node strikes the leader of the moment rather than any.
    pub leader_per_mille: u64,
}

impl FaultOptions {
    /// Whether nothing strikes nodes and what joins them, but that leaders hand over.
    pub fn spares_nodes(&self) -> bool {
        let rates = [
            self.cuts,
            self.crashes,
            self.kill_all,
            self.pauses,
            self.slow_disk,
            self.disk_errors,
            self.slow_links,
            self.deaf,
            self.core_stalls,
            self.rot,
        ];
        rates.iter().all(Option::is_none)
    }

    /// How many kinds of fault can strike, the network's own included.
    pub fn kinds(&self, network: &NetworkOptions, clocks_ppm: u64) -> usize {
        [
            self.cuts.is_some(),
            self.crashes.is_some(),
            self.kill_all.is_some(),
            self.pauses.is_some(),
            self.slow_disk.is_some(),
            self.disk_errors.is_some(),
            self.slow_links.is_some(),
            self.client_crashes.is_some(),
            self.client_pauses.is_some(),
            self.deaf.is_some(),
            network.loss_per_mille > 0 && !network.ordered,
            network.duplicate_per_mille > 0 && !network.ordered,
            clocks_ppm > 0,
        ]
        .into_iter()
        .filter(|on| *on)
        .count()
    }
}

/// What Raft is configured with.
#[derive(Clone, Copy, Debug)]
pub struct RaftOptions {
    /// See `palisade_raft::Config`.
    pub heartbeat: Duration,
    /// The shortest election timeout.
    pub election_min: Duration,
    /// The longest.
    pub election_max: Duration,
    /// Promises and leases last as long as they may, so that a fault has the time to strike within one.
    pub promises_long: bool,
    /// Appends in flight to one follower.
    pub inflight_messages_max: usize,
    /// Bytes in flight to one follower.
    pub inflight_bytes_max: usize,
    /// Bytes of blocks in one append.
    pub append_bytes_max: usize,
    /// Blocks handed to apply at a time.
    pub committed_blocks_max: usize,
    /// When a leader gives up on its disk.
    pub disk_stall: Duration,
}

/// What the disks of a run are like.
#[derive(Clone, Copy, Debug)]
pub struct DiskOptions {
    /// The least time of a write with its sync.
    pub floor: Duration,
    /// Time on top of that, evenly drawn.
    pub spread: Duration,
    /// Bytes of a log segment.
    pub segment_bytes: u64,
}

/// What the shards are configured with.
#[derive(Clone, Copy, Debug)]
pub struct ShardOptions {
    /// See `palisade_shard::ShardConfig`.
    pub expiry_slack: Duration,
    /// Releases of ended sessions a second.
    pub releases_per_second: u64,
    /// Commands in hand before new ones are deferred.
    pub in_hand_max: usize,
    /// Those that are taken however slowly blocks commit.
    pub in_hand_min: usize,
    /// The bytes of deferred requests before new ones are refused.
    pub deferred_bytes_max: usize,
    /// Bytes of log beyond which it takes only what frees something.
    pub log_bytes_max: u64,
    /// Commands that seal a block under load.
    pub block_commands: u32,
    /// Fewer commands than this are light load.
    pub light_commands: u32,
    /// Commands after which no further block is applied in a turn.
    pub commands_per_turn: u32,
    /// Events kept for watches.
    pub watch_history: usize,
    /// Events behind which a watcher is told only the newest.
    pub watch_behind: usize,
    /// Deliveries to watchers in a turn.
    pub watch_deliveries: usize,
    pub watches_per_connection: usize,
}

/// What is snapshot when.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotOptions {
    /// What the log takes on the disk from one snapshot to the next.
    pub every_bytes: u64,
    /// Bytes of blocks kept behind a snapshot for followers that are a little behind.
    pub keep_bytes: u64,
    /// Chunks under way to a follower.
    pub window: u32,
    /// Entries after which replicas compare what they have come to.
    pub compare_every: u64,
    /// Routine snapshots are slowed down as if they were so many times larger.
    pub pace_scale: u64,
}

/// What the clients do.
#[derive(Clone, Copy, Debug)]
pub struct WorkloadOptions {
    /// Client processes with sessions.
    pub clients: usize,
    /// Client processes without: they read from whichever node they are connected to.
    pub readers: usize,
    /// So many of them read by lease, and so from the leader.
    pub lease_readers: usize,
    /// Sessions each opens.
    pub sessions: usize,
    /// Keys many want.
    pub hot_keys: u64,
    /// Keys few want.
    pub cold_keys: u64,
    /// Of a thousand acquires, how many are shared.
    pub shared: u64,
    pub watchers: usize,
    /// Unless this is 0, the first watcher is a proxy with up to so many watches.
    pub shared_watches: usize,
    /// Clients that speak the bare protocol and keep no rule of it.
    pub roughs: usize,
    /// Clients also write notes and ask for slots.
    pub notes: bool,
    /// Clients also use pools and stop runs, and nodes know the date.
    pub pools: bool,
    /// Clients also reserve keys, and run steps.
    pub reservations: bool,
    /// Clients and callers also make guarded writes.
    pub writes: bool,
    /// Some of the clients do nothing but run a scheduled job.
    pub schedule: Option<Schedule>,
    /// The mean time between two steps of a client.
    pub gap: Duration,
    /// The longest time a lock is kept.
    pub hold: Duration,
    /// The shortest TTL.
    pub ttl_min: Duration,
    /// The longest TTL.
    pub ttl_max: Duration,
}

/// Everything about a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The seed all is drawn from.
    pub seed: u64,
    /// The kind of draw. For [`Profile::Writes`] it is the profile that the writes were added to.
    pub profile: Profile,
    /// The hosts. All are voters, unless there are `operators`.
    pub nodes: usize,
    /// The cores of each node, with its consensus core.
    pub cores: u16,
    /// The longest delay between two cores that run.
    pub core_delay: Duration,
    /// How long the faults last.
    pub storm: Duration,
    /// How far the clocks' rates are off, in parts per million.
    pub clocks_ppm: u64,
    /// How far the clocks are slewed by which timers run.
    pub slew_ppm: u64,
    /// How long a node gathers what arrives before it takes a turn.
    pub turn: Duration,
    /// Leaders may answer reads by lease.
    pub leases: bool,
    /// After the storm only a quorum is healed at first.
    pub heal_quorum_first: bool,
    pub network: NetworkOptions,
    pub faults: FaultOptions,
    pub raft: RaftOptions,
    pub shard: ShardOptions,
    pub disk: DiskOptions,
    pub snapshots: SnapshotOptions,
    /// The clients.
    pub workload: WorkloadOptions,
    /// Who is let in.
    pub admission: AdmissionOptions,
    /// What stands between clients and nodes.
    pub proxies: Option<ProxyOptions>,
    /// Followers relay the clients that do not reach the leader.
    pub followers_relay: bool,
    /// Clients never give up a dial. Only a test of S12 switches this on.
    pub endless_dials: bool,
    /// Callers of the HTTP API.
    pub http: Option<HttpOptions>,
    pub operators: Option<OperatorOptions>,
    /// The wall clocks of the nodes.
    pub dates: Dates,
    /// When each node gets the newest build, in place of an older one.
    pub upgrades: Vec<Duration>,
    /// What that older build supports.
    pub old_build: ClusterVersion,
    /// The limits of the cluster.
    pub limits: ClusterLimits,
    /// The memory of this node changes in its first life, once this entry is applied.
    pub harm: Option<(NodeId, LogIndex)>,
    /// Bugs switched on.
    pub mutants: Mutants,
}

impl Options {
    /// How the clocks of clients are drawn.
    pub fn client_clocks(&self) -> Rates {
        self.clocks(Mutant::ClientUsesSlewedClock)
    }

    /// How the clocks of nodes are drawn.
    pub fn node_clocks(&self) -> Rates {
        self.clocks(Mutant::ServerUsesSlewedClock)
    }

    fn clocks(&self, by_timers: Mutant) -> Rates {
        Rates { raw_ppm: self.clocks_ppm, slew_ppm: self.slew_ppm, by_timers: self.mutants.has(by_timers) }
    }

    /// How many nodes form the cluster.
    pub fn initial_members(&self) -> usize {
        self.operators.map_or(self.nodes, |o| o.initial_members)
    }

    /// How many nodes are a quorum.
    pub fn quorum(&self) -> usize {
        self.nodes / 2 + 1
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:#?}")
    }
}
