//! Events that are harmless alone, and a problem when they keep happening: elections, restarts, expiries and
//! deferred requests.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use palisade_raft::Message;
use palisade_types::{ConnId, Key, Name, NodeId, Term, Time};

/// Elections are counted over this period.
pub(crate) const ELECTIONS_WINDOW: Duration = Duration::from_secs(60);
/// An overload has ended when no request was deferred for this long. A slow commit brings shorter pauses.
const OVERLOAD_GAP: Duration = Duration::from_secs(2);
/// A node is in a crash loop after this many restarts within [`RESTARTS_WINDOW`]. The alert rules have the same threshold.
pub(crate) const RESTARTS_MIN: usize = 4;
const RESTARTS_WINDOW: Duration = Duration::from_secs(15 * 60);
/// A crash loop is not over before the node has run for this long.
const UPTIME_MIN: Duration = Duration::from_secs(10);
/// Expiries are counted over this period.
pub(crate) const EXPIRIES_WINDOW: Duration = Duration::from_secs(60);
/// Expiries are unusual if they happen in this many different seconds of that period.
const EXPIRY_SECONDS_MIN: usize = 10;

/// For each peer: the number of its last start, and when its last restarts were seen.
#[derive(Default)]
pub(crate) struct Restarts(BTreeMap<NodeId, (u64, VecDeque<Time>)>);

impl Restarts {
    pub(crate) fn on_report(&mut self, now: Time, from: NodeId, boot: u64) {
        let (known, times) = self.0.entry(from).or_insert((boot, VecDeque::new()));
        if boot > *known {
            *known = boot;
            times.push_front(now);
            times.truncate(RESTARTS_MIN);
        }
    }

    /// The peers that are in a crash loop, each with the time that its last restarts took. The loop is over when the peer
    /// has run for twice the average time between them.
    pub(crate) fn loops(&self, now: Time) -> impl Iterator<Item = (NodeId, Duration)> {
        self.0.iter().filter_map(move |(&node, (_, times))| {
            let (&last, &first) = (times.front()?, times.get(RESTARTS_MIN - 1)?);
            let took = last.since(first);
            let uptime = (2 * took / (RESTARTS_MIN as u32 - 1)).max(UPTIME_MIN);
            (took < RESTARTS_WINDOW && now < last + uptime).then_some((node, took))
        })
    }
}

/// The sessions that have expired while they held something.
#[derive(Default)]
pub(crate) struct Expiries {
    /// The seconds in which some have expired, and how many.
    seconds: VecDeque<(Time, u64)>,
    /// A key and the owner of the last one.
    pub(crate) last: Option<(Key, Option<Name>)>,
}

impl Expiries {
    pub(crate) fn on_expired(&mut self, now: Time, key: &Key, owner: Option<&Name>) {
        self.last = Some((key.clone(), owner.cloned()));
        match self.seconds.back_mut().filter(|(began, _)| now < *began + Duration::from_secs(1)) {
            Some((_, count)) => *count += 1,
            None => {
                self.seconds.retain(|(began, _)| now < *began + EXPIRIES_WINDOW);
                self.seconds.push_back((now, 1));
            }
        }
    }

    /// The number of recent expiries, if they keep happening and amount to at least 1% of the live sessions.
    pub(crate) fn unusual(&self, now: Time, sessions: u64) -> Option<u64> {
        let recent = || self.seconds.iter().filter(|(began, _)| now < *began + EXPIRIES_WINDOW);
        let count = recent().map(|(_, count)| count).sum::<u64>();
        (recent().count() >= EXPIRY_SECONDS_MIN && count * 100 >= sessions).then_some(count)
    }
}

/// The elections that no leader has asked for.
#[derive(Default)]
pub(crate) struct Elections {
    /// The last term to which a leader has invited a successor.
    invited: Term,
    /// The last term whose leader was known.
    led: Option<Term>,
    times: VecDeque<Time>,
}

impl Elections {
    #[inline]
    pub(crate) fn on_message(&mut self, message: &Message) {
        match message {
            Message::Vote(vote) if vote.invited => self.invited = vote.term,
            Message::TimeoutNow(invitation) => self.invited = Term(invitation.term.0.saturating_add(1)),
            _ => {}
        }
    }

    pub(crate) fn on_leader(&mut self, now: Time, term: Term) {
        if self.led.replace(term).is_some_and(|before| before != term) && term != self.invited {
            self.times.retain(|at| now < *at + ELECTIONS_WINDOW);
            self.times.push_back(now);
        }
    }

    pub(crate) fn count(&self, now: Time) -> usize {
        self.times.iter().filter(|at| now < **at + ELECTIONS_WINDOW).count()
    }
}

/// A period in which the leader keeps deferring requests.
#[derive(Default)]
pub(crate) struct Overload {
    since: Time,
    last: Time,
    /// A connection and its lead over all others (Boyer and Moore's majority vote).
    busiest: Option<(ConnId, u16)>,
}

impl Overload {
    pub(crate) fn on_deferred(&mut self, now: Time, conn: ConnId) {
        if now >= self.last + OVERLOAD_GAP {
            (self.since, self.busiest) = (now, None);
        }
        self.last = now;
        self.busiest = Some(match self.busiest {
            Some((busiest, lead)) if busiest == conn => (conn, lead.saturating_add(1)),
            Some((busiest, lead @ 1..)) => (busiest, lead - 1),
            _ => (conn, 1),
        });
    }

    /// How long the present overload has lasted, and a connection that has many of the deferred requests.
    pub(crate) fn present(&self, now: Time) -> Option<(Duration, ConnId)> {
        let (conn, _) = self.busiest.filter(|_| now < self.last + OVERLOAD_GAP)?;
        Some((self.last.since(self.since), conn))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Time {
        Time::from_millis(second * 1_000)
    }

    #[test]
    fn a_crash_loop_begins_with_the_fourth_restart_and_lasts_for_twice_its_period() {
        for (restarts, period, lasts) in
            [(3, 8, 0), (4, 8, 16), (9, 8, 16), (4, 1, 10), (4, 299, 598), (9, 300, 0)]
        {
            let mut seen = Restarts::default();
            for boot in (0..=restarts).flat_map(|boot| [boot, boot]) {
                seen.on_report(at(boot * period), NodeId(2), 5 + boot);
            }
            let listed = (restarts * period..).take_while(|second| seen.loops(at(*second)).count() == 1);
            assert_eq!(listed.count(), lasts, "{restarts} restarts, {period} s apart");
        }
    }

    #[test]
    fn expiries_are_unusual_if_they_keep_happening_to_a_noticeable_share_of_the_sessions() {
        for (seconds, each, sessions, now, unusual) in [
            (10, 2, 2_000, 59, Some(20)),
            (10, 2, 2_001, 59, None),
            (10, 2, 0, 60, None),
            (9, 1_000, 0, 9, None),
            (100, 1, 0, 99, Some(60)),
        ] {
            let mut seen = Expiries::default();
            (0..seconds * each).for_each(|n| seen.on_expired(at(n / each), &Key::new("k").unwrap(), None));
            assert_eq!(seen.unusual(at(now), sessions), unusual, "{each} a second for {seconds} s");
        }
    }
}
