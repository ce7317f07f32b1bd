//! Drains of the cores that own clients' sockets: before silence ends a session,
//! all that had arrived when its deadline passed is read. Each core says of a drain that what was
//! readable when it was asked has been handed in; one drain is under way at a time, and who falls due
//! meanwhile waits for the next.
//!
//! A socket core that does not answer in time holds up only its own sessions. They are set aside until it answers, so its
//! stall is not taken for their silence. Later drains do not wait for that core until it has answered.
//!
//! A session belongs to the core that had its connection when it fell due. A renewal that came in time can lie only
//! there, wherever the session attaches afterwards. A session that *roams* is renewed by its token through any
//! connection, so it belongs to all cores.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::take;
use core::time::Duration;

use palisade_types::{ConnId, Time};

use crate::input::{CoreId, DrainId};
use crate::lead::sessions::expiry::Suspect;

/// How long a socket core may hold up a session of another core, counted from when that fell due.
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// What a leader knows of one core.
#[derive(Debug, Default)]
struct Core {
    /// The newest drain that it has answered. That covers all earlier ones, which a core may skip.
    answered: DrainId,
    /// A drain went on without it, and it has not answered since.
    is_late: bool,
    /// Its sessions that are set aside, each with the drain that it waits for, in order.
    aside: VecDeque<(DrainId, Suspect)>,
}

impl Core {
    fn has_freed(&self) -> bool {
        self.aside.front().is_some_and(|(drain, _)| *drain <= self.answered)
    }
}

/// The sessions of one drain.
#[derive(Debug, Default)]
struct Batch {
    /// Each with its core, unless it roams.
    suspects: Vec<(Option<CoreId>, Suspect)>,
    /// When the first of them fell due.
    since: Time,
}

/// Sessions that are due and wait for drains.
#[derive(Debug)]
pub(crate) struct Drains {
    /// By their numbers, so the consensus core is first.
    cores: Vec<Core>,
    /// Sessions that roam and are set aside, each with the drain that all cores must answer, in order.
    roaming: VecDeque<(DrainId, Suspect)>,
    /// The newest drain of this leadership.
    asked: DrainId,
    /// For the next drain.
    gathering: Batch,
    /// For the drain under way.
    waiting: Batch,
}

impl Drains {
    /// For so many cores with sockets of clients.
    pub(crate) fn new(cores: u16) -> Drains {
        Drains {
            cores: (0..cores.max(1)).map(|_| Core::default()).collect(),
            roaming: VecDeque::new(),
            asked: DrainId::default(),
            gathering: Batch::default(),
            waiting: Batch::default(),
        }
    }

    /// A session is due, with the connection that it is attached to. It waits for a drain that begins after this.
    pub(crate) fn suspect(&mut self, now: Time, suspect: Suspect, conn: Option<ConnId>) {
        let core = conn.map_or(CoreId::CONSENSUS, |conn| CoreId::of(conn, self.cores.len() as u16));
        self.gather(now, Some(core), suspect);
    }

    /// The same for a session that roams.
    pub(crate) fn suspect_roaming(&mut self, now: Time, suspect: Suspect) {
        self.gather(now, None, suspect);
    }

    fn gather(&mut self, now: Time, core: Option<CoreId>, suspect: Suspect) {
        if self.gathering.suspects.is_empty() {
            self.gathering.since = now;
        }
        self.gathering.suspects.push((core, suspect));
    }

    /// A drain to be asked of every core now, if one is wanted and none is under way. `last` numbers the drains of
    /// all leaderships of this node.
    pub(crate) fn start(&mut self, last: &mut DrainId) -> Option<DrainId> {
        if self.gathering.suspects.is_empty() || !self.waiting.suspects.is_empty() {
            return None;
        }
        self.waiting = take(&mut self.gathering);
        last.0 += 1;
        self.asked = *last;
        Some(self.asked)
    }

    /// A core has handed in all that was readable when it was asked. Returns whom the drain was for,
    /// once it was the last core to do so.
    pub(crate) fn drained(&mut self, core: CoreId, drain: DrainId) -> Vec<Suspect> {
        if let Some(core) = self.cores.get_mut(usize::from(core.0)).filter(|_| drain <= self.asked) {
            (core.answered, core.is_late) = (core.answered.max(drain), false);
        }
        if self.cores.iter().any(|core| core.answered < self.asked) { Vec::new() } else { self.end_mark() }
    }

    /// Ends the drain under way, and returns all its sessions.
    pub(crate) fn end_mark(&mut self) -> Vec<Suspect> {
        take(&mut self.waiting).suspects.into_iter().map(|(_, suspect)| suspect).collect()
    }

    /// When the drain under way goes on without the socket cores that still owe it.
    pub(crate) fn deadline(&self) -> Time {
        if self.waiting.suspects.is_empty() || self.cores[0].answered < self.asked {
            return Time::FAR;
        }
        let awaits = self.cores.iter().any(|core| core.answered < self.asked && !core.is_late);
        self.waiting.since + if awaits { ANSWER_WITHIN } else { Duration::ZERO }
    }

    /// Ends the drain under way, and sets the sessions of the cores that owe it aside. Returns the others, and how many
    /// it has set aside.
    pub(crate) fn give_up(&mut self) -> (Vec<Suspect>, usize) {
        self.cores.iter_mut().for_each(|core| core.is_late = core.answered < self.asked);
        let (mut others, mut aside) = (Vec::new(), 0);
        for (core, suspect) in take(&mut self.waiting).suspects {
            let queue = match core.map(|core| &mut self.cores[usize::from(core.0)]) {
                Some(core) if !core.is_late => {
                    others.push(suspect);
                    continue;
                }
                Some(core) => &mut core.aside,
                None => &mut self.roaming,
            };
            queue.push_back((self.asked, suspect));
            aside += 1;
        }
        (others, aside)
    }

    /// Whether a core has answered for a session that is set aside.
    pub(crate) fn has_freed(&self) -> bool {
        self.cores.iter().any(Core::has_freed) || self.has_freed_roaming()
    }

    fn has_freed_roaming(&self) -> bool {
        self.roaming.front().is_some_and(|(drain, _)| self.cores.iter().all(|core| *drain <= core.answered))
    }

    /// Takes such a session.
    pub(crate) fn next_freed(&mut self) -> Option<Suspect> {
        if self.has_freed_roaming() {
            return self.roaming.pop_front().map(|(_, suspect)| suspect);
        }
        let (_, suspect) = self.cores.iter_mut().find(|core| core.has_freed())?.aside.pop_front()?;
        Some(suspect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Revision, SessionId, ShardId, Time};

    fn suspect(n: u64) -> Suspect {
        Suspect { session: SessionId { shard: ShardId(0), opened: Revision(n) }, deadline: Time(n) }
    }

    #[test]
    fn all_cores_answer_one_mark_and_who_falls_due_meanwhile_waits_for_the_next() {
        let mut last = DrainId::default();
        let mut d = Drains::new(2);
        assert_eq!(d.start(&mut last), None, "nobody is due");
        d.suspect(Time::ZERO, suspect(1), None);
        let first = d.start(&mut last).unwrap();
        d.suspect(Time::ZERO, suspect(2), None);
        assert_eq!(d.start(&mut last), None, "one at a time");
        assert_eq!(d.drained(CoreId(1), first), []);
        assert_eq!(d.drained(CoreId(1), first), [], "a core counts once");
        assert_eq!(d.drained(CoreId(0), first), [suspect(1)]);
        let second = d.start(&mut last).unwrap();
        assert_eq!(d.drained(CoreId(0), first), [], "an old drain says nothing");
        assert_eq!(d.drained(CoreId(0), second), []);
        assert_eq!(d.drained(CoreId(1), second), [suspect(2)]);
    }

    #[test]
    fn a_mark_of_an_earlier_leadership_is_none() {
        let mut last = DrainId::default();
        let mut d = Drains::new(1);
        d.suspect(Time::ZERO, suspect(1), None);
        let old = d.start(&mut last).unwrap();
        let mut d = Drains::new(1);
        d.suspect(Time::ZERO, suspect(1), None);
        let new = d.start(&mut last).unwrap();
        assert_eq!(d.drained(CoreId(0), old), []);
        assert_eq!(d.drained(CoreId(0), new), [suspect(1)]);
    }

    /// Connections of the cores 1 and 2, of three.
    const ON_1: Option<ConnId> = Some(ConnId(2));
    const ON_2: Option<ConnId> = Some(ConnId(1));

    /// Starts a drain that only these cores answer.
    fn drain(d: &mut Drains, cores: &[u16]) -> DrainId {
        let mut last = d.asked;
        let drain = d.start(&mut last).unwrap();
        cores.iter().for_each(|core| assert_eq!(d.drained(CoreId(*core), drain), []));
        drain
    }

    #[test]
    fn giving_up_sets_only_the_sessions_of_the_late_core_aside() {
        let mut d = Drains::new(3);
        for (n, conn) in [(1, ON_1), (2, ON_2), (3, None)] {
            d.suspect(Time::ZERO, suspect(n), conn);
        }
        let first = drain(&mut d, &[1]);
        assert_eq!(d.deadline(), Time::FAR, "the consensus core is always awaited");
        d.drained(CoreId::CONSENSUS, first);
        assert_eq!(d.deadline(), Time::from_millis(250));
        assert_eq!(d.give_up(), ([suspect(1), suspect(3)].into(), 1));
        assert_eq!((d.deadline(), d.next_freed()), (Time::FAR, None));
    }

    #[test]
    fn a_session_that_roams_waits_for_every_late_core() {
        let mut d = Drains::new(3);
        d.suspect_roaming(Time::ZERO, suspect(1));
        let first = drain(&mut d, &[0]);
        assert_eq!(d.give_up(), (Vec::new(), 1));
        d.drained(CoreId(1), first);
        assert!(!d.has_freed());
        d.drained(CoreId(2), first);
        assert_eq!([(); 2].map(|()| d.next_freed()), [Some(suspect(1)), None]);
    }

    #[test]
    fn a_late_answer_frees_the_sessions_of_its_mark_and_of_earlier_ones() {
        let mut d = Drains::new(3);
        let drains = [1, 2, 3].map(|n| {
            d.suspect(Time::ZERO, suspect(n), ON_2);
            let drain = drain(&mut d, &[0, 1]);
            d.give_up();
            drain
        });
        assert!(!d.has_freed());
        d.drained(CoreId(2), drains[1]);
        assert_eq!([(); 3].map(|()| d.next_freed()), [Some(suspect(1)), Some(suspect(2)), None]);
        d.drained(CoreId(2), drains[2]);
        assert_eq!(d.next_freed(), Some(suspect(3)));
    }

    #[test]
    fn a_late_core_is_awaited_again_once_it_answers_and_the_limit_counts_from_falling_due() {
        let mut d = Drains::new(3);
        d.suspect(Time::ZERO, suspect(1), ON_1);
        let first = drain(&mut d, &[0, 1]);
        d.suspect(Time::from_millis(10), suspect(2), ON_1);
        d.suspect(Time::from_millis(200), suspect(3), ON_1);
        d.give_up();
        drain(&mut d, &[0, 1]);
        assert_eq!(d.deadline(), Time::from_millis(10));
        d.drained(CoreId(2), first);
        assert_eq!(d.deadline(), Time::from_millis(260));
    }
}
