//! What is only remembered has budgets in bytes, and gives way to what is live (`docs/reference/limits.md`).
//!
//! That is the records of idle keys, and the registry of resources. Each [`Rank`] of idle keys has its own budget, so a
//! stream of new keys pushes out only other new keys.
//!
//! A full state grants only keys that have a record. So from [`ClusterVersion::RESERVES`] on, only the records of
//! [`Rank::Brief`] give way to growth. The others keep their budgets, and the growth is refused instead.

use palisade_types::ClusterVersion;

use crate::machine::Machine;
use crate::records::idle::Rank;

/// Each budget is the limit of the state divided by one of these.
const RANK_SHARES: [u64; Rank::ALL.len()] = [16, 32, 8];
const REGISTRY_SHARE: u64 = 16;

/// The largest record counts less than this many of the smallest.
const FORGOTTEN_PER_RECORD: usize = 6;
/// The smallest record counts more than this.
const BYTES_PER_FORGOTTEN: usize = 256;

impl Machine {
    #[inline]
    pub(crate) fn has_budgets(&self) -> bool {
        self.version >= ClusterVersion::BUDGETS
    }

    #[inline]
    pub(crate) fn has_reserves(&self) -> bool {
        self.version >= ClusterVersion::RESERVES
    }

    pub(crate) fn registry_budget(&self) -> u64 {
        self.limits.state_bytes / REGISTRY_SHARE
    }

    #[inline]
    fn budget_of(&self, rank: Rank) -> u64 {
        self.limits.state_bytes / RANK_SHARES[rank as usize]
    }

    /// The part of [`Machine::state_bytes`] that gives way.
    pub(crate) fn remembered_bytes(&self) -> u64 {
        if self.has_reserves() {
            let excess = |rank| self.locks.idle_bytes(rank).saturating_sub(self.budget_of(rank));
            let of_registry = self.resources.bytes().saturating_sub(self.registry_budget());
            return self.locks.idle_bytes(Rank::Brief)
                + excess(Rank::Notable)
                + excess(Rank::Reused)
                + of_registry;
        }
        let idle: u64 = Rank::ALL.into_iter().map(|rank| self.locks.idle_bytes(rank)).sum();
        if self.has_budgets() { idle + self.resources.bytes() } else { 0 }
    }

    /// Forgets what has no room after a command. The work is in proportion to what the command can have added, so a
    /// lowered limit is reached over many commands.
    #[inline]
    pub(crate) fn give_way(&mut self, command_bytes: usize) {
        let most = FORGOTTEN_PER_RECORD * (1 + self.news.len()) + command_bytes / BYTES_PER_FORGOTTEN;
        for _ in 0..most {
            if !self.forget_excess() {
                break;
            }
        }
    }

    /// Forgets one record or claim if there is too much, and returns whether it did.
    #[inline]
    fn forget_excess(&mut self) -> bool {
        if let Some(rank) =
            Rank::ALL.into_iter().find(|&rank| self.locks.idle_bytes(rank) > self.budget_of(rank))
        {
            return self.locks.forget_oldest(rank);
        }
        if self.resources.bytes() > self.registry_budget() {
            return self.resources.forget_one(true);
        }
        if self.state_bytes() <= self.limits.state_bytes {
            return false;
        }
        if self.has_reserves() {
            return self.locks.forget_oldest(Rank::Brief);
        }
        Rank::ALL.into_iter().any(|rank| self.locks.forget_oldest(rank)) || self.resources.forget_one(true)
    }
}
