//! The other nodes: who they are, the links to them, and the messages of Raft on those links.

mod boot;
mod duplicates;
pub(crate) mod founders;
mod hellos;
mod kin;
mod links;
mod loss;
mod messages;
mod names;
mod peers;
mod probe;
pub(crate) mod redial;
pub(crate) mod rejoin;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_datadir::superseded;
use palisade_shard::roster::{INTRODUCTIONS, Roster, to_follow};
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{ClusterIdentity, Diagnostic, Explain, LogIndex, NodeId, Time};
use palisade_wire::{Member, RefusedReason};

use self::duplicates::Duplicates;
use self::hellos::Hello;
use self::kin::{Kin, LastDialed};
use self::peers::Peers;
use self::probe::{Probe, Unanswered};
use self::rejoin::Rejoin;
use crate::group::Group;
use crate::health;
use crate::metrics::Metrics;
use crate::sockets::Sockets;
use crate::sockets::conn::Role;
use crate::views::CoreView;

/// How often a shard that is about to start looks whether its sibling shards and other threads are done.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Why a directory must not be used any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// An operator has removed this node, so nothing is wrong.
    Removed,
    OldCopy,
    /// A restore has replaced the cluster by this one.
    Superseded(ClusterIdentity),
    /// The cluster has recorded another directory for this node.
    Stranger,
}

impl Verdict {
    fn of(reason: RefusedReason) -> Verdict {
        match reason {
            RefusedReason::Removed => Verdict::Removed,
            RefusedReason::OldCopy => Verdict::OldCopy,
            _ => Verdict::Stranger,
        }
    }
}

/// What the shards of one node share, so that they come to one verdict.
#[derive(Clone, Default)]
pub(crate) struct NodeWide {
    unanswered: Unanswered,
    last_dialed: LastDialed,
    ignored_successor: Option<String>,
}

impl NodeWide {
    pub(crate) fn of(dir: &Path) -> NodeWide {
        NodeWide { ignored_successor: superseded::ignored_successor(dir), ..NodeWide::default() }
    }
}

pub(crate) struct Cluster {
    pub(crate) members: Roster,
    pub(crate) peers: Peers,
    pub(crate) kin: Kin,
    rejoin: Rejoin,
    /// `None` once this node may introduce itself.
    probe: Option<Probe>,
    /// The members in force, this node included: those of the configuration until the log says otherwise.
    in_force: Vec<Member>,
    /// The same, but from the log even before the shard has started.
    logged: Vec<Member>,
    /// The shard's version of the members that `in_force` follows.
    followed: (u64, LogIndex),
    /// Hellos whose answer waits until BOOT is written, or until the probe has ended.
    waiting: Vec<Hello>,
    /// Until then a node that has started takes no part, unless all others have let it in.
    introduced: Time,
    /// When to try again to start the shard.
    look_at: Time,
    /// The members whose directories this node has refused for good, until they take part again.
    refused: BTreeMap<NodeId, RefusedReason>,
    duplicates: Duplicates,
    pub(crate) rejection: Option<(Verdict, Diagnostic)>,
    /// For the encoding of one message.
    scratch: Vec<u8>,
    metrics: Arc<Metrics>,
}

impl Cluster {
    pub(crate) fn new(
        members: Roster,
        (in_force, logged): (Vec<Member>, Vec<Member>),
        rejoin: Rejoin,
        NodeWide { unanswered, last_dialed, ignored_successor }: NodeWide,
        now: Time,
        seed: u64,
        view: &CoreView,
    ) -> Cluster {
        let own = members.identity().node;
        let mut others = addresses(&in_force);
        others.remove(&own);
        let mut peers = Peers::new(others.clone(), Arc::clone(&view.inbox), seed);
        // The probe must also reach the members that have joined since the configuration was written.
        others.extend(addresses(&logged).into_iter().filter(|(node, _)| *node != own));
        let probe = (members.is_formed() && !others.is_empty()).then(|| Probe::new(unanswered));
        peers.link_these(others);
        Cluster {
            members,
            peers,
            kin: Kin::new(now, last_dialed, ignored_successor),
            probe,
            logged,
            look_at: now,
            refused: BTreeMap::new(),
            duplicates: Duplicates::default(),
            rejoin,
            in_force,
            followed: (0, LogIndex(0)),
            waiting: Vec::new(),
            introduced: now + INTRODUCTIONS,
            rejection: None,
            scratch: Vec::new(),
            metrics: Arc::clone(&view.metrics),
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
        self.peers.next_deadline().min(tokens).min(if waits { self.look_at } else { Time::FAR })
    }

    /// Starts the group when the cluster is formed and the others have let this start in, as far as they are there:
    /// nobody votes before. Who is turned away by one of them does not take part with the rest. Returns whether it did.
    pub(crate) fn start_if_ready(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) -> bool {
        if group.shard().is_some() {
            return false;
        }
        self.look_at = now + LOOK_EVERY;
        self.advance_probe(now, sockets, group);
        let is_ready = self.members.is_formed()
            && self.probe.is_none()
            && self.rejection.is_none()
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

    /// The problems with other nodes, and what a starting or restored shard still waits for.
    pub(crate) fn problems(&self, now: Time, group: &Group) -> Vec<Problem> {
        let node = group.node();
        let objection = || self.kin.objection(now).map(|why| Reason::Forming.because(why.context("forming")));
        let is_unborn = self.members.is_formed() && group.is_unborn();
        let wait = is_unborn.then(|| objection().or_else(|| group.provisional_trouble())).flatten();
        let wait = self.probe.as_ref().map(|_| Reason::Forming.because(probe::UNFINISHED)).or(wait);
        let wait = wait.map(|trouble| health::own(node, Severity::NotReady, trouble));
        let refusals = self.refused.iter().filter_map(|(&peer, &reason)| self.refusal(peer, reason));
        let refusals = refusals.chain(self.duplicates.problems(now));
        self.peers.lossy_links(node, now).chain(wait).chain(refusals).chain(self.kin.problem(now)).collect()
    }

    /// A refused node exits, so the cause would otherwise look like a crash. Only one member may know it.
    fn refusal(&self, peer: NodeId, reason: RefusedReason) -> Option<Problem> {
        let what = if reason == RefusedReason::OldCopy { "is an old copy" } else { "was reformatted" };
        let text = format!("node {peer} was refused, because its data directory {what}")
            .hint("start the node with its original directory, or replace the node, using a new node ID");
        let is_member = !self.members.has_left(peer);
        is_member.then(|| Problem::new(Reason::Refused, Severity::Warning, Subject::Cluster, text))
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
            self.logged.clone_from(&members);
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
