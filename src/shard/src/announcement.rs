//! The members that a node announces to its clients, in hellos and in pushes.
//!
//! The list comes from the log, even before the shard has started. The configuration file is never updated, so it may
//! name only nodes that have left. A node stays in the list until its removal is committed, because the next leader
//! may discard the removal.

use alloc::vec::Vec;

use palisade_machine::Machine;
use palisade_types::{Block, Members, Mutant};
use palisade_wal::Recovered;
use palisade_wire::{LogPosition, Member, Push};

use crate::roster::to_follow;
use crate::{Shard, ShardConfig};

/// A node's list of members, and the position in the log at which the list is true.
#[derive(Clone, Debug)]
pub struct Announcement {
    configured: Vec<Member>,
    /// The newest record of members, unless it is from before this node was added.
    recorded: Option<Vec<Member>>,
    /// An initial member's configuration is the true list until the log has a record.
    is_initial_member: bool,
    log_end: LogPosition,
    /// Raft's version of the members in `recorded`, and whether they could still be taken back.
    version: Option<(u64, bool)>,
}

impl Announcement {
    /// Reads the members from what a start has recovered. `state` is the state of the snapshot.
    pub fn at_start(
        config: &ShardConfig,
        configured: Vec<Member>,
        recovered: &Recovered,
        state: Option<&Machine>,
    ) -> Announcement {
        let logged = recovered.blocks.iter().rev().filter_map(|block| Some((block.last(), block.members()?)));
        let saved = state.and_then(|state| Some((state.members_at(), state.members()?.clone())));
        let mut records = logged.chain(saved);
        let (at, record) = records.next().unzip();
        let fallback =
            records.next().filter(|_| at > Some(recovered.hard_state.commit)).map(|(_, members)| members);
        let end = recovered.blocks.last().map_or(recovered.base, Block::edge);
        Announcement {
            configured,
            recorded: listed(config, record.as_ref(), fallback.as_ref())
                .filter(|_| !config.mutants.has(Mutant::OlderMembersTaken)),
            is_initial_member: config.raft.voters.contains(&config.node),
            log_end: LogPosition { term: end.term, index: end.index },
            version: None,
        }
    }

    /// Call this in each turn, before any hello. Returns whether the connected clients need [`Announcement::push`].
    pub fn follow(&mut self, shard: &Shard) -> bool {
        let raft = &shard.replica.raft;
        let (term, index) = raft.log_end();
        self.log_end = LogPosition { term, index };
        let version = (raft.members_version(), raft.fallback_members().is_some());
        if self.version.replace(version) == Some(version) {
            return false;
        }
        let listed = listed(&shard.replica.config, raft.members(), raft.fallback_members());
        core::mem::replace(&mut self.recorded, listed) != self.recorded
    }

    pub fn members(&self) -> &[Member] {
        self.recorded.as_ref().unwrap_or(&self.configured)
    }

    /// `None` at a joining node that has only its configuration.
    pub fn position(&self) -> Option<LogPosition> {
        (self.recorded.is_some() || self.is_initial_member).then_some(self.log_end)
    }

    pub fn push(&self) -> Push {
        Push::MembersChanged { members: self.members().to_vec(), at: self.position() }
    }
}

/// A joining node passes through records that are older than its configuration.
fn listed(config: &ShardConfig, record: Option<&Members>, fallback: Option<&Members>) -> Option<Vec<Member>> {
    let record = record?;
    to_follow(
        fallback.filter(|before| before.nodes().len() > record.nodes().len()).unwrap_or(record),
        config.node,
    )
}
