//! Proofs that a limit is reached. A node's refusal only says when to look. The proof comes from the simulated disk, the
//! model's state or the simulated connections, and counts only if the node's status names the limit too.

use palisade_shard::{Actions, Shard};
use palisade_types::health::Reason;
use palisade_types::limits::{CLAIM_COST, KEY_COST, SESSION_COST};
use palisade_types::{ConnId, LimitKind, Reply};
use palisade_wal::inspect_shard;

use super::{Obstacle, free_key};
use crate::nodes::node::SHARD;
use crate::world::World;

/// The log can always be cut to fewer segments than this. A server accepts no smaller limit, but the profile `rough`
/// uses one to keep the log full.
const SEGMENTS_KEPT: u64 = 4;

impl World {
    /// Examines the limits that a node has cited in this turn, if a client still waits for its lock.
    pub(crate) fn examine_refusals(&mut self, node: usize, out: &Actions) {
        let Some(client) = self.calm.probes.unserved().last() else { return };
        let Some(shard) = self.nodes[node].shard.as_deref() else { return };
        let cites = |kind| {
            let mut replies = out.replies.iter();
            replies.any(|(_, _, reply)| matches!(reply, Reply::Refused(it) if it.limit_kind() == Some(kind)))
        };
        if cites(LimitKind::Log) && self.is_log_full(node, shard) {
            self.calm.probes.proved.insert(Obstacle::LogFull, self.now);
        }
        if cites(LimitKind::StateBytes) && self.is_state_full(client, shard) {
            self.calm.probes.proved.insert(Obstacle::StateFull, self.now);
        }
    }

    /// Examines a node that has turned a connection away.
    pub(crate) fn examine_rejection(&mut self, node: usize, shard: &Shard, conn: ConnId) {
        let (n, client) = (&self.nodes[node], self.links.get(conn).client);
        // The server's status warns on this condition.
        let is_reported = n.listener.queue.is_full() && n.listener.queue.standbys() == 0;
        if shard.is_serving()
            && is_reported
            && self.links.admitted_at(node, n.life) >= self.options.admission.clients_max
        {
            self.calm.probes.rejected.insert(client, self.now);
        }
    }

    fn is_log_full(&self, node: usize, shard: &Shard) -> bool {
        let (n, limit) = (&self.nodes[node], self.options.shard.log_bytes_max);
        limit < SEGMENTS_KEPT * self.options.disk.segment_bytes
            && shard.health().cluster.is_some_and(|trouble| trouble.reason == Reason::LogFull)
            && inspect_shard(&n.disk.platter(), &n.identity, SHARD).is_ok_and(|view| {
                let in_use = view.segments.iter().filter(|segment| segment.opening || segment.batches > 0);
                in_use.map(|segment| segment.used).sum::<u64>() >= limit
            })
    }

    fn is_state_full(&self, client: usize, shard: &Shard) -> bool {
        let needed = SESSION_COST + KEY_COST + free_key(client, self.now).len() as u64 + CLAIM_COST;
        self.witness.state_room() < needed
            && shard.health().problems.iter().any(|it| it.reason == Reason::Limit)
    }
}
