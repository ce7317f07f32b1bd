//! Decides which of two lists of members a client keeps.
//!
//! Any node may send an old list: the node may be behind, or may have been removed while it was down. Lists of one
//! cluster are ordered by their positions in the log. Joining nodes send no position, and positions
//! of different clusters cannot be compared. The client then guesses which list is newer, and keeps the other list's
//! addresses as *spares* until a leader sends its list. A wrong guess therefore only costs time.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use palisade_types::members::MEMBERS_MAX;
use palisade_types::shards::node_address;
use palisade_types::{ClusterId, ClusterIdentity, NodeId, ShardId, Term};
use palisade_wire::{LogPosition, Member, ServerHello};

/// Who has sent a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    Leader(Term),
    /// A node that knows a leader, or another channel of this client.
    Informed,
    Leaderless,
}

/// The members of one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberList {
    /// `None` while the members are only hints from other shards.
    pub(crate) cluster: Option<ClusterId>,
    identity: Option<ClusterIdentity>,
    position: Option<LogPosition>,
    /// A leader of an earlier term has been deposed.
    term: Term,
    /// The highest node ID of all lists that were taken.
    pub(crate) highest: NodeId,
    pub(crate) members: Vec<Member>,
    pub(crate) spares: Vec<Member>,
}

impl MemberList {
    pub(crate) fn new(
        cluster: Option<ClusterId>,
        identity: Option<ClusterIdentity>,
        members: Vec<Member>,
        position: Option<LogPosition>,
    ) -> MemberList {
        let highest = members.iter().map(|member| member.node).max().unwrap_or_default();
        let term = position.map_or(Term(0), |position| position.term);
        MemberList { cluster, identity, position, term, highest, members, spares: Vec::new() }
    }

    /// The members, and then the spares.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().chain(&self.spares)
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.members.iter().any(|member| member.node == node)
    }

    /// Keeps the newer of the two lists.
    pub(crate) fn merge(&mut self, mut other: MemberList, sender: Sender) {
        let is_same_cluster = self.cluster == other.cluster
            && self.identity.zip(other.identity).is_none_or(|(own, other)| own == other);
        let positions =
            self.position.zip(other.position).filter(|_| is_same_cluster && self.identity == other.identity);
        if positions.is_some_and(|(own, other)| other < own) {
            return;
        }
        if let Sender::Leader(term) = sender {
            other.term = term;
        }
        let is_final = matches!(sender, Sender::Leader(term) if term >= self.term || !is_same_cluster);
        let seems_newer = match is_same_cluster {
            true => other.seems_newer_than(self, sender),
            // A cluster that was formed again has the same format ID as a node that is left of the old cluster.
            false => self.cluster != other.cluster || sender != Sender::Leaderless,
        };
        if positions.is_some() || is_final || seems_newer {
            ::core::mem::swap(self, &mut other);
            if is_same_cluster {
                (self.term, self.highest) = (self.term.max(other.term), self.highest.max(other.highest));
            }
        }
        if positions.is_some() {
            other.members.clear();
        }
        // A leader's list may have been on its way while a node was added, so that list rules out only lower IDs.
        let last = self.members.iter().map(|member| member.node).max();
        let may_be_member = |spare: &Member| !is_final || (is_same_cluster && Some(spare.node) > last);
        self.add_spares(other.members.into_iter().chain(other.spares).filter(may_be_member));
    }

    /// Node IDs rise and are never reused. So a newer list has a new highest ID, or has lost a node.
    fn seems_newer_than(&self, known: &MemberList, sender: Sender) -> bool {
        if self.members == known.members {
            return self.position.is_some();
        }
        let may_be_configured = self.position.is_none() && sender == Sender::Leaderless;
        let has_shrunk = self.highest == known.highest && self.members.len() < known.members.len();
        (self.highest > known.highest || has_shrunk) && !(may_be_configured && known.position.is_some())
    }

    /// Takes the members of another shard. Shards mostly move together, and an idle shard hears nothing of its move.
    pub(crate) fn hint(&mut self, mut hints: Vec<Member>) {
        if self.members.is_empty() {
            self.members = hints;
        } else {
            hints.retain(|hint| hint.node > self.highest || self.has(hint.node));
            self.add_spares(hints);
        }
    }

    fn add_spares(&mut self, spares: impl IntoIterator<Item = Member>) {
        for spare in spares {
            if self.all().all(|known| *known != spare) {
                self.spares.push(spare);
            }
        }
        self.spares.sort_by_key(|spare| ::core::cmp::Reverse(spare.node));
        self.spares.truncate(MEMBERS_MAX);
    }
}

/// Whether the addresses that nodes announce work from this client's host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    #[default]
    Unproven,
    /// An address that was only announced has answered.
    Proven,
    /// All given addresses were once announced. So a given address that is no longer announced has left the cluster.
    Direct,
}

/// What a client has learned about the members of all shards. Clients with the same endpoints can exchange it, see
/// [`crate::Driven::learn`].
#[derive(Clone, Debug, Default)]
pub struct Learned {
    pub(crate) lists: BTreeMap<ShardId, MemberList>,
    pub(crate) reach: Reach,
}

impl Learned {
    /// Takes the hello of the node in whose process the client runs.
    pub fn announce(&mut self, hello: &ServerHello) {
        let list =
            MemberList::new(Some(hello.cluster), hello.identity, hello.members.clone(), hello.members_at);
        self.lists.entry(hello.shard).or_default().merge(list, Sender::Informed);
        self.reach = Reach::Direct;
    }

    /// The nodes at which the client would look for a shard, including those of lists that are probably outdated.
    pub fn candidates(&self, shard: ShardId) -> impl Iterator<Item = NodeId> {
        self.lists.get(&shard).into_iter().flat_map(MemberList::all).map(|member| member.node)
    }

    /// The first port of each node that is a member of any shard.
    pub fn nodes(&self) -> BTreeSet<String> {
        let members = self
            .lists
            .iter()
            .flat_map(|(shard, list)| list.members.iter().map(move |member| (*shard, member)));
        members.filter_map(|(shard, member)| node_address(&member.address, shard)).collect()
    }

    /// The endpoints with which a new client on this host finds the members. Aliases among the given endpoints stay.
    pub fn endpoints(&self, given: &[String]) -> Vec<String> {
        let nodes = if self.reach == Reach::Unproven { BTreeSet::new() } else { self.nodes() };
        let keeps_given = self.reach != Reach::Direct || nodes.is_empty();
        let aliases = given.iter().filter(|address| keeps_given && !nodes.contains(*address));
        aliases.chain(&nodes).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(nodes: &[u32], position: Option<LogPosition>) -> MemberList {
        let member = |node: &u32| Member { node: NodeId(*node), address: alloc::format!("node-{node}:7400") };
        MemberList::new(Some(ClusterId(1)), None, nodes.iter().map(member).collect(), position)
    }

    #[test]
    fn a_late_list_of_a_leader_does_not_drop_the_nodes_that_were_added_since() {
        let nodes = |list: &MemberList| Vec::from_iter(list.all().map(|member| member.node.0));
        for position in [None, Some(LogPosition { term: Term(1), index: palisade_types::LogIndex(4) })] {
            let mut known = list(&[3, 4, 5], None);
            known.merge(list(&[1, 2, 3], position), Sender::Leader(Term(1)));
            assert_eq!(nodes(&known), [1, 2, 3, 5, 4]);
            known.merge(list(&[5, 6], None), Sender::Leader(Term(2)));
            assert_eq!(nodes(&known), [5, 6]);
        }
    }
}
