//! The exchange of reports on health, as the server drives it.

use core::time::Duration;

use bytes::Bytes;
use palisade_shard::{Actions, Founding, Shard, peer_codec};
use palisade_types::{Charter, Incarnation, Members, Name, NodeId, Time};
use palisade_wal::Identity;

use crate::check::{Checked, Violation};
use crate::nodes::node::SHARD;
use crate::world::World;

const EVERY: Duration = Duration::from_millis(500);

/// Reports follow the cuts and delays of the network. They are read in the receiver's next turn, and cause no turn.
#[derive(Default)]
pub(crate) struct Reports {
    next: Time,
    /// When each arrives, and from whom.
    incoming: Vec<(Time, NodeId, Bytes)>,
}

/// An overview needs the members. The profile `operators` replaces these with the members that have really met.
pub(crate) fn founding(identity: &Identity) -> Founding {
    let founders: Vec<_> = identity.voters.iter().map(|node| (*node, Incarnation(node.0.into()))).collect();
    let address = |node| Name::new(&format!("n{node}:1")).expect("a name");
    let members =
        Members::initial(founders.iter().map(|&(node, it)| (node, it, address(node))).collect::<Vec<_>>());
    let Identity { cluster, cluster_name, shards, limits, .. } = identity.clone();
    Founding { charter: Charter { cluster, name: cluster_name, shards, limits, founders }, members }
}

impl World {
    pub(crate) fn exchange_health(
        &mut self,
        node: usize,
        local: Time,
        shard: &mut Shard,
        out: &mut Actions,
    ) -> Checked {
        let (now, id) = (self.now, self.nodes[node].id);
        let reports = &mut self.nodes[node].reports;
        for (_, from, bytes) in reports.incoming.extract_if(.., |(at, ..)| *at <= now) {
            let (_, input) =
                peer_codec::decode_input(from, &bytes).map_err(|e| Violation::new("codec", e.to_string()))?;
            shard.handle(local, input, out);
        }
        if now < reports.next {
            return Ok(());
        }
        reports.next = now + EVERY;
        let (mut report, mut overview) = (Vec::new(), Vec::new());
        peer_codec::encode_health(SHARD, &shard.report_health(local, Vec::new()), &mut report);
        if let Some(own) = shard.overview().filter(|it| it.leader == Some(id)) {
            peer_codec::encode_overview(SHARD, own, &mut overview);
        }
        let messages = [report, overview].map(Bytes::from);
        for to in 0..self.nodes.len() {
            let listens = self.shard_at(to).is_some();
            if listens && self.network.is_open(node, to) && self.is_connected(node, to) {
                let at = now + self.network.extra(now, node, to);
                let sent = messages.iter().filter(|it| !it.is_empty()).map(|it| (at, id, it.clone()));
                self.nodes[to].reports.incoming.extend(sent);
            }
        }
        Ok(())
    }
}
