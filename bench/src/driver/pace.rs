//! When operations begin.

use std::collections::VecDeque;

use crate::clock::{MILLISECOND, NEVER, Schedule};

/// A capped pacer skips an operation that is later than this. So no interval has more operations than the rate allows
/// in that interval and this time.
pub(crate) const LATE_MAX: u64 = 50 * MILLISECOND;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// None begins.
    Paused,
    /// Every session begins its next operation when the last is done.
    Closed,
    /// Operations are due at fixed times, so one that has to wait for a session is late from the start. Those of
    /// a tick leave together.
    Open { per_second: u64, tick_us: u64 },
}

impl Pace {
    pub(crate) const TICK_US: u64 = 200;

    pub(crate) fn open(per_second: u64) -> Pace {
        Pace::Open { per_second, tick_us: Pace::TICK_US }
    }

    /// As `--rate` and `--tick-us` say.
    pub(crate) fn of(rate: Option<u64>, tick_us: u64) -> Pace {
        rate.map_or(Pace::Closed, |per_second| Pace::Open { per_second, tick_us })
    }
}

/// Says which session begins an operation, and when that was due.
#[derive(Debug)]
pub(crate) enum Pacer {
    Paused,
    Closed,
    Open(OpenLoop),
}

#[derive(Debug)]
pub(crate) struct OpenLoop {
    schedule: Schedule,
    tick: u64,
    next_tick: u64,
    /// Arrivals up to the last tick, and how many of them a session has taken.
    due: u64,
    taken: u64,
    is_capped: bool,
    /// These count as taken too.
    skipped: u64,
    /// Idle sessions by connection, the one that has waited longest first. What a tick begins leaves on one
    /// connection as long as that has idle sessions: a few sessions of each would cost a send for each.
    idle: Vec<VecDeque<u32>>,
    /// The connection whose turn it is.
    turn: usize,
}

impl Pacer {
    /// For sessions that take so many connections in turn.
    pub(crate) fn new(pace: Pace, connections: usize, now: u64) -> Pacer {
        match pace {
            Pace::Paused => Pacer::Paused,
            Pace::Closed => Pacer::Closed,
            Pace::Open { per_second, tick_us } => Pacer::Open(OpenLoop {
                schedule: Schedule { start: now, per_second },
                tick: tick_us * 1_000,
                next_tick: now,
                due: 0,
                taken: 0,
                is_capped: false,
                skipped: 0,
                idle: vec![VecDeque::new(); connections],
                turn: 0,
            }),
        }
    }

    /// A capped pacer does not catch up after a stall, which would exceed the rate.
    pub(crate) fn capped(mut self, is_capped: bool) -> Pacer {
        if let Pacer::Open(open) = &mut self {
            open.is_capped = is_capped;
        }
        self
    }

    fn skip_late(&mut self, now: u64) {
        if let Pacer::Open(open) = self
            && open.is_capped
            && now > LATE_MAX
        {
            let late = open.schedule.due(now - LATE_MAX).min(open.due).saturating_sub(open.taken);
            open.taken += late;
            open.skipped += late;
        }
    }

    /// A session has become idle. If it is to begin an operation at once, returns when that was due.
    pub(crate) fn idle(&mut self, session: u32, now: u64) -> Option<u64> {
        self.skip_late(now);
        match self {
            Pacer::Paused => None,
            Pacer::Closed => Some(now),
            Pacer::Open(open) if open.taken < open.due => Some(open.take()),
            Pacer::Open(open) => {
                let connection = session as usize % open.idle.len();
                open.idle[connection].push_back(session);
                None
            }
        }
    }

    /// Looks at the time. [`Pacer::next`] says what follows.
    pub(crate) fn tick(&mut self, now: u64) {
        self.tick_noting(now, |_| {});
    }

    /// The same. For each new arrival, `note` gets the time for which it has gone unnoticed.
    pub(crate) fn tick_noting(&mut self, now: u64, note: impl FnMut(u64)) {
        if let Pacer::Open(open) = self
            && now >= open.next_tick
        {
            let before = std::mem::replace(&mut open.due, open.schedule.due(now));
            (before..open.due).map(|n| now - open.schedule.at(n)).for_each(note);
            open.turn = (open.turn + 1) % open.idle.len();
            let missed = (now - open.next_tick) / open.tick;
            // A tick without an arrival would only cost a wakeup.
            open.next_tick = (open.next_tick + (missed + 1) * open.tick).max(open.schedule.at(open.due));
        }
        self.skip_late(now);
    }

    /// A session that is to begin an operation, and when that was due.
    pub(crate) fn next(&mut self) -> Option<(u32, u64)> {
        match self {
            Pacer::Open(open) if open.taken < open.due => Some((open.pop_idle()?, open.take())),
            _ => None,
        }
    }

    pub(crate) fn wake_at(&self) -> u64 {
        if let Pacer::Open(open) = self { open.next_tick } else { NEVER }
    }

    pub(crate) fn skipped(&self) -> u64 {
        if let Pacer::Open(open) = self { open.skipped } else { 0 }
    }

    /// The sessions that wait for an arrival.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = u32> {
        let idle = if let Pacer::Open(open) = self { &open.idle[..] } else { &[] };
        idle.iter().flatten().copied()
    }

    /// How many operations are due and not begun.
    pub(crate) fn backlog(&self) -> u64 {
        if let Pacer::Open(open) = self { open.due - open.taken } else { 0 }
    }
}

impl OpenLoop {
    fn take(&mut self) -> u64 {
        self.taken += 1;
        self.schedule.at(self.taken - 1)
    }

    fn pop_idle(&mut self) -> Option<u32> {
        for _ in 0..self.idle.len() {
            if let Some(session) = self.idle[self.turn].pop_front() {
                return Some(session);
            }
            self.turn = (self.turn + 1) % self.idle.len();
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::MILLISECOND as MS;

    /// One arrival a millisecond.
    fn open(tick_ms: u64, connections: usize) -> Pacer {
        Pacer::new(Pace::of(Some(1000), tick_ms * 1000), connections, 0)
    }

    #[test]
    fn in_a_closed_loop_a_free_session_begins_at_once() {
        let mut pacer = Pacer::Closed;
        assert_eq!(pacer.idle(3, 77), Some(77));
        pacer.tick(78);
        assert_eq!((pacer.next(), pacer.wake_at(), pacer.backlog()), (None, u64::MAX, 0));
    }

    #[test]
    fn in_an_open_loop_idle_sessions_take_turns_at_ticks() {
        // One arrival a millisecond, seen every two.
        let mut pacer = open(2, 1);
        for session in 0..3 {
            assert_eq!(pacer.idle(session, 0), None);
        }
        pacer.tick(0);
        assert_eq!((pacer.next(), pacer.next()), (Some((0, 0)), None));
        pacer.tick(MS);
        assert_eq!(pacer.next(), None, "there is no tick yet");
        assert_eq!(pacer.wake_at(), 2 * MS);
        pacer.tick(2 * MS);
        assert_eq!((pacer.next(), pacer.next(), pacer.next()), (Some((1, MS)), Some((2, 2 * MS)), None));
        assert_eq!(pacer.idle(2, 2 * MS), None);
        assert_eq!(pacer.idle(0, 2 * MS), None);
        pacer.tick(4 * MS);
        assert_eq!((pacer.next(), pacer.next()), (Some((2, 3 * MS)), Some((0, 4 * MS))));
    }

    #[test]
    fn what_a_tick_begins_leaves_on_one_connection_and_connections_take_turns() {
        // Two arrivals a tick, two connections.
        let mut pacer = open(2, 2);
        for session in 0..6 {
            pacer.idle(session, 0);
        }
        let mut begun = |tick: u64| {
            pacer.tick(tick * 2 * MS);
            std::iter::from_fn(|| pacer.next()).map(|(session, _)| session).collect::<Vec<_>>()
        };
        assert_eq!([begun(0), begun(1), begun(2)], [vec![1], vec![0, 2], vec![3, 5]]);
        // One is left on the first connection, none on the second.
        assert_eq!([begun(3), begun(4)], [vec![4], vec![]]);
    }

    #[test]
    fn an_arrival_that_waits_counts_from_when_it_was_meant_to_be() {
        let mut pacer = open(1, 1);
        pacer.tick(5 * MS + 1);
        assert_eq!((pacer.next(), pacer.backlog()), (None, 6));
        assert_eq!(pacer.idle(0, 9 * MS), Some(0));
        assert_eq!(pacer.idle(0, 20 * MS), Some(MS));
        assert_eq!(pacer.backlog(), 4);
    }

    #[test]
    fn a_capped_pacer_skips_what_a_stall_has_delayed() {
        let mut pacer = open(1, 1).capped(true);
        pacer.tick(1000 * MS);
        assert_eq!((pacer.skipped(), pacer.backlog()), (951, 50));
        assert_eq!(pacer.idle(0, 1000 * MS), Some(951 * MS));
        assert_eq!(pacer.idle(1, 2000 * MS), None, "a reply after another stall begins nothing old");
    }

    #[test]
    fn missed_ticks_are_not_made_up_for_one_by_one() {
        let mut pacer = open(1, 1);
        pacer.tick(10 * MS + 5);
        assert_eq!(pacer.wake_at(), 11 * MS);
    }
}
