//! Who votes, and what a quorum of them has reached.
//!
//! While the voters change there are two sets of them, and every answer is needed from both (joint
//! consensus; thesis, section 4.3). Nothing outside this module counts votes or compares with a majority.
//!
//! Nodes learn of a change at different times. Suppose one record replaced the voters A B C by C D E:
//! ```text
//! 1  C leads and writes the record. It reaches D and E, but not A and B.
//! 2  C commits a block with D: two of C D E.
//! 3  A is elected by A and B, two of A B C, and commits another block at the same index.
//! ```
//! So `change.rs` writes two records. A node counts by the newest in its log, committed or not:
//! ```text
//!    the leader                                   `before`   `voters`   a quorum is
//! 1  sends its log to the learners D and E        -          A B C      two of A B C
//! 2  writes the joint record                      A B C      C D E      two of each set
//! 3  commits it, then writes the final record     -          C D E      two of C D E
//! ```
//! In step 2, C commits nothing without A or B. By step 3 one of them holds the joint record, and refuses its
//! vote to a log without it. So the old voters can no longer decide alone when the new ones begin to.

use alloc::vec::Vec;

use palisade_types::{Members, NodeId};

/// The voters of a shard. Without any, nothing is ever decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// Rising, each once.
    voters: Vec<NodeId>,
    /// Those before the change that is under way. Empty without one.
    before: Vec<NodeId>,
}

/// How a vote stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tally {
    /// A quorum said yes.
    Won,
    /// A quorum of yes is out of reach.
    Lost,
    /// Still open.
    Open,
}

impl Membership {
    /// A membership of these voters.
    pub fn new(voters: Vec<NodeId>) -> Membership {
        Membership { voters: in_order(voters), before: Vec::new() }
    }

    /// The voters among these members.
    pub fn of(members: &Members) -> Membership {
        let before = if members.is_joint() { members.voters_before().collect() } else { Vec::new() };
        Membership { voters: members.voters().collect(), before }
    }

    /// The voters by number; while they change, those before and after.
    pub fn voters(&self) -> Vec<NodeId> {
        in_order([&self.voters[..], &self.before].concat())
    }

    /// Whether a node votes.
    pub fn contains(&self, node: NodeId) -> bool {
        self.sets().any(|set| set.binary_search(&node).is_ok())
    }

    /// Whether a node is the only voter, or was until the change that is under way.
    pub(crate) fn was_alone(&self, node: NodeId) -> bool {
        self.sets().last() == Some(&[node])
    }

    /// Whether so many of one set of voters, of `n`, are a quorum: more than half.
    fn is_majority(count: usize, n: usize) -> bool {
        2 * count > n
    }

    /// Each set of which a majority is needed.
    fn sets(&self) -> impl Iterator<Item = &[NodeId]> {
        let before = Some(&self.before[..]).filter(|set| !set.is_empty());
        core::iter::once(&self.voters[..]).chain(before)
    }

    /// The highest value that a quorum has reached, when each voter has reached the value given
    /// for it and all below. Used for match indexes, rounds, and times of contact.
    ///
    /// # Panics
    /// Without voters: only a leader asks, and somebody has elected it.
    pub fn reached<T: Copy + Ord>(&self, value: impl Fn(NodeId) -> T) -> T {
        let of_set = |set: &[NodeId]| {
            let held = |candidate: T| set.iter().filter(|&&v| value(v) >= candidate).count();
            let reached = set.iter().map(|&v| value(v)).filter(|&v| Self::is_majority(held(v), set.len()));
            reached.max().expect("the lowest value is reached by all voters")
        };
        self.sets().map(of_set).min().expect("there is a set of voters")
    }

    /// How a vote stands; `answer` gives each voter's answer, if there is one yet.
    pub fn tally(&self, answer: impl Fn(NodeId) -> Option<bool>) -> Tally {
        let of_set = |set: &[NodeId]| {
            let count = |wanted| set.iter().filter(|&&v| answer(v) == Some(wanted)).count();
            match () {
                () if Self::is_majority(count(true), set.len()) => Tally::Won,
                () if !Self::is_majority(set.len() - count(false), set.len()) => Tally::Lost,
                () => Tally::Open,
            }
        };
        let mut all = Tally::Won;
        for set in self.sets() {
            match of_set(set) {
                Tally::Lost => return Tally::Lost,
                Tally::Open => all = Tally::Open,
                Tally::Won => {}
            }
        }
        all
    }
}

fn in_order(mut nodes: Vec<NodeId>) -> Vec<NodeId> {
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}
