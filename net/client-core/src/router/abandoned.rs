//! The abandoned writes of one shard, and the later writes that wait for them.
//!
//! A write is *abandoned* if nobody waits for it any more, and one of its attempts may still arrive. It stays here until
//! the cluster has finished its ticket or ended its session, whether or not this client still has that session.

use alloc::collections::BTreeSet;
use palisade_types::ShardId;

use super::outbox::{Item, Outbox};
use crate::api::WriteId;

/// Writes are numbered in the order of their calls.
#[derive(Debug, Default)]
pub(super) struct AbandonedWrites {
    abandoned: BTreeSet<WriteId>,
    waiting: BTreeSet<WriteId>,
}

impl AbandonedWrites {
    pub(super) fn insert(&mut self, id: WriteId) {
        self.abandoned.insert(id);
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = WriteId> {
        self.abandoned.iter().copied()
    }

    pub(super) fn are_awaited(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a write must wait. If so, it is queued again when the earlier abandoned writes are gone.
    pub(super) fn hold_back(&mut self, out: &mut Outbox, shard: ShardId, id: WriteId) -> bool {
        if !self.has_before(id) {
            return false;
        }
        if self.waiting.is_empty() {
            self.ids().for_each(|abandoned| out.queue(shard, Item::Write(abandoned)));
        }
        self.waiting.insert(id);
        true
    }

    /// Forgets a write, and queues those that have waited only for it.
    pub(super) fn remove(&mut self, out: &mut Outbox, shard: ShardId, id: WriteId) {
        self.abandoned.remove(&id);
        self.waiting.remove(&id);
        while let Some(next) = self.waiting.first().copied().filter(|next| !self.has_before(*next)) {
            self.waiting.pop_first();
            out.queue(shard, Item::Write(next));
        }
    }

    /// The leader is lost. The waiting writes come here again when their sessions have attached to the next.
    pub(super) fn detach(&mut self) {
        self.waiting.clear();
    }

    fn has_before(&self, id: WriteId) -> bool {
        self.abandoned.first().is_some_and(|first| *first < id)
    }
}
