//! Marks of the cores that own clients' sockets: before silence ends a session,
//! all that had arrived when its deadline passed is read. Each core says of a mark that what was
//! readable when it was asked has been handed in; one mark is under way at a time, and who falls due
//! meanwhile waits for the next.
//!
//! A socket core that does not answer in time holds up only its own sessions. They wait for its answer, so its stall is
//! not taken for their silence.

use alloc::vec::Vec;
use core::mem::take;
use core::time::Duration;

use palisade_types::{SessionId, Time};

use crate::input::{CoreId, DrainId};
use crate::lead::expiry::Suspect;

/// How long a socket core may hold up the sessions of other cores.
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// Sessions that are due and wait for marks.
#[derive(Debug)]
pub(crate) struct Drains {
    cores: u16,
    /// The mark that this leadership asked for last.
    asked: Option<DrainId>,
    /// They fell due after the mark under way was asked for.
    gathering: Vec<Suspect>,
    /// They wait for the mark under way, …
    waiting: Vec<Suspect>,
    /// … which these cores still owe.
    missing: Vec<CoreId>,
    asked_at: Time,
    /// Sessions of cores that were late, each with the mark that it waits for.
    stalled: Vec<(CoreId, DrainId, Suspect)>,
}

impl Drains {
    /// For so many cores with sockets of clients.
    pub(crate) fn new(cores: u16) -> Drains {
        Drains {
            cores,
            asked: None,
            gathering: Vec::new(),
            waiting: Vec::new(),
            missing: Vec::new(),
            asked_at: Time::ZERO,
            stalled: Vec::new(),
        }
    }

    /// These are due: they wait for a mark that begins after this.
    pub(crate) fn suspect(&mut self, mut suspects: Vec<Suspect>) {
        self.gathering.append(&mut suspects);
    }

    /// A mark to be asked of every core now, if one is wanted and none is under way. `last` numbers the marks of
    /// all leaderships of this node.
    pub(crate) fn start(&mut self, now: Time, last: &mut DrainId) -> Option<DrainId> {
        if self.gathering.is_empty() || !self.waiting.is_empty() {
            return None;
        }
        self.waiting = take(&mut self.gathering);
        self.missing = (0..self.cores).map(CoreId).collect();
        last.0 += 1;
        (self.asked, self.asked_at) = (Some(*last), now);
        self.asked
    }

    /// A core has handed in all that was readable when it was asked. Returns whom the mark was for,
    /// once it was the last core to do so.
    pub(crate) fn drained(&mut self, core: CoreId, drain: DrainId) -> Vec<Suspect> {
        let late = self.stalled.extract_if(.., |(of, mark, _)| *of == core && *mark <= drain);
        let mut done: Vec<Suspect> = late.map(|(.., suspect)| suspect).collect();
        if Some(drain) == self.asked {
            self.missing.retain(|c| *c != core);
            if self.missing.is_empty() {
                done.append(&mut self.waiting);
            }
        }
        done
    }

    /// When the mark under way goes on without the socket cores that still owe it.
    pub(crate) fn deadline(&self) -> Time {
        if self.waiting.is_empty() || self.missing.contains(&CoreId::CONSENSUS) {
            Time::FAR
        } else {
            self.asked_at + ANSWER_WITHIN
        }
    }

    /// Ends the mark under way. Returns the sessions that are on none of the cores that owe it.
    pub(crate) fn give_up(&mut self, core_of: impl Fn(SessionId) -> Option<CoreId>) -> Vec<Suspect> {
        let mut others = Vec::new();
        for suspect in take(&mut self.waiting) {
            match core_of(suspect.session).filter(|core| self.missing.contains(core)).zip(self.asked) {
                Some((core, mark)) => self.stalled.push((core, mark, suspect)),
                None => others.push(suspect),
            }
        }
        others
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use palisade_types::{LogIndex, SessionId, ShardId, Time};

    fn suspect(n: u64) -> Suspect {
        Suspect { session: SessionId { shard: ShardId(0), opened: LogIndex(n) }, deadline: Time(n) }
    }

    #[test]
    fn all_cores_answer_one_mark_and_who_falls_due_meanwhile_waits_for_the_next() {
        let mut last = DrainId::default();
        let mut d = Drains::new(2);
        assert_eq!(d.start(Time::ZERO, &mut last), None, "nobody is due");
        d.suspect(vec![suspect(1)]);
        let first = d.start(Time::ZERO, &mut last).unwrap();
        d.suspect(vec![suspect(2)]);
        assert_eq!(d.start(Time::ZERO, &mut last), None, "one at a time");
        assert_eq!(d.drained(CoreId(1), first), []);
        assert_eq!(d.drained(CoreId(1), first), [], "a core counts once");
        assert_eq!(d.drained(CoreId(0), first), [suspect(1)]);
        let second = d.start(Time::ZERO, &mut last).unwrap();
        assert_eq!(d.drained(CoreId(0), first), [], "an old mark says nothing");
        assert_eq!(d.drained(CoreId(0), second), []);
        assert_eq!(d.drained(CoreId(1), second), [suspect(2)]);
    }

    #[test]
    fn a_mark_of_an_earlier_leadership_is_none() {
        let mut last = DrainId::default();
        let mut d = Drains::new(1);
        d.suspect(vec![suspect(1)]);
        let old = d.start(Time::ZERO, &mut last).unwrap();
        let mut d = Drains::new(1);
        d.suspect(vec![suspect(1)]);
        let new = d.start(Time::ZERO, &mut last).unwrap();
        assert_eq!(d.drained(CoreId(0), old), []);
        assert_eq!(d.drained(CoreId(0), new), [suspect(1)]);
    }
}
