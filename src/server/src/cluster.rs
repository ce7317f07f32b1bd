//! The other nodes: who they are, the links to them, and the messages of Raft on those links.

mod hellos;
mod links;
pub(crate) mod members;
mod peers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use palisade_shard::{Actions, peer_codec};
use palisade_types::{ConnId, LogIndex, MemberRecord, NodeId, ShardId, Time};
use palisade_wal::DiskResult;
use palisade_wire::{Frame, Member};

use self::hellos::Hello;
use self::members::Members;
use self::peers::Peers;
use crate::exit::fatal;
use crate::group::Group;
use crate::inbox::{Inbox, Owner};
use crate::metrics::Metrics;
use crate::sockets::Sockets;

/// How long a node that has started waits for the others to let it in. Those who are there do so at once.
const INTRODUCTIONS: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    pub(crate) members: Members,
    pub(crate) peers: Peers,
    /// The members in force, this node included: those of the configuration until the log says otherwise.
    in_force: Vec<Member>,
    /// The shard's version of the members that `in_force` follows.
    followed: (u64, LogIndex),
    /// Hellos whose answer waits until BOOT is written.
    waiting: Vec<Hello>,
    /// Until then a node that has started takes no part, unless all others have let it in.
    introduced: Time,
    /// For the encoding of one message.
    scratch: Vec<u8>,
    metrics: Arc<Metrics>,
}

impl Cluster {
    pub(crate) fn new(
        members: Members,
        in_force: Vec<Member>,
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
            in_force,
            followed: (0, LogIndex(0)),
            waiting: Vec::new(),
            introduced: now + INTRODUCTIONS,
            scratch: Vec::new(),
            metrics,
        }
    }

    /// The whole number of the cluster, once it is formed.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.members.identity().cluster, self.members.cluster_identity())
    }

    pub(crate) fn next_deadline(&self, group: &Group) -> Time {
        let waits = group.shard().is_none() && self.members.is_formed();
        self.peers.next_deadline().min(if waits { self.introduced } else { Time::FAR })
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

    /// Writes BOOT, if it has changed.
    pub(crate) fn write_boot(&mut self, group: &mut Group) {
        if let Some(op) = self.members.write() {
            group.disk.start(Owner::Boot, op);
        }
    }

    pub(crate) fn on_boot_written(
        &mut self,
        result: DiskResult,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        if let Err(fault) = result {
            fatal(&format!("the disk failed: {fault}"));
        }
        let was_formed = self.members.is_formed();
        let (next, done) = self.members.on_written();
        if let Some(op) = next {
            group.disk.start(Owner::Boot, op);
        }
        if self.members.is_formed() && !was_formed {
            tracing::info!(cluster = self.name(), "the cluster is formed: all initial members have met");
        }
        if done {
            self.meet_again(now, sockets, group);
        }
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
        let in_force = shard.raft().members();
        if let Some(members) = in_force {
            let member = |m: &MemberRecord| Member { node: m.node, address: m.address.as_str().to_owned() };
            self.in_force = members.nodes().iter().map(member).collect();
            let mut others = addresses(&self.in_force);
            others.remove(&self.members.identity().node);
            self.peers.link_these(others).into_iter().for_each(|conn| sockets.close(conn));
            self.peers.act(now, sockets);
        }
        let is_new = in_force.is_some();
        // That somebody has left for ever is said only when it is certain.
        if let Some(committed) = shard.machine().members() {
            self.members.on_members(committed);
            self.write_boot(group);
            let left = self.peers.incoming_of(|node| self.members.has_left(node));
            left.into_iter().for_each(|conn| sockets.close(conn));
        }
        is_new.then_some(&self.in_force)
    }

    /// A message of a peer that was let in.
    pub(crate) fn receive(
        &self,
        id: ConnId,
        from: NodeId,
        frame: &Frame<'_>,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        // One copy of the frame: its blocks share these bytes from here to the disk and into apply.
        match peer_codec::decode_input(from, &Bytes::copy_from_slice(frame.body)) {
            Ok((shard, input)) => {
                self.metrics.peer_received.one();
                if shard == group.id && self.peers.is_of(from, id) {
                    group.handle(now, input);
                } else {
                    // Of no group of ours, or on a connection that a newer one has replaced.
                    self.metrics.peer_astray.one();
                }
            }
            Err(error) => {
                tracing::error!(peer = %from, %error, "a peer sent bytes that are no message");
                sockets.protocol_error(id, error.to_string());
            }
        }
    }

    /// Sends those of a group's actions that are messages to peers.
    pub(crate) fn carry_out(&mut self, actions: &mut Actions, shard: ShardId, sockets: &mut Sockets) {
        for (node, message) in actions.peers.drain(..) {
            self.send(node, sockets, |out| peer_codec::encode(shard, &message, out));
        }
        for (node, report) in actions.reports.drain(..) {
            self.send(node, sockets, |out| peer_codec::encode_report(shard, &report, out));
        }
        sockets.flush();
    }

    fn send(&mut self, node: NodeId, sockets: &mut Sockets, encode: impl FnOnce(&mut Vec<u8>)) {
        self.scratch.clear();
        // Who does not know yet where a newer member is reached answers it on the connection it has made.
        let conn = self.peers.conn(node).or(self.peers.incoming(node));
        match conn.and_then(|conn| sockets.out(conn)) {
            Some(out) => {
                encode(&mut self.scratch);
                palisade_wire::encode_peer(out, &[&self.scratch]);
                self.metrics.peer_sent.one();
            }
            None => self.metrics.peer_dropped.one(),
        }
    }
}

fn addresses(members: &[Member]) -> BTreeMap<NodeId, String> {
    members.iter().map(|member| (member.node, member.address.clone())).collect()
}
