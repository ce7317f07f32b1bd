//! What every node has, whether it leads or not: consensus, log and state, and the facts that outlive a leadership.
//!
//! Nothing here knows of [`crate::lead`].

pub(crate) mod ability;
pub(crate) mod access;
pub(crate) mod agreement;
pub(crate) mod budget;
mod cluster_clock;
pub(crate) mod continuity;
pub(crate) mod disk_full;
pub(crate) mod fitness;
pub(crate) mod gaps;
pub(crate) mod hold_off;
pub(crate) mod lag;
mod leaderships;
pub(crate) mod members;
pub(crate) mod pace;
pub(crate) mod queries;
pub(crate) mod reports;
pub(crate) mod snapshot;
pub(crate) mod unrest;
pub(crate) mod versions;

use alloc::boxed::Box;

use palisade_machine::Machine;
use palisade_raft::{ConfigError, InDoubt, Raft, Restored};
use palisade_types::{Edge, Key, LogIndex, NodeId, Term, Time};
use palisade_wal::{Recovered, Repair, RepairKind, Wal};

use self::access::{Clients, Rates, Staleness};
use self::agreement::Agreement;
use self::budget::Budget;
use self::cluster_clock::ClusterClock;
use self::disk_full::Space;
use self::fitness::{Fitness, Unfit};
use self::hold_off::HoldOff;
use self::lag::Lag;
use self::leaderships::Leaderships;
use self::pace::{Bounds, Pace};
use self::reports::Reports;
use self::snapshot::Snapshots;
use self::unrest::{Elections, Expiries, Overload, Restarts};
use self::versions::Versions;
use crate::config::ShardConfig;
use crate::counters::Counters;
use crate::input::DrainId;
use crate::timings::Timings;

/// Sessions that may expire in a second, which leaves the nodes most of their time for the living.
const EXPIRIES_PER_SECOND: u64 = 20_000;

/// One node's copy of the shard.
pub(crate) struct Replica {
    pub(crate) config: ShardConfig,
    pub(crate) raft: Raft,
    pub(crate) wal: Wal,
    pub(crate) machine: Machine,
    pub(crate) applied: LogIndex,
    pub(crate) applied_chain: u128,
    pub(crate) applied_term: Term,
    pub(crate) clock: ClusterClock,
    pub(crate) reports: Reports,
    pub(crate) elections: Elections,
    pub(crate) overload: Overload,
    pub(crate) restarts: Restarts,
    pub(crate) expiries: Expiries,
    /// When a waiter was last refused because a queue was full, and the key.
    pub(crate) full_queue: Option<(Time, Key)>,
    pub(crate) leaderships: Leaderships,
    pub(crate) snapshots: Snapshots,
    pub(crate) space: Space,
    pub(crate) fitness: Fitness,
    pub(crate) versions: Versions,
    pub(crate) agreement: Agreement,
    pub(crate) clients: Clients,
    pub(crate) lag: Lag,
    staleness: Staleness,
    rates: Rates,
    /// What this replica may have lost, until a leader has repaired it.
    pub(crate) repair: Option<Repair>,
    pub(crate) counters: Counters,
    /// Lent to the state machine while it applies a block that this node proposed.
    pub(crate) timings: Option<Box<Timings>>,
    /// The latest time that the driver has handed in.
    pub(crate) seen: Time,
    /// When this node last heard a leader, or heard a follower while it served. An outage is timed from here.
    pub(crate) served_at: Option<Time>,
    /// The date of the last block that was applied.
    pub(crate) written_ms: Option<u64>,

    // Only a leader changes the following, but each must outlive its leadership.
    /// The number of the last socket drain. If a new leadership counted from 1 again, a late answer to a drain of the
    /// old one would pass for its own, and a session could expire while its renewal lies unread.
    pub(crate) last_drain: DrainId,
    /// The node that was invited to lead. Clients are sent there until a leader is known.
    pub(crate) successor: Option<NodeId>,
    /// For each reason to hand over.
    pub(crate) hold_offs: [HoldOff; Unfit::ALL.len()],
    /// Remembers how fast this node's disk is.
    pub(crate) pace: Pace,
    /// Keys that ended sessions may release. An election does not refill it.
    pub(crate) release_budget: Budget,
    /// Sessions that may expire. An election does not refill it.
    pub(crate) expiry_budget: Budget,
}

impl Replica {
    /// See [`crate::Shard::new`].
    pub(crate) fn new(
        config: ShardConfig,
        recovered: Recovered,
        state: Option<Machine>,
        seed: u64,
        now: Time,
    ) -> Result<Replica, ConfigError> {
        let start = recovered.snapshot.map_or(Edge::default(), |id| id.edge());
        let machine = state
            .unwrap_or_else(|| Machine::new(config.limits, config.shard, config.hash_seed, config.mutants));
        assert_eq!(machine.index(), start.index, "the state is that of the snapshot");
        let staleness = Staleness::new(&recovered.blocks);
        let restored = Restored {
            hard_state: recovered.hard_state,
            snapshot: recovered.snapshot,
            base: recovered.base,
            blocks: recovered.blocks,
            in_doubt: recovered.repair.as_ref().map(|repair| match repair.kind {
                RepairKind::Damaged | RepairKind::Whole => InDoubt::Everything,
                RepairKind::Suspect { term, index } => InDoubt::Tail { term, index },
            }),
            members: machine.members().cloned(),
        };
        let bounds =
            Bounds { light: config.light_commands, full: config.block_commands, gap: config.block_gap };
        let mut replica = Replica {
            raft: Raft::new(config.raft.clone(), restored, seed, now)?,
            wal: Wal::open(config.wal.clone(), recovered.tail, now),
            machine,
            applied: start.index,
            applied_chain: start.chain,
            applied_term: start.term,
            clock: ClusterClock::default(),
            reports: Reports::default(),
            elections: Elections::default(),
            overload: Overload::default(),
            restarts: Restarts::default(),
            expiries: Expiries::default(),
            full_queue: None,
            leaderships: Leaderships::default(),
            snapshots: Snapshots::default(),
            space: Space::default(),
            fitness: Fitness::default(),
            versions: Versions::default(),
            agreement: Agreement::default(),
            clients: Clients::new(config.hash_seed),
            lag: Lag::default(),
            staleness,
            rates: Rates::default(),
            repair: recovered.repair,
            counters: Counters::default(),
            timings: Some(Box::default()),
            seen: now,
            served_at: None,
            written_ms: None,
            last_drain: DrainId::default(),
            successor: None,
            hold_offs: Default::default(),
            pace: Pace::new(bounds, now),
            release_budget: Budget::new(config.releases_per_second, now),
            expiry_budget: Budget::new(EXPIRIES_PER_SECOND, now),
            config,
        };
        if replica.machine.provisional_since().is_some() {
            replica.raft.stand_only_from(start.index.next());
        }
        replica.snapshots.since = replica.wal.snapshot_behind_mark();
        replica.learn_leaderships(now);
        replica.note_missing_history();
        if start.index > LogIndex(0) {
            replica.clock.observe(now, start.clock_ms);
            replica.written_ms = replica.machine.date(start.clock_ms);
        }
        Ok(replica)
    }

    /// Takes over what the applied state says about the ages of leaderships.
    pub(crate) fn learn_leaderships(&mut self, now: Time) {
        self.leaderships.learn(now, self.machine.leaderships(), self.config.mutants);
    }

    /// Whether nothing that this replica holds is to be shown to anybody.
    pub(crate) fn shows_nothing(&self) -> bool {
        self.repair.as_ref().is_some_and(Repair::is_anew)
    }

    /// The leader, or whoever was invited to lead as long as none is known: where clients should ask.
    pub(crate) fn leader_hint(&self) -> Option<NodeId> {
        self.raft.leader().or(self.successor)
    }
}
