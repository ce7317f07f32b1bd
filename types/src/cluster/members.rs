//! Who belongs to a shard: the members in force are those of the newest such record in the log, and a
//! snapshot holds the one before (thesis, chapter 4). A change of voters goes through a joint record, in
//! which a decision needs a majority of the voters before it and of those after it (section 4.3).

use alloc::format;
use alloc::vec::Vec;

use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{ClusterId, Incarnation, NodeId};
use crate::base::name::Name;
use crate::capacity::limits::ClusterLimits;
use crate::explain;
use crate::layout;

/// The most members, learners included, also while a change is under way.
pub const MEMBERS_MAX: usize = 31;
/// The most voters before a change and after it.
pub const VOTERS_MAX: usize = 15;

/// Node IDs above this one cannot be skipped. IDs only increase, so one mistyped ID could otherwise use up all of them.
pub const FREE_NODE_ID_MAX: u32 = 4_000_000_000;

/// A new member's ID would leave too few IDs for later members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct IdTooHigh(NodeId);

explain!(IdTooHigh {
    Self(node) => format!("node ID {node} is too high, because every later node needs a higher ID")
        .hint("use the next unused ID"),
});

/// Checks the ID of a new member, given the highest ID that was used so far.
///
/// # Errors
/// If the ID is above [`FREE_NODE_ID_MAX`] and skips an ID.
pub fn check_new_id(node: NodeId, highest: NodeId) -> Result<(), IdTooHigh> {
    if node.0 > FREE_NODE_ID_MAX.max(highest.0.saturating_add(1)) { Err(IdTooHigh(node)) } else { Ok(()) }
}

/// The first byte of the command that a block of members holds; those of all other commands differ.
pub const MEMBERS_COMMAND: u8 = 15;

/// A member's role in leader elections and commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Suffrage {
    /// Receives the log, but does not vote and cannot become the leader.
    Learner = 1,
    /// Votes. During a membership change, the member counts as both an old and a new voter.
    Voter = 2,
    /// Counts only as a new voter of the membership change in progress.
    Incoming = 3,
    /// Counts only as an old voter, and leaves the cluster when the change is complete.
    Outgoing = 4,
}

/// A member's ID, address and voting role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    /// The member's node ID. The ID is never reused, even after the member has left.
    pub node: NodeId,
    /// The incarnation of the member's data directory.
    pub incarnation: Incarnation,
    /// The member's address, as `host:port`.
    pub address: Name,
    /// The member's voting role.
    pub suffrage: Suffrage,
}

layout! {
    pub struct MemberRecord { node, incarnation, suffrage, address }
    enum Suffrage: u8, "suffrage" { 1 => Learner, 2 => Voter, 3 => Incoming, 4 => Outgoing, }
}

/// What all members of a cluster agree on for ever.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charter {
    pub cluster: ClusterId,
    /// Its name, for people.
    pub name: Name,
    /// How many shards it has.
    pub shards: u32,
    /// The limits that apply reads.
    pub limits: ClusterLimits,
    /// The members it was formed of, by rising number: its identity hashes them.
    pub founders: Vec<(NodeId, Incarnation)>,
}

impl Charter {
    /// The ID of the cluster.
    pub fn identity(&self) -> crate::ClusterIdentity {
        crate::ClusterIdentity::of(self.cluster, self.founders.iter().map(|(_, drawn)| *drawn))
    }
}

/// The members of a shard. At least one votes, unless there is none at all: so it is at a node that joins
/// and has not learnt yet who belongs to its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Members {
    nodes: Vec<MemberRecord>,
    highest: NodeId,
}

/// The reason why a membership change was refused. Match on it in a tool that adds or removes nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// The node ID is too low, because IDs must increase and are never reused. The field is the highest ID used so far.
    Used(NodeId),
    /// The new node has the same address or incarnation as this existing member.
    Twin(NodeId),
    /// The node is not a member.
    Unknown(NodeId),
    /// The node is already a voter.
    Votes(NodeId),
    /// Another membership change is still in progress.
    UnderWay,
    /// The change would leave the cluster without voters.
    LastVoter(NodeId),
    /// The remaining voters would have no working majority, because this node is unreachable, far behind, in repair or
    /// out of disk space.
    NoMajority(NodeId),
    /// The cluster would have too many members or voters.
    TooMany,
}

explain!(MembersError {
    Self::Used(node) => format!("node IDs must increase and cannot be reused, so the next ID must be {} or higher",
        node.0.saturating_add(1)),
    Self::Twin(node) => format!("node {node} already has the same address or the same data directory")
        .hint(format!("if node {node} is permanently lost, remove it first with `palisade member remove {node}`")),
    Self::Unknown(node) => format!("node {node} is not a member"),
    Self::Votes(node) => format!("node {node} is already a voter"),
    Self::UnderWay => "another membership change is in progress",
    Self::LastVoter(node) => format!("node {node} is the last voter"),
    Self::NoMajority(node) =>
        format!("the remaining voters would have no majority, because node {node} does not respond or is far \
         behind, in repair or out of disk space")
        .hint("run `palisade status`, and fix or replace that node first"),
    Self::TooMany => format!("a cluster can have at most {MEMBERS_MAX} members and {VOTERS_MAX} voters"),
});

impl Members {
    /// The members a cluster begins with: all vote.
    ///
    /// # Panics
    /// When numbers do not rise from 1, or there are none or too many.
    pub fn initial(nodes: Vec<(NodeId, Incarnation, Name)>) -> Members {
        let voter = |(node, incarnation, address)| MemberRecord {
            node,
            incarnation,
            address,
            suffrage: Suffrage::Voter,
        };
        let nodes: Vec<MemberRecord> = nodes.into_iter().map(voter).collect();
        let highest = nodes.last().map_or(NodeId(0), |last| last.node);
        let members = Members { nodes, highest };
        assert!(!members.is_empty() && members.is_sound(), "initial members are in order");
        members
    }

    /// All members, by rising number.
    pub fn nodes(&self) -> &[MemberRecord] {
        &self.nodes
    }

    /// The highest number ever given: a new member's is higher.
    pub fn highest(&self) -> NodeId {
        self.highest
    }

    /// Whether none is known.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The member with this number.
    pub fn get(&self, node: NodeId) -> Option<&MemberRecord> {
        self.nodes.binary_search_by_key(&node, |m| m.node).ok().map(|at| &self.nodes[at])
    }

    /// Whether a node is not a member, and can never become one.
    pub fn has_left(&self, node: NodeId) -> bool {
        node <= self.highest && self.get(node).is_none()
    }

    /// Whether a change of voters is under way.
    pub fn is_joint(&self) -> bool {
        self.nodes.iter().any(|m| matches!(m.suffrage, Suffrage::Incoming | Suffrage::Outgoing))
    }

    /// The voters after the change that is under way, or simply the voters; by rising number.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.with(|s| matches!(s, Suffrage::Voter | Suffrage::Incoming))
    }

    /// The voters before the change that is under way, or simply the voters; by rising number.
    pub fn voters_before(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.with(|s| matches!(s, Suffrage::Voter | Suffrage::Outgoing))
    }

    fn with(&self, which: fn(Suffrage) -> bool) -> impl Iterator<Item = NodeId> + Clone + '_ {
        self.nodes.iter().filter(move |m| which(m.suffrage)).map(|m| m.node)
    }

    /// These members and one more, which learns.
    ///
    /// # Errors
    /// [`MembersError`].
    pub fn add_learner(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        address: Name,
    ) -> Result<Members, MembersError> {
        self.at_rest()?;
        if node <= self.highest {
            return Err(MembersError::Used(self.highest));
        }
        let twin = |m: &&MemberRecord| m.address == address || m.incarnation == incarnation;
        if let Some(twin) = self.nodes.iter().find(twin) {
            return Err(MembersError::Twin(twin.node));
        }
        let mut members = self.clone();
        members.nodes.push(MemberRecord { node, incarnation, address, suffrage: Suffrage::Learner });
        members.highest = node;
        members.in_bounds()
    }

    /// These members, one of whom is reached elsewhere.
    ///
    /// # Errors
    /// [`MembersError`].
    pub fn relocate(&self, node: NodeId, address: Name) -> Result<Members, MembersError> {
        self.at_rest()?;
        if let Some(twin) = self.nodes.iter().find(|m| m.node != node && m.address == address) {
            return Err(MembersError::Twin(twin.node));
        }
        let mut members = self.clone();
        members.find(node)?.address = address;
        Ok(members)
    }

    /// These members while the voters change: a learner comes in, a voter goes, or one takes the place
    /// of the other. A learner that goes is simply gone.
    ///
    /// # Errors
    /// [`MembersError`].
    pub fn change_voters(&self, come: Option<NodeId>, go: Option<NodeId>) -> Result<Members, MembersError> {
        self.at_rest()?;
        let mut members = self.clone();
        if let Some(node) = come {
            match members.find(node)? {
                m if m.suffrage == Suffrage::Learner => m.suffrage = Suffrage::Incoming,
                _ => return Err(MembersError::Votes(node)),
            }
        }
        if let Some(node) = go {
            let leaving = members.find(node)?;
            match leaving.suffrage {
                Suffrage::Voter => leaving.suffrage = Suffrage::Outgoing,
                _ => members.nodes.retain(|m| m.node != node),
            }
            if members.voters().next().is_none() {
                return Err(MembersError::LastVoter(node));
            }
        }
        members.in_bounds()
    }

    /// These members once the change that is under way has come to its end.
    pub fn settled(&self) -> Members {
        let mut members = self.clone();
        members.nodes.retain(|m| m.suffrage != Suffrage::Outgoing);
        for member in members.nodes.iter_mut().filter(|m| m.suffrage == Suffrage::Incoming) {
            member.suffrage = Suffrage::Voter;
        }
        members
    }

    fn find(&mut self, node: NodeId) -> Result<&mut MemberRecord, MembersError> {
        self.nodes.iter_mut().find(|m| m.node == node).ok_or(MembersError::Unknown(node))
    }

    fn at_rest(&self) -> Result<(), MembersError> {
        if self.is_joint() { Err(MembersError::UnderWay) } else { Ok(()) }
    }

    fn in_bounds(self) -> Result<Members, MembersError> {
        if self.is_bounded() { Ok(self) } else { Err(MembersError::TooMany) }
    }

    fn is_bounded(&self) -> bool {
        let most = self.voters().count().max(self.voters_before().count());
        self.nodes.len() <= MEMBERS_MAX && most <= VOTERS_MAX
    }

    /// Whether the numbers rise and there are neither too many members nor no voters.
    fn is_sound(&self) -> bool {
        let rise = self.nodes.iter().zip(self.nodes.iter().skip(1)).all(|(a, b)| a.node < b.node);
        let first = self.nodes.first().is_none_or(|m| m.node.0 > 0);
        let last = self.nodes.last().is_none_or(|m| m.node <= self.highest);
        let vote = self.voters().next().is_some() && self.voters_before().next().is_some();
        rise && first && last && self.is_bounded() && (vote || self.is_empty())
    }

    /// Appends the fields.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u32(self.highest.0);
        w.u8(self.nodes.len() as u8);
        for member in &self.nodes {
            member.encode(w);
        }
    }

    /// The fields alone.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut Writer(&mut bytes));
        bytes
    }

    /// Of these bytes, which hold nothing else.
    ///
    /// # Errors
    /// As [`Members::decode`]; when bytes are left over.
    pub fn from_bytes(bytes: &[u8]) -> Result<Members, DecodeError> {
        let mut r = Reader::new(bytes);
        let members = Members::decode(&mut r)?;
        r.finish().map(|()| members)
    }

    /// The members that a command puts in force, if it is one that does.
    ///
    /// # Errors
    /// As [`Members::from_bytes`]; when they are none.
    pub fn of_command(command: &[u8]) -> Option<Result<Members, DecodeError>> {
        let bytes = command.strip_prefix(&[MEMBERS_COMMAND])?;
        let nobody = DecodeError::Unknown { what: "a list of members", value: 0 };
        let members = Members::from_bytes(bytes);
        Some(members.and_then(|members| if members.is_empty() { Err(nobody) } else { Ok(members) }))
    }

    /// Reads the fields.
    ///
    /// # Errors
    /// When the bytes are no members, or none that can be in force.
    pub fn decode(r: &mut Reader<'_>) -> Result<Members, DecodeError> {
        let highest = NodeId(r.u32()?);
        let count = usize::from(r.u8()?);
        if count > MEMBERS_MAX {
            return Err(DecodeError::TooLong { what: "members", max: MEMBERS_MAX });
        }
        let mut nodes = Vec::with_capacity(count);
        for _ in 0..count {
            nodes.push(MemberRecord::decode(r)?);
        }
        let members = Members { nodes, highest };
        if members.is_sound() {
            return Ok(members);
        }
        Err(DecodeError::Unknown { what: "a list of members", value: count as u64 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(node: u32) -> Name {
        Name::new(&alloc::format!("host-{node}:7400")).unwrap()
    }

    fn three() -> Members {
        let one = |n| (NodeId(n), Incarnation(u128::from(n) * 11), address(n));
        Members::initial((1..=3).map(one).collect())
    }

    fn ids(it: impl Iterator<Item = NodeId>) -> Vec<u32> {
        it.map(|n| n.0).collect()
    }

    fn with_learner() -> Members {
        three().add_learner(NodeId(4), Incarnation(44), address(4)).unwrap()
    }

    #[test]
    fn a_learner_replaces_a_voter_through_a_joint_record() {
        let members = with_learner();
        assert_eq!(ids(members.voters()), [1, 2, 3]);
        let joint = members.change_voters(Some(NodeId(4)), Some(NodeId(2))).unwrap();
        assert!(joint.is_joint());
        assert_eq!((ids(joint.voters()), ids(joint.voters_before())), ([1, 3, 4].into(), [1, 2, 3].into()));
        assert_eq!(joint.change_voters(None, Some(NodeId(1))), Err(MembersError::UnderWay));
        assert_eq!(joint.add_learner(NodeId(5), Incarnation(5), address(5)), Err(MembersError::UnderWay));
        let settled = joint.settled();
        assert!(!settled.is_joint() && settled.get(NodeId(2)).is_none());
        assert_eq!(
            (ids(settled.voters()), ids(settled.voters_before())),
            ([1, 3, 4].into(), [1, 3, 4].into())
        );
        assert_eq!(settled.settled(), settled);
    }

    #[test]
    fn numbers_rise_and_never_return() {
        let members = with_learner().change_voters(None, Some(NodeId(4))).unwrap();
        assert_eq!(members.nodes().len(), 3, "a learner is simply gone");
        let again = members.add_learner(NodeId(4), Incarnation(45), address(4));
        assert_eq!(again, Err(MembersError::Used(NodeId(4))));
        assert!(members.add_learner(NodeId(5), Incarnation(45), address(4)).is_ok());
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        let members = with_learner();
        assert_eq!(members.change_voters(Some(NodeId(1)), None), Err(MembersError::Votes(NodeId(1))));
        assert_eq!(members.change_voters(Some(NodeId(9)), None), Err(MembersError::Unknown(NodeId(9))));
        assert_eq!(members.change_voters(None, Some(NodeId(9))), Err(MembersError::Unknown(NodeId(9))));
        let twin = members.add_learner(NodeId(5), Incarnation(55), address(2));
        assert_eq!(twin, Err(MembersError::Twin(NodeId(2))));
        let alone = Members::initial([(NodeId(1), Incarnation(1), address(1))].into());
        assert_eq!(alone.change_voters(None, Some(NodeId(1))), Err(MembersError::LastVoter(NodeId(1))));
        let mut full = three();
        for n in 4..=MEMBERS_MAX as u32 {
            full = full.add_learner(NodeId(n), Incarnation(u128::from(n) + 1_000), address(n)).unwrap();
        }
        let one_more = full.add_learner(NodeId(99), Incarnation(99), address(99));
        assert_eq!(one_more, Err(MembersError::TooMany));
    }

    #[test]
    fn bytes_give_the_same_members_and_no_others() {
        let joint = with_learner().change_voters(Some(NodeId(4)), Some(NodeId(2))).unwrap();
        for members in [Members::default(), three(), with_learner(), joint] {
            let mut bytes = Vec::new();
            members.encode(&mut Writer(&mut bytes));
            assert_eq!(Members::decode(&mut Reader::new(&bytes)), Ok(members));
            for len in 0..bytes.len() {
                assert!(Members::decode(&mut Reader::new(&bytes[..len])).is_err());
            }
        }
        let mut bytes = Vec::new();
        three().encode(&mut Writer(&mut bytes));
        bytes[0] = 2;
        assert!(Members::decode(&mut Reader::new(&bytes)).is_err(), "a number above the highest given");
    }
}
