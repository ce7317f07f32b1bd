//! The members change while a node runs: it links to those in force, tells clients of them, and lets out who has left.

use palisade_types::{MemberRecord, Members, Time};
use palisade_wire::Member;

use crate::inbox::Owner;
use crate::node::Core;

impl Core {
    /// Follows what the log says of members, if it has said something new.
    pub(crate) fn follow_members(&mut self, now: Time) {
        let Some(shard) = self.shard.as_ref().filter(|s| s.members_version() != self.members_seen) else {
            return;
        };
        self.members_seen = shard.members_version();
        // Whoever is in force may lead, or must be led, before that is committed.
        let in_force = shard.raft().members().cloned();
        let committed = shard.machine().members().cloned();
        if let Some(members) = in_force {
            self.link_to(&members, now);
        }
        // That somebody has left for ever is said only when it is certain.
        if let Some(members) = committed {
            self.members.on_members(&members);
            if let Some(op) = self.members.write() {
                self.disk.start(Owner::Boot, op);
            }
            let left = self.peers.incoming_of(|node| self.members.has_left(node));
            left.into_iter().for_each(|conn| self.sockets.close(conn));
        }
    }

    fn link_to(&mut self, members: &Members, now: Time) {
        let own = self.members.identity().node;
        let member = |m: &MemberRecord| Member { node: m.node, address: m.address.as_str().to_owned() };
        self.settings.members = members.nodes().iter().map(member).collect();
        self.telling_members = Some(0);
        let mut others = self.settings.addresses();
        others.remove(&own);
        for conn in self.peers.link_these(others) {
            self.sockets.close(conn);
        }
        self.peers.act(now, &mut self.sockets);
    }
}
