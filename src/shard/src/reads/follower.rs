//! Linearizable reads at a node that does not lead wait here until the leader has said how new their answers must be.
//! One question covers all reads that waited when it was asked. At most one is open, and the next reads gather meanwhile.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_raft::AskId;
use palisade_types::Time;

use crate::replica::queries::Read;

/// A question to the leader, and whom its answer is for.
#[derive(Debug)]
struct Flight {
    ask: AskId,
    /// Without an answer it is asked anew then.
    again_at: Time,
    reads: Vec<Read>,
}

/// The reads in hand, by how far they are. In each stage the oldest come first.
#[derive(Debug, Default)]
pub(crate) struct FollowerReads {
    gathering: Vec<Read>,
    flight: Option<Flight>,
}

impl FollowerReads {
    /// Joins the next question.
    pub(crate) fn join(&mut self, read: Read) {
        self.gathering.push(read);
    }

    /// How many reads wait, in all stages.
    pub(crate) fn len(&self) -> usize {
        self.gathering.len() + self.flight.as_ref().map_or(0, |f| f.reads.len())
    }

    /// Whether the leader is to be asked: somebody waits and nothing is asked, or too long ago.
    pub(crate) fn wants_ask(&self, now: Time) -> bool {
        match &self.flight {
            Some(flight) => flight.again_at <= now,
            None => !self.gathering.is_empty(),
        }
    }

    /// The leader was asked for all that wait for it, also those whose earlier question it gives up.
    pub(crate) fn asked(&mut self, ask: AskId, again_at: Time) {
        let reads = self.take_all();
        self.flight = Some(Flight { ask, again_at, reads });
    }

    /// The reads that this question was for. None, if it was given up.
    pub(crate) fn answered(&mut self, ask: AskId) -> Vec<Read> {
        self.flight.take_if(|flight| flight.ask == ask).map_or_else(Vec::new, |flight| flight.reads)
    }

    /// Another leader, or another term: what was asked of the old one is asked again.
    pub(crate) fn ask_again(&mut self) {
        self.gathering = self.take_all();
    }

    /// All reads in hand.
    pub(crate) fn take_all(&mut self) -> Vec<Read> {
        let mut waiting = self.flight.take().map_or_else(Vec::new, |flight| flight.reads);
        waiting.append(&mut self.gathering);
        waiting
    }

    /// Those that have waited for this long, for whatever.
    pub(crate) fn take_overdue(&mut self, now: Time, patience: Duration) -> Vec<Read> {
        if now < self.oldest() + patience {
            return Vec::new();
        }
        let mut overdue = Vec::new();
        let mut sift = |reads: &mut Vec<Read>| {
            overdue.extend(reads.extract_if(.., |read| read.arrived + patience <= now));
        };
        sift(&mut self.gathering);
        self.flight.iter_mut().for_each(|flight| sift(&mut flight.reads));
        self.flight.take_if(|flight| flight.reads.is_empty());
        overdue
    }

    /// When the next is overdue or the leader is to be asked anew.
    pub(crate) fn next(&self, patience: Duration) -> Time {
        let again = self.flight.as_ref().map_or(Time::FAR, |flight| flight.again_at);
        let oldest = self.oldest();
        if oldest == Time::FAR { again } else { again.min(oldest + patience) }
    }

    fn oldest(&self) -> Time {
        let flight = self.flight.iter().flat_map(|f| f.reads.first());
        let all = self.gathering.first().into_iter().chain(flight);
        all.map(|read| read.arrived).min().unwrap_or(Time::FAR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reads::samples::{PATIENCE, at, ids, read};

    fn ask(count: u64) -> AskId {
        AskId { boot: 1, count }
    }

    #[test]
    fn one_question_serves_all_that_waited_and_who_comes_later_waits_for_the_next() {
        let mut r = FollowerReads::default();
        r.join(read(1, 0));
        r.join(read(2, 0));
        assert!(r.wants_ask(at(0)));
        r.asked(ask(1), at(200));
        r.join(read(3, 10));
        assert!(!r.wants_ask(at(10)), "one question at a time");
        assert_eq!(ids(r.answered(ask(1))), [1, 2]);
        assert!(r.wants_ask(at(10)));
    }

    #[test]
    fn the_answer_to_a_question_given_up_serves_nobody() {
        let mut r = FollowerReads::default();
        r.join(read(1, 0));
        r.asked(ask(1), at(200));
        r.join(read(2, 100));
        assert!(r.wants_ask(at(200)));
        r.asked(ask(2), at(400));
        assert!(r.answered(ask(1)).is_empty(), "it was asked before the second read came");
        assert_eq!(ids(r.answered(ask(2))), [1, 2]);
    }

    #[test]
    fn another_leader_is_asked_for_all() {
        let mut r = FollowerReads::default();
        r.join(read(1, 0));
        r.asked(ask(1), at(200));
        r.ask_again();
        r.join(read(2, 5));
        assert!(r.wants_ask(at(5)));
        r.asked(ask(2), at(205));
        assert_eq!(ids(r.answered(ask(2))), [1, 2]);
        assert_eq!(r.len(), 0);
    }

    #[test]
    fn whoever_has_waited_too_long_is_let_go_in_every_stage() {
        let mut r = FollowerReads::default();
        r.join(read(1, 0));
        r.join(read(2, 100));
        r.asked(ask(2), at(300));
        r.join(read(3, 200));
        assert_eq!(r.next(PATIENCE), at(300));
        assert!(r.take_overdue(at(999), PATIENCE).is_empty());
        assert_eq!(ids(r.take_overdue(at(1_000), PATIENCE)), [1]);
        assert_eq!(ids(r.take_overdue(at(1_200), PATIENCE)), [3, 2]);
        assert_eq!((r.len(), r.next(PATIENCE)), (0, Time::FAR));
    }
}
