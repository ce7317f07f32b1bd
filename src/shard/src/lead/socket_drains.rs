//! Marks of the cores that own clients' sockets: before silence ends a session,
//! all that had arrived when its deadline passed is read. Each core says of a mark that what was
//! readable when it was asked has been handed in; one mark is under way at a time, and who falls due
//! meanwhile waits for the next.

use alloc::vec::Vec;
use core::mem::take;

use crate::input::{CoreId, DrainId};
use crate::lead::expiry::Suspect;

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
}

impl Drains {
    /// For so many cores with sockets of clients.
    pub(crate) fn new(cores: u16) -> Drains {
        Drains { cores, asked: None, gathering: Vec::new(), waiting: Vec::new(), missing: Vec::new() }
    }

    /// These are due: they wait for a mark that begins after this.
    pub(crate) fn suspect(&mut self, mut suspects: Vec<Suspect>) {
        self.gathering.append(&mut suspects);
    }

    /// A mark to be asked of every core now, if one is wanted and none is under way. `last` numbers the marks of
    /// all leaderships of this node.
    pub(crate) fn start(&mut self, last: &mut DrainId) -> Option<DrainId> {
        if self.gathering.is_empty() || !self.waiting.is_empty() {
            return None;
        }
        self.waiting = take(&mut self.gathering);
        self.missing = (0..self.cores).map(CoreId).collect();
        last.0 += 1;
        self.asked = Some(*last);
        self.asked
    }

    /// A core has handed in all that was readable when it was asked. Returns whom the mark was for,
    /// once it was the last core to do so.
    pub(crate) fn drained(&mut self, core: CoreId, drain: DrainId) -> Vec<Suspect> {
        if Some(drain) != self.asked {
            return Vec::new();
        }
        self.missing.retain(|c| *c != core);
        if self.missing.is_empty() { take(&mut self.waiting) } else { Vec::new() }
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
        assert_eq!(d.start(&mut last), None, "nobody is due");
        d.suspect(vec![suspect(1)]);
        let first = d.start(&mut last).unwrap();
        d.suspect(vec![suspect(2)]);
        assert_eq!(d.start(&mut last), None, "one at a time");
        assert_eq!(d.drained(CoreId(1), first), []);
        assert_eq!(d.drained(CoreId(1), first), [], "a core counts once");
        assert_eq!(d.drained(CoreId(0), first), [suspect(1)]);
        let second = d.start(&mut last).unwrap();
        assert_eq!(d.drained(CoreId(0), first), [], "an old mark says nothing");
        assert_eq!(d.drained(CoreId(0), second), []);
        assert_eq!(d.drained(CoreId(1), second), [suspect(2)]);
    }

    #[test]
    fn a_mark_of_an_earlier_leadership_is_none() {
        let mut last = DrainId::default();
        let mut d = Drains::new(1);
        d.suspect(vec![suspect(1)]);
        let old = d.start(&mut last).unwrap();
        let mut d = Drains::new(1);
        d.suspect(vec![suspect(1)]);
        let new = d.start(&mut last).unwrap();
        assert_eq!(d.drained(CoreId(0), old), []);
        assert_eq!(d.drained(CoreId(0), new), [suspect(1)]);
    }
}
