//! The deadlines of L2. They follow from the run's timeouts, the present speed of its disks and links, and the data that
//! a node lacks. Nothing that happened in the storm extends them.

use core::time::Duration;

use palisade_types::Time;

use super::Goal;
use crate::runs::options::Options;
use crate::storm::operators::RECONNECTION;
use crate::world::World;

/// Election timeouts until a node leads: for the old leader to step down, for the election, and for two split votes.
const ELECTION_TIMEOUTS: u32 = 4;
/// The writes of those three votes, each stored twice by the candidate and twice by a voter, and of the first block.
const ELECTION_STEPS: u32 = 13;
/// Steps to find where two logs match, to create and rename a snapshot's file, and to record the end of a repair.
const TRANSFER_STEPS: u32 = 10;
/// How long a client waits for a node that is silent.
const SILENCE: Duration = Duration::from_secs(3);
/// The commits for a first lock: the session, its first renewal, and the lock.
const LOCK_COMMITS: u32 = 3;

/// What the deadlines of a round are calculated from.
#[derive(Debug)]
pub(super) struct Budget {
    /// When the healed nodes have finished the writes that they began on a slow disk, and are connected.
    from: Time,
    /// One sync and one round trip.
    step: Duration,
    /// The steps to send the blocks that a healed node lacks.
    log_steps: u32,
    /// The chunks of the largest snapshot that a healed node has needed.
    chunks: u32,
    /// The nodes that are not healed.
    outside: u32,
}

impl Options {
    fn step_time(&self) -> Duration {
        self.disk.floor + self.disk.spread + 2 * self.message_time()
    }
}

impl Budget {
    fn transfer_time(&self) -> Duration {
        // A chunk is read from one disk, and written to another.
        self.step * (self.log_steps + 2 * self.chunks)
    }

    pub(super) fn deadline(&self, options: &Options, goal: Goal) -> Time {
        let elected = self.from + options.raft.election_max * ELECTION_TIMEOUTS + self.step * ELECTION_STEPS;
        let caught_up = elected + self.step * TRANSFER_STEPS + self.transfer_time();
        match goal {
            Goal::Leader => elected,
            Goal::CatchUp { .. } => caught_up,
            Goal::End { bound, .. } => caught_up + bound,
            Goal::Lock { .. } => {
                let (needs, load) = (options.needs(), &options.workload);
                // The client's old connection may be dead, and so may each node outside.
                let connected = caught_up + SILENCE * (1 + self.outside) + needs.search + needs.renewal;
                // Each request waits for one turn of every connection, and for the releases that follow those.
                let turns = (2 * (load.clients + load.roughs)).div_ceil(options.shard.in_hand_max) as u32;
                connected + self.step * (LOCK_COMMITS * (1 + turns))
            }
        }
    }
}

impl World {
    /// How long it takes to send the healed nodes what they lack now.
    pub(crate) fn transfer_time(&self) -> Duration {
        let mut budget = self.budget();
        self.extend_budget(&mut budget);
        budget.transfer_time()
    }

    pub(super) fn budget(&self) -> Budget {
        let (healed, raft) = (self.healed(), &self.options.raft);
        let unfinished = healed.iter().map(|node| self.nodes[*node].drag.extra(self.now)).max();
        let shortest = healed.iter().map(|node| self.raft.applied(*node)).min().unwrap_or_default();
        let window = raft.inflight_bytes_max.min(raft.inflight_messages_max * raft.append_bytes_max);
        let log_steps = self.nodes.iter().filter_map(|node| node.shard.as_ref()).map(|shard| {
            // Blocks are not split, so a window may be only half full. It holds at least one block.
            let blocks = shard.raft().blocks_after(shortest);
            blocks.map(|block| (2 * block.bytes().len()).min(window)).sum::<usize>().div_ceil(window) as u32
        });
        Budget {
            from: self.now
                + unfinished.unwrap_or_default()
                + self.options.operators.map_or(Duration::ZERO, |_| RECONNECTION),
            step: self.options.step_time(),
            log_steps: log_steps.max().unwrap_or(0),
            chunks: 0,
            outside: (self.members().len() - healed.len()) as u32,
        }
    }

    /// Adds what depends on who leads: the size of its snapshot, and its speed if it is not healed.
    pub(super) fn extend_budget(&self, budget: &mut Budget) {
        let Some((leader, shard)) = self.leader().and_then(|at| Some((at, self.shard_at(at)?))) else {
            return;
        };
        for node in self.healed() {
            if self.raft.applied(node) < shard.raft().base().index {
                budget.chunks = budget.chunks.max(shard.snapshot().map_or(0, |id| id.chunks));
            }
            if self.outside[leader] {
                let links =
                    self.network.extra(self.now, leader, node) + self.network.extra(self.now, node, leader);
                let disk = self.nodes[leader].drag.extra(self.now);
                budget.step = budget.step.max(self.options.step_time() + links + disk);
            }
        }
    }
}
