//! The exchange of reports on health, as the server drives it.

use core::time::Duration;

use bytes::Bytes;
use palisade_shard::{Actions, Founding, Shard, peer_codec};
use palisade_types::{Charter, Incarnation, Members, Name, NodeId, Time};
use palisade_wal::Identity;

use crate::check::{Checked, Violation};
use crate::nodes::node::{SHARD, TURN_MIN};
use crate::world::World;

/// The time from one report to the next. A server also hurries while anything else is wrong.
pub(crate) fn report_pause(shard: &Shard) -> Duration {
    Duration::from_millis(if shard.leader().is_some() { 500 } else { 100 })
}

/// Reports follow the cuts and delays of the network.
#[derive(Default)]
pub(crate) struct Reports {
    next: Time,
    /// When each arrives, and from whom.
    incoming: Vec<(Time, NodeId, Bytes)>,
}

impl Reports {
    /// When the node next has a report to send or to read.
    pub(crate) fn next_due(&self) -> Time {
        self.incoming.iter().map(|(at, ..)| *at).fold(self.next, Time::min)
    }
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
    pub(crate) fn read_health(
        &mut self,
        node: usize,
        local: Time,
        shard: &mut Shard,
        out: &mut Actions,
    ) -> Checked {
        let (now, reports) = (self.now, &mut self.nodes[node].reports);
        for (_, from, bytes) in reports.incoming.extract_if(.., |(at, ..)| *at <= now) {
            let (_, input) =
                peer_codec::decode_input(from, &bytes).map_err(|e| Violation::new("codec", e.to_string()))?;
            shard.handle(local, input, out);
        }
        Ok(())
    }

    pub(crate) fn tell_health(&mut self, node: usize, local: Time, shard: &mut Shard) {
        let (now, id) = (self.now, self.nodes[node].id);
        let reports = &mut self.nodes[node].reports;
        if now < reports.next && !shard.is_report_due() {
            return;
        }
        reports.next = now + report_pause(shard);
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
                self.schedule_turn(to, at.max(now + TURN_MIN));
            }
        }
    }
}
