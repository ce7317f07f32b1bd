//! The other nodes: who they are, the links to them, and the messages of Raft on those links.

mod boot;
pub(crate) mod founders;
mod hellos;
mod links;
mod loss;
mod messages;
mod names;
mod peers;
pub(crate) mod rejoin;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use palisade_shard::roster::{INTRODUCTIONS, Refusal, Roster, to_follow};
use palisade_types::{LogIndex, NodeId, Time};
use palisade_wire::Member;

use self::hellos::Hello;
use self::peers::Peers;
use self::rejoin::Rejoin;
use crate::group::Group;
use crate::inbox::Inbox;
use crate::metrics::Metrics;
use crate::sockets::Sockets;
use crate::sockets::conn::Role;

pub(crate) struct Cluster {
    pub(crate) members: Roster,
    pub(crate) peers: Peers,
    rejoin: Rejoin,
    /// The members in force, this node included: those of the configuration until the log says otherwise.
    in_force: Vec<Member>,
    /// The shard's version of the members that `in_force` follows.
    followed: (u64, LogIndex),
    /// Hellos whose answer waits until BOOT is written.
    waiting: Vec<Hello>,
    /// Until then a node that has started takes no part, unless all others have let it in.
    introduced: Time,
    /// Why a peer has turned this directory away for good.
    pub(crate) rejection: Option<Refusal>,
    /// For the encoding of one message.
    scratch: Vec<u8>,
    metrics: Arc<Metrics>,
}

impl Cluster {
    pub(crate) fn new(
        members: Roster,
        in_force: Vec<Member>,
        rejoin: Rejoin,
        now: Time,
        seed: u64,
        inbox: Arc<Inbox>,
        metrics: Arc<Metrics>,
    ) -> Cluster {
        let mut others = addresses(&in_force);
        others.remove(&members.identity().node);
        Cluster {
            members,
            peers: Peers::new(others, inbox, seed),
            rejoin,
            in_force,
            followed: (0, LogIndex(0)),
            waiting: Vec::new(),
            introduced: now + INTRODUCTIONS,
            rejection: None,
            scratch: Vec::new(),
            metrics,
        }
    }

    /// The leader, and the address at which it has answered this node's own link. None at the leader itself.
    pub(crate) fn followed(&self, sockets: &Sockets, group: &Group) -> Option<(NodeId, SocketAddr)> {
        let leader = group.shard()?.leader()?;
        let link = sockets.get(self.peers.conn(leader)?)?;
        (link.role == Role::PeerOut(leader)).then_some((leader, link.remote))
    }

    pub(crate) fn next_deadline(&self, group: &Group) -> Time {
        let waits = group.shard().is_none() && self.members.is_formed();
        let tokens = if group.shard().is_some() { self.rejoin.due } else { Time::FAR };
        self.peers.next_deadline().min(tokens).min(if waits { self.introduced } else { Time::FAR })
    }

    /// Starts the group when the cluster is formed and the others have let this start in, as far as they are there:
    /// nobody votes before. Who is turned away by one of them does not take part with the rest. Returns whether it did.
    pub(crate) fn start_if_ready(&self, now: Time, group: &mut Group) -> bool {
        let is_ready = group.shard().is_none()
            && self.members.is_formed()
            && (now >= self.introduced || self.peers.all_linked());
        if is_ready {
            group.start(
                now,
                self.members.cluster_identity(),
                self.members.founding(&addresses(&self.in_force)),
            );
        }
        is_ready
    }

    /// Follows what the log says of members: links to those in force, and lets out who has left. Returns those in
    /// force, if the log has said something new.
    pub(crate) fn follow_members(
        &mut self,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) -> Option<&[Member]> {
        let shard = group.shard().filter(|shard| shard.members_version() != self.followed)?;
        self.followed = shard.members_version();
        // Whoever is in force may lead, or must be led, before that is committed.
        let in_force = shard.raft().members().and_then(|members| to_follow(members, group.node()));
        let is_new = in_force.is_some();
        if let Some(members) = in_force {
            self.in_force = members;
            let mut others = addresses(&self.in_force);
            others.remove(&self.members.identity().node);
            self.peers.link_these(others).into_iter().for_each(|conn| sockets.close(conn));
            self.peers.act(now, sockets);
        }
        // That somebody has left for ever is said only when it is certain.
        if let Some(committed) = shard.machine().members() {
            self.members.on_members(committed);
            self.rejoin.due = now;
            self.write_boot(group);
            let left = self.peers.incoming_of(|node| self.members.has_left(node));
            left.into_iter().for_each(|conn| sockets.close(conn));
        }
        is_new.then_some(&self.in_force)
    }
}

fn addresses(members: &[Member]) -> BTreeMap<NodeId, String> {
    members.iter().map(|member| (member.node, member.address.clone())).collect()
}
