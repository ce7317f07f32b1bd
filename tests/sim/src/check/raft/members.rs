//! Who the members are, by the records in the mirrors of the logs.

use palisade_types::{Block, Incarnation, LogIndex, Members, Name, NodeId, Term};

use super::{Entry, RaftCheck};

/// Every record of members that any node has accepted.
pub(super) struct Records {
    initial: Members,
    /// In the order of their indexes.
    logged: Vec<(Entry, Members)>,
}

impl Records {
    pub(super) fn new(voters: usize) -> Records {
        let voter = |id| (NodeId(id), Incarnation(0), Name::new("initial").expect("a name"));
        Records { initial: Members::initial((1..=voters as u32).map(voter).collect()), logged: Vec::new() }
    }

    pub(super) fn learn(&mut self, block: &Block) {
        let entry = Entry::from(block);
        if let Some(members) =
            block.members().filter(|_| self.logged.iter().all(|(known, _)| *known != entry))
        {
            self.logged.push((entry, members));
            self.logged.sort_by_key(|(entry, _)| entry.last);
        }
    }

    /// Of the records in a log, the one in force at an index, and all later ones.
    pub(super) fn since(
        &self,
        index: LogIndex,
        is_in_log: impl Fn(&Entry) -> bool,
    ) -> impl Iterator<Item = &Members> {
        let (earlier, later) = self.logged.split_at(self.logged.partition_point(|(e, _)| e.last <= index));
        let first = earlier.iter().rfind(|(e, _)| is_in_log(e)).map_or(&self.initial, |(_, members)| members);
        [first].into_iter().chain(later.iter().filter(move |(e, _)| is_in_log(e)).map(|(_, members)| members))
    }
}

/// Whether the nodes for which this holds are a majority of the voters before a change, and of those after it.
pub fn is_majority(members: &Members, holds: impl Fn(usize) -> bool) -> bool {
    let vote = |node: NodeId| if holds(node.0 as usize - 1) { 1 } else { -1 };
    members.voters().map(vote).sum::<i32>() > 0 && members.voters_before().map(vote).sum::<i32>() > 0
}

impl RaftCheck {
    /// Only so many of the nodes are members at first.
    pub fn with_initial_members(self, voters: usize) -> RaftCheck {
        RaftCheck { records: Records::new(voters), ..self }
    }

    pub(super) fn is_committed(&self, entry: &Entry) -> bool {
        self.committed.get(self.committed.partition_point(|e| e.last < entry.last)) == Some(entry)
    }

    /// The newest committed members.
    pub fn members(&self) -> &Members {
        self.members_since(self.committed()).next().expect("some members are always in force")
    }

    /// The committed members at an index, and all that were committed later.
    pub fn members_since(&self, index: LogIndex) -> impl Iterator<Item = &Members> {
        self.records.since(index, |entry| self.is_committed(entry))
    }

    /// The newest committed members, and all that may still be committed.
    pub fn possible_members(&self) -> impl Iterator<Item = &Members> {
        let (index, term) = (self.committed(), self.committed.last().map_or(Term(0), |e| e.term));
        self.records.since(index, move |e| self.is_committed(e) || (e.last > index && e.term >= term))
    }
}
