//! The cluster's members as this node sees them: how it introduces itself, which peers it admits, and how the
//! cluster forms. The result of the formation is stored in BOOT before the node votes.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{
    Acquaintance, Block, Charter, ClusterIdentity, ClusterVersion, CompactSort, Diagnostic, Explain, Holding,
    Incarnation, LogIndex, MemberRecord, Members, Name, NodeId, STARTS_MAX, ShardId, Start, Starts,
};
use palisade_wal::slots::Staged;
use palisade_wal::{
    BOOT_FILE, Boot, BootRecord, DiskOp, Identity, Lineage, OpId, Recovered, RepairKind, Slots,
};
use palisade_wire::{Member, PeerExtras, PeerHello, RefusedReason, VERSION_MAX, VERSION_MIN};

use crate::config::Founding;
use crate::formation::{Formation, PeerDecision, Stranger};
use crate::kin::are_kin;
use crate::shard::Shard;
use crate::starts::{self, Astray, Showing};

/// How long a node that has started waits for the others to let it in. Those who are there do so at once.
pub const INTRODUCTIONS: Duration = Duration::from_secs(1);

/// Starts of nodes that the log does not know yet, at most: with all members they fit BOOT.
const NEWCOMERS_MAX: usize = 16;

/// Those with whom the first of a node's shards was formed. The others must be formed with the same, or they would differ
/// in the identity of the cluster, of which cursors and signed fences know only one.
pub trait Founders: Send + Sync {
    /// Empty until a shard has formed.
    fn get(&self) -> &[(NodeId, Incarnation)];

    /// A shard is about to store these. It must not return if another shard has settled on others.
    fn settle(&self, founders: &[(NodeId, Incarnation)]);
}

/// The members as this node knows them.
#[derive(Clone)]
pub struct Roster {
    shard: ShardId,
    identity: Identity,
    /// What is durable.
    boot: Slots<BootRecord>,
    lineage: Lineage,
    /// This node's starts that each peer has asked about in its last hello.
    answers: BTreeMap<NodeId, Vec<Start>>,
    /// What is to be.
    wanted: BootRecord,
    formation: Formation,
    /// A node with one shard needs none.
    founders: Option<Arc<dyn Founders>>,
    storing: Option<Storing>,
    /// What others have on record of members: by who said so, and of whom.
    heard: BTreeMap<(NodeId, NodeId), Start>,
    /// What the directory held at this start.
    holds: Holding,
    /// The highest version of the cluster that this node supports.
    supports: ClusterVersion,
    /// What each peer has shown when it was let in: its last starts, and earlier ones.
    shown: BTreeMap<NodeId, (Starts, Vec<Start>)>,
}

#[derive(Clone)]
struct Storing {
    staged: Staged<BootRecord>,
    written: usize,
}

/// Why a peer is not let in: the code and the text it is told.
pub type Refusal = (RefusedReason, Diagnostic);

/// What an introduction came to.
#[derive(Debug, PartialEq, Eq)]
pub enum Met {
    /// The peer is let in. So are no longer, by what it has said, these.
    In { out: Vec<NodeId> },
    /// Its start is not durable here yet: ask again after the next [`Roster::on_written`].
    Wait,
    /// The peer is not admitted until it shows an older start. This node's hello says which: answer with that hello,
    /// unless the peer has it already, and close the connection.
    Ask,
}

impl Roster {
    /// From the directory. Ask [`Roster::write`] next: a node that is alone has something to write.
    pub fn new(
        shard: ShardId,
        identity: Identity,
        Boot { slots: boot, lineage }: Boot,
        holds: Holding,
        supports: ClusterVersion,
        founders: Option<Arc<dyn Founders>>,
    ) -> Roster {
        let formation =
            Formation::new(identity.node, identity.incarnation, &identity.voters, &boot.value().members);
        let wanted = boot.value().clone();
        let (heard, shown) = (BTreeMap::new(), BTreeMap::new());
        let mut members = Roster {
            shard,
            identity,
            boot,
            lineage,
            answers: BTreeMap::new(),
            wanted,
            formation,
            founders,
            storing: None,
            heard,
            holds,
            supports,
            shown,
        };
        if let Some(all) = members.formation.alone() {
            members.wanted.members = all;
        }
        members
    }

    /// Whether this node may vote and answer.
    pub fn is_formed(&self) -> bool {
        self.formation.is_formed()
    }

    /// The members not met yet.
    pub fn missing(&self) -> Vec<NodeId> {
        self.formation.missing()
    }

    /// How the cluster was formed, and the members it began with as far as their addresses are configured.
    pub fn founding(&self, addresses: &BTreeMap<NodeId, String>) -> Founding {
        let founders = &self.boot.value().members;
        let Identity { cluster, cluster_name, shards, limits, .. } = &self.identity;
        let charter = Charter {
            cluster: *cluster,
            name: cluster_name.clone(),
            shards: *shards,
            limits: *limits,
            founders: founders.clone(),
        };
        let founder = |(node, incarnation): &(NodeId, Incarnation)| {
            Some((*node, *incarnation, Name::new(addresses.get(node)?).ok()?))
        };
        let members: Option<Vec<_>> = founders.iter().map(founder).collect();
        let members = members.filter(|_| self.identity.is_founder()).map(Members::initial);
        Founding { charter, members: members.unwrap_or_default() }
    }

    /// The log names the members, and that is committed. What is known of those who have left is of no use any more.
    /// Who is newer than this entry stays on record, or its next hello would look like that of a second process.
    pub fn on_members(&mut self, members: &Members) {
        self.formation.on_members(members.clone());
        let stays = |node: &NodeId| !self.formation.has_left(*node);
        self.wanted.known.retain(|known| stays(&known.node));
        self.shown.retain(|node, _| stays(node));
        self.answers.retain(|node, _| stays(node));
        self.heard.retain(|(from, of), _| stays(from) && stays(of));
    }

    /// See [`Formation::on_link_lost`].
    pub fn on_link_lost(&mut self, node: NodeId) {
        self.formation.on_link_lost(node);
    }

    /// Whether a node was a member and is none any more.
    pub fn has_left(&self, node: NodeId) -> bool {
        self.formation.has_left(node)
    }

    /// Whose directory this is.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// What cursors carry: the cluster and the incarnations of its initial members. Known once the
    /// cluster is formed.
    pub fn cluster_identity(&self) -> ClusterIdentity {
        let members: BTreeMap<NodeId, Incarnation> = self.boot.value().members.iter().copied().collect();
        ClusterIdentity::of(self.identity.cluster, members.into_values())
    }

    /// How this node introduces itself to a peer.
    pub fn hello(&self, to: NodeId) -> PeerHello {
        PeerHello {
            version_min: VERSION_MIN,
            version_max: VERSION_MAX,
            cluster: self.identity.cluster,
            shards: self.identity.shards,
            shard: self.shard,
            node: self.identity.node,
            incarnation: self.identity.incarnation,
            starts: self.boot.value().starts.clone(),
            expects: self.formation.known(to),
            known: self.records_for(to),
            holds: self.holds,
            supports: self.supports,
        }
    }

    /// The starts that a hello lists: those of third members, the questions to the peer, and the answers to the peer's.
    fn records_for(&self, to: NodeId) -> Vec<Acquaintance> {
        let (stored, mut records) = (self.boot.value(), Vec::new());
        // Before that a member may be formatted again, and what is on record of it then means nothing.
        if self.is_formed() {
            let questions = starts::questions(starts_of(&stored.known, to).next(), &self.heard_of(to));
            records.extend(stored.known.iter().filter(|known| known.node != to));
            records.extend(questions.map(|start| Acquaintance { node: to, start }));
        }
        // A peer takes any record as a sign of a formed cluster, and only a formed peer asks.
        let oldest = self.lineage.oldest().filter(|_| self.is_formed());
        let own = oldest.iter().chain(self.answers.get(&to).into_iter().flatten());
        let earlier = own.filter(|start| stored.starts.nonce_of(start.number).is_none());
        records.extend(earlier.map(|&start| Acquaintance { node: self.identity.node, start }));
        records
    }

    /// This node's own starts with the numbers that a hello asks about.
    fn answers_to(&self, hello: &PeerHello) -> Vec<Start> {
        let questions = starts_of(&hello.known, self.identity.node).take(starts::QUESTIONS_MAX);
        questions.filter_map(|record| self.lineage.answer(record)).collect()
    }

    /// Why a peer of this cluster is none of this shard. What it has on record of this node is then of another directory.
    fn other_shard(&self, hello: &PeerHello) -> Option<Diagnostic> {
        (hello.cluster == self.identity.cluster && hello.shard != self.shard).then(|| {
            format!(
                "shard {} of node {} is connected to shard {} of node {}",
                self.shard, self.identity.node, hello.shard, hello.node
            )
            .hint("`peers` must list the first port of each node, which is the port of shard 0")
        })
    }

    /// Why this node must not go on, if a peer has a start of it on record that is none of its own.
    pub fn is_outdated(&self, hello: &PeerHello) -> Option<Refusal> {
        let stranger = self.formation.known(hello.node).is_some_and(|known| known != hello.incarnation);
        if hello.cluster != self.identity.cluster || hello.shard != self.shard || stranger {
            return None;
        }
        // `expects` alone proves nothing: the peer may have dialled another node at this one's address.
        let own = &self.boot.value().starts;
        let records: Vec<Start> = starts_of(&hello.known, self.identity.node).collect();
        let why =
            starts::judge(None, &records, own, &self.answers_to(hello)).err().filter(Astray::is_final)?;
        if hello.expects.is_some_and(|e| e != self.identity.incarnation) {
            let text = "this data directory was reformatted"
                .hint("start the node with its original directory, or replace the node, using a new node ID");
            return Some((
                RefusedReason::Outdated,
                text.context(format!(
                    "node {} has recorded another incarnation of node {}",
                    hello.node, self.identity.node
                )),
            ));
        }
        let text = format!("node {} reports that node {} ", hello.node, self.identity.node).append(why);
        Some((RefusedReason::OldCopy, text))
    }

    /// Why a peer of this cluster cannot take part, if it does not support the lowest version that is served.
    pub fn too_old(&self, hello: &PeerHello) -> Option<Diagnostic> {
        let (node, supports, needed) = (hello.node, hello.supports, ClusterVersion::OLDEST_SERVED);
        (hello.cluster == self.identity.cluster && supports < needed).then(|| {
            format!(
                "node {node} supports only up to cluster version {supports}, but node {} \
                 needs version {needed}",
                self.identity.node
            )
            .hint(format!("remove `hold_version` from node {node}, and restart that node"))
        })
    }

    /// Whether a member has been met with this incarnation.
    fn is_ours(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.formation.known(node) == Some(incarnation)
    }

    /// Decides on a peer's hello. `connected` says that an earlier connection from the peer is still open, and `shard` is
    /// this node's shard once that has started. Call [`Roster::write`] afterwards.
    ///
    /// # Errors
    /// Why the peer is not admitted.
    pub fn judge(
        &mut self,
        hello: &PeerHello,
        connected: bool,
        shard: Option<&Shard>,
    ) -> Result<Met, Refusal> {
        if let Some(text) = self.too_old(hello) {
            return Err((RefusedReason::Version, text));
        }
        let present = shard.map_or(ClusterVersion::FIRST, |shard| shard.machine().version());
        if hello.supports < present {
            let text = format!(
                "the cluster is at version {present}, but node {} supports up to {}",
                hello.node, hello.supports
            )
            .hint(format!(
                "run a build that supports version {present}, and remove any lower `hold_version`"
            ));
            return Err((RefusedReason::Version, text));
        }
        let high_water = shard.map_or_else(Holding::default, |shard| shard.high_water_of(hello.node));
        self.meet(hello, connected, high_water)
    }

    /// Decides as [`Roster::judge`] would, but records nothing.
    ///
    /// A start that one peer has recorded shuts out every other directory of that node. So a starting node first probes
    /// all peers, and a copy that any of them refuses leaves no trace that would keep the original out.
    ///
    /// # Errors
    /// Why the peer would not be admitted.
    pub fn probe(&self, hello: &PeerHello, connected: bool, shard: Option<&Shard>) -> Result<(), Refusal> {
        Roster { founders: None, ..self.clone() }.judge(hello, connected, shard).map(drop)
    }

    /// Whether a hello is from another cluster with the same origin. `is_unborn` says that this node was restored, and
    /// that its cluster has not begun yet.
    pub fn is_kin(&self, hello: &PeerHello, extras: &PeerExtras, is_unborn: bool) -> bool {
        if hello.cluster != self.identity.cluster {
            return are_kin(hello.cluster, self.identity.cluster);
        }
        // A restore that is repeated with the same backup and options has the same format ID.
        match (self.is_formed(), extras.identity) {
            (true, Some(other)) => other != self.cluster_identity(),
            (true, None) => extras.is_unborn && !self.is_ours(hello.node, hello.incarnation),
            (false, Some(_)) => is_unborn && hello.expects != Some(self.identity.incarnation),
            (false, None) => false,
        }
    }

    /// Whether this node has ever admitted a start of that member.
    pub fn has_admitted(&self, node: NodeId) -> bool {
        starts_of(&self.boot.value().known, node).next().is_some()
    }

    /// `high_water` is the least that the peer's directory must hold, by what its earlier starts have said.
    fn meet(&mut self, hello: &PeerHello, connected: bool, high_water: Holding) -> Result<Met, Refusal> {
        self.fits(hello)?;
        let node = hello.node;
        // Once it is formed, nobody is let in with another directory than the one on record.
        let same_incarnation = self.is_formed() || self.is_ours(node, hello.incarnation);
        let founder =
            self.founders.iter().flat_map(|shared| shared.get()).find(|(founder, _)| *founder == node);
        let decision = match founder {
            Some(&(_, known)) if !self.is_formed() && known != hello.incarnation => {
                PeerDecision::Refuse(Stranger::OtherIncarnation { node, shown: hello.incarnation, known })
            }
            _ => self.formation.on_peer(node, hello.incarnation),
        };
        match decision {
            PeerDecision::Accept => {}
            PeerDecision::Store(all) => {
                self.founders.iter().for_each(|shared| shared.settle(&all));
                self.wanted.members = all;
            }
            PeerDecision::Refuse(stranger) => return Err(stranger.refusal()),
        }
        if !same_incarnation {
            // Another directory than the one met before, while the cluster is not formed: its starts begin anew.
            self.wanted.known.retain(|k| k.node != node);
            self.shown.remove(&node);
            self.heard.retain(|(_, of), _| *of != node);
        }
        self.answers.insert(node, self.answers_to(hello));
        // An unformed node cannot ask about an old start. It need not, because it has counted no vote and no write.
        let is_binding = |record: &Start| {
            self.is_formed() || hello.starts.number.saturating_sub(record.number) < STARTS_MAX as u64
        };
        let known = starts_of(&self.wanted.known, node).find(is_binding);
        let earlier: Vec<Start> = starts_of(&hello.known, node).collect();
        match starts::judge(known, &self.heard_of(node), &hello.starts, &earlier) {
            Ok(Showing::Unasked) => return Ok(Met::Ask),
            Err(why) => {
                let reason = if why.is_final() { RefusedReason::OldCopy } else { RefusedReason::Stranger };
                return Err((reason, format!("node {node} ").append(why)));
            }
            Ok(Showing::Later(_)) if connected => {
                let text = format!(
                    "node {node} has another process that is still connected: either two \
                     processes use the same data directory or copies of it, or the old \
                     process's exit has not been detected yet"
                )
                .hint("if this persists, stop one of the processes");
                return Err((RefusedReason::Twice, text));
            }
            Ok(Showing::Later(_)) if !hello.holds.reaches(high_water) => {
                return Err((RefusedReason::OldCopy, lost(hello, high_water)));
            }
            Ok(Showing::Later(start)) => {
                self.wanted.known.retain(|k| k.node != node);
                self.forget_newcomers();
                self.wanted.known.push(Acquaintance { node, start });
                self.wanted.known.compact_sort_by_key(|k| k.node);
                return Ok(Met::Wait);
            }
            Ok(Showing::Same)
                if !self.boot.value().known.iter().any(|k| k.node == node && Some(k.start) == known) =>
            {
                return Ok(Met::Wait);
            }
            Ok(Showing::Same | Showing::Plain) => {}
        }
        self.shown.insert(node, (hello.starts.clone(), earlier));
        Ok(Met::In { out: self.hear(hello) })
    }

    /// Of nodes that are newer than this one's log few starts are kept: anybody can say that he is one.
    fn forget_newcomers(&mut self) {
        let formation = &self.formation;
        let is_newcomer = |known: &Acquaintance| formation.known(known.node).is_none();
        let count = self.wanted.known.iter().filter(|k| is_newcomer(k)).count();
        if count >= NEWCOMERS_MAX {
            self.wanted.known.retain(|k| !is_newcomer(k));
        }
    }

    /// Whether the two belong to one cluster.
    fn fits(&self, hello: &PeerHello) -> Result<(), Refusal> {
        let own = &self.identity;
        if hello.shards != own.shards {
            let text = format!(
                "node {} has {} shards, but node {} has {}",
                own.node, own.shards, hello.node, hello.shards
            )
            .hint(
                "format or restore all nodes with the same --shards or PALISADE_SHARDS; if you did, check \
                 `peers`, and which data directory each node was started with",
            );
            return Err((RefusedReason::Cluster, text));
        }
        if hello.cluster != own.cluster {
            let cluster = match self.is_formed() {
                true => format!("cluster {}", self.cluster_identity()),
                false => "a cluster that is still forming".to_owned(),
            };
            let text = format!(
                "node {} belongs to {cluster} ({}), but node {} was formatted for another cluster",
                own.node, own.cluster_name, hello.node
            )
            .hint(
                "check `peers`, and which data directory each node was started with; nodes restored \
                 from a backup form one cluster only if they all used the same backup, shard count, \
                 --epoch-floor and --peers",
            );
            return Err((RefusedReason::Cluster, text));
        }
        if let Some(text) = self.other_shard(hello) {
            return Err((RefusedReason::Stranger, text));
        }
        if hello.expects.is_some_and(|expected| expected != own.incarnation) {
            // A reformatted directory cannot have formed a cluster with the peer.
            let otherwise = match self.is_formed() {
                true => {
                    "the address was a removed member's, and this ends once the dialing node has caught up"
                }
                false => "the data directory was reformatted",
            };
            let text = format!(
                "node {} dialed this address for another node or data directory, but reached node {}",
                hello.node, own.node
            )
            .hint(format!(
                "check the addresses in `peers` and `palisade member list`; if they are correct, {otherwise}"
            ));
            return Err((RefusedReason::Stranger, text));
        }
        // A member that dials a newer member at this address may not know its incarnation yet. If that counted as a
        // meeting, two empty directories could form a second cluster with it, and be a majority there.
        let has_cluster = !hello.known.is_empty() || hello.holds.term > self.holds.term;
        if !self.is_formed() && has_cluster && hello.expects.is_none() {
            let text = format!(
                "node {} has already formed a cluster that does not include this data directory of node {}",
                hello.node, own.node
            );
            return Err((RefusedReason::Stranger, text.into()));
        }
        Ok(())
    }

    fn heard_of(&self, node: NodeId) -> Vec<Start> {
        self.heard.iter().filter(|((_, of), _)| *of == node).map(|(_, start)| *start).collect()
    }

    /// Takes what a peer has on record of others, and says who cannot stay.
    fn hear(&mut self, hello: &PeerHello) -> Vec<NodeId> {
        self.heard.retain(|(from, _), _| *from != hello.node);
        if !self.is_formed() {
            return Vec::new();
        }
        for known in hello.known.iter().filter(|k| k.node != self.identity.node && k.node != hello.node) {
            self.heard.insert((hello.node, known.node), known.start);
        }
        let astray = |(node, (shown, earlier)): (&NodeId, &(Starts, Vec<Start>))| {
            let why = match starts::judge(None, &self.heard_of(*node), shown, earlier) {
                // Only a hello can ask, so the peer must connect again.
                Ok(Showing::Unasked) => return Some(*node),
                verdict => verdict.err()?,
            };
            // One that has been started since is another matter: it comes by itself.
            let older = self.heard_of(*node).iter().all(|start| start.number <= shown.number);
            (why.is_final() && older).then_some(*node)
        };
        let out: Vec<NodeId> = self.shown.iter().filter_map(astray).collect();
        out.iter().for_each(|node| drop(self.shown.remove(node)));
        out
    }

    /// What to write next, if something is to be written and nothing is being.
    pub fn write(&mut self) -> Option<DiskOp> {
        if self.storing.is_some() || self.wanted == *self.boot.value() {
            return None;
        }
        let staged = self.boot.stage(self.wanted.clone());
        let op = copy(&staged, 0);
        self.storing = Some(Storing { staged, written: 0 });
        Some(op)
    }

    /// A write of BOOT is durable. Returns whether a record is in force now that was not before.
    pub fn on_written(&mut self) -> (Option<DiskOp>, bool) {
        let Some(mut storing) = self.storing.take() else { return (None, false) };
        storing.written += 1;
        if storing.written < storing.staged.copies.len() {
            let op = copy(&storing.staged, storing.written);
            self.storing = Some(storing);
            return (Some(op), false);
        }
        self.boot.commit(storing.staged);
        if !self.formation.is_formed() && !self.boot.value().members.is_empty() {
            self.formation.on_stored();
        }
        (self.write(), true)
    }
}

fn starts_of(records: &[Acquaintance], node: NodeId) -> impl Iterator<Item = Start> {
    records.iter().filter(move |record| record.node == node).map(|record| record.start)
}

/// What this node says that it holds. What has been damaged was held: nobody is to take the damage for an older copy.
pub fn holding(recovered: &Recovered) -> Holding {
    let end = recovered.blocks.last().map_or(recovered.base.index, Block::last);
    let last = match recovered.repair.as_ref().map(|repair| repair.kind) {
        None => end,
        Some(RepairKind::Suspect { index, .. }) => end.max(index),
        Some(RepairKind::Damaged | RepairKind::Whole) => LogIndex(u64::MAX),
    };
    Holding { term: recovered.hard_state.term, last }
}

/// The members of a record, unless it is from before this node was added. A node that catches up passes through such
/// records, and they may lack the leader that its configuration names.
pub fn to_follow(record: &Members, own: NodeId) -> Option<Vec<Member>> {
    let member = |m: &MemberRecord| Member { node: m.node, address: m.address.as_str().to_owned() };
    (own <= record.highest()).then(|| record.nodes().iter().map(member).collect())
}

/// What is said of a start that holds less than the node has shown before.
fn lost(hello: &PeerHello, high_water: Holding) -> Diagnostic {
    let Holding { term, last } = hello.holds;
    format!(
        "node {} runs from an old copy of its data directory (a backup or a disk snapshot), or its disk \
         has lost writes: it is in term {term} with a log up to index {last}, but had reached term {} \
         and acknowledged index {}",
        hello.node, high_water.term, high_water.last
    )
    .hint("start the node with its original directory, or replace the node, using a new node ID")
}

/// The write of one copy; each has a sync of its own.
fn copy(staged: &Staged<BootRecord>, which: usize) -> DiskOp {
    let (offset, page) = &staged.copies[which];
    DiskOp::Write {
        id: OpId(which as u64),
        file: BOOT_FILE.to_owned(),
        parts: vec![(*offset, vec![page.clone()])],
    }
}

#[cfg(test)]
mod tests;
