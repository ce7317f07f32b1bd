//! Disks that are put back to what they were: an old copy of a node's directory, of which nobody is told.
//!
//! A node on such a disk has forgotten what it had promised, so nothing that was committed is certain from then on: with
//! another that was away it may elect a leader that lacks it. The rules that build on what is committed are judged no
//! more; what must hold is that whoever still has it keeps it, and says so.

use palisade_raft::Role;
use palisade_shard::Stop;
use palisade_types::Block;
use palisade_wal::{SimDisk, recover_shard};

use crate::check::{Checked, Violation, demand};
use crate::nodes::node::SHARD;
use crate::world::World;

impl World {
    /// What is on the disk of a node that is down.
    ///
    /// # Panics
    /// While it runs.
    pub fn copy_disk(&self, node: usize) -> SimDisk {
        assert!(self.nodes[node].shard.is_none(), "of a node that runs there is no copy");
        self.nodes[node].disk.clone()
    }

    /// A node that is down gets this for its disk.
    pub fn put_disk_back(&mut self, node: usize, disk: SimDisk) {
        self.trace.line(|| format!("n{} gets an old copy of its disk", node + 1));
        self.nodes[node].disk = disk;
        self.forgotten = true;
    }

    /// A node that is down is started.
    ///
    /// # Errors
    /// A rule found broken.
    pub fn start(&mut self, node: usize) -> Checked {
        self.start_node(node)
    }

    /// Whether a node leads, by its own word.
    pub fn leads(&self, node: usize) -> bool {
        self.nodes[node].shard.as_ref().is_some_and(|shard| shard.raft().status().role == Role::Leader)
    }

    /// Whether a node runs.
    pub fn runs(&self, node: usize) -> bool {
        self.nodes[node].shard.is_some()
    }

    /// The log on the disk of a node that is down.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn log_on_disk(&self, node: usize) -> Result<Vec<Block>, Violation> {
        let n = &self.nodes[node];
        let recovered = recover_shard(&n.disk, &n.identity, SHARD);
        recovered.map(|r| r.blocks).map_err(|error| Violation::new("R9", error.to_string()))
    }

    /// The last block that a node knows to be committed.
    pub fn last_committed(&self, node: usize) -> Option<Block> {
        let raft = self.nodes[node].shard.as_ref()?.raft();
        raft.blocks_after(raft.commit().prev()).next().cloned()
    }

    /// A node ends because the others lack what was committed: only after a disk has forgotten something.
    pub(crate) fn found_lacking(&mut self, node: usize, stop: &Stop) -> Checked {
        demand(self.forgotten, "R4", || format!("node {}: {stop}", node + 1))?;
        self.trace.line(|| format!("n{} stops: {stop}", node + 1));
        self.crash_node(node, None)
    }
}
