//! The high-water mark of each member: the highest term and committed log index that it has shown to hold.
//!
//! The marks detect a directory that went back in time where its starts tell nothing: a copy that was taken during
//! a start and brought back before the next one, or a disk that lost what it had acknowledged.
//!
//! Whatever a node says in a term it says after that term is on its disk, and what a leader counted for a commit is
//! on the disk of who acknowledged it. Neither ever goes away again: no later leader cuts off what is
//! committed. So a start that begins below either is none of the directory that was there before.
//!
//! The marks live in the memory of those who heard the node, as long as they run and no longer: they are one more
//! net below that of `starts.rs`.

use alloc::vec::Vec;

use palisade_types::{Holding, LogIndex, NodeId, Term};

/// What each member must at least hold.
#[derive(Debug, Default)]
pub(crate) struct HighWaterMarks {
    /// A handful, in no order.
    of: Vec<(NodeId, Holding)>,
}

impl HighWaterMarks {
    fn entry(&mut self, node: NodeId) -> &mut Holding {
        let at = self.of.iter().position(|(n, _)| *n == node).unwrap_or_else(|| {
            self.of.push((node, Holding::default()));
            self.of.len() - 1
        });
        &mut self.of[at].1
    }

    /// A member has said something in this term.
    pub(crate) fn heard(&mut self, node: NodeId, term: Option<Term>) {
        let Some(term) = term else { return };
        let mark = self.entry(node);
        mark.term = mark.term.max(term);
    }

    /// This node leads, and has committed up to here: what each member has acknowledged of it stays.
    pub(crate) fn committed(
        &mut self,
        commit: LogIndex,
        acknowledged: impl Iterator<Item = (NodeId, LogIndex)>,
    ) {
        for (node, durable) in acknowledged {
            let mark = self.entry(node);
            mark.last = mark.last.max(durable.min(commit));
        }
    }

    /// What a member must at least hold.
    pub(crate) fn of(&self, node: NodeId) -> Holding {
        self.of.iter().find(|(n, _)| *n == node).map_or_else(Holding::default, |(_, mark)| *mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_the_highest_term_heard_and_what_was_acknowledged_of_the_committed() {
        let (mut marks, node) = (HighWaterMarks::default(), NodeId(2));
        assert_eq!(marks.of(node), Holding::default());
        marks.heard(node, Some(Term(4)));
        marks.heard(node, Some(Term(3)));
        marks.heard(node, None);
        marks.heard(NodeId(3), Some(Term(9)));
        assert_eq!(marks.of(node), Holding { term: Term(4), last: LogIndex(0) });
        // It holds more than is committed: a later leader may take that back.
        marks.committed(LogIndex(10), [(node, LogIndex(15)), (NodeId(3), LogIndex(7))].into_iter());
        assert_eq!(marks.of(node).last, LogIndex(10));
        assert_eq!(marks.of(NodeId(3)), Holding { term: Term(9), last: LogIndex(7) });
        // A leader of a later term starts its count anew: nothing falls.
        marks.committed(LogIndex(12), [(node, LogIndex(0)), (NodeId(3), LogIndex(12))].into_iter());
        assert_eq!((marks.of(node).last, marks.of(NodeId(3)).last), (LogIndex(10), LogIndex(12)));
    }

    #[test]
    fn what_holds_less_than_its_mark_has_lost_something() {
        let mark = Holding { term: Term(4), last: LogIndex(10) };
        let holds = |term, last| Holding { term: Term(term), last: LogIndex(last) }.reaches(mark);
        assert!(holds(4, 10) && holds(5, 10) && holds(4, 11));
        assert!(!holds(3, 11) && !holds(5, 9) && !holds(0, 0));
    }
}
