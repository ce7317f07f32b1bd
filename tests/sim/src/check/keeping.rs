//! S12: a live client that can reach a serving leader keeps its session.

use core::time::Duration;
use std::collections::BTreeSet;

use palisade_types::{ConnId, SessionId, Time};

use super::sessions::Serving;
use super::tally::{Exception, Rule, Tally};
use super::{Checked, demand};

/// What stands between a client and the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The client is dead or paused, or nobody serves whom it can reach.
    Shut,
    /// It waits for an answer on this connection, which cannot come: it has to notice that first.
    Stuck(ConnId),
    /// Nothing.
    Open,
}

/// The way of one client, up to the last look.
#[derive(Clone, Copy, Debug, Default)]
struct Path {
    /// For how long it has been open, but for what connections without an answer took.
    open: Duration,
    /// The last of these, and for how long it has kept the client.
    stuck: Option<(ConnId, Duration)>,
}

/// How long each client could have renewed its session.
#[derive(Debug, Default)]
pub struct KeepingCheck {
    paths: Vec<Path>,
    serving: Option<Serving>,
    looked: Time,
    /// What the way to a leader takes at most: to find it, to be let in, and to renew.
    search: Duration,
    /// How long a client may take to notice that a connection is broken.
    notice: Duration,
    /// Sessions that an operator has asked to end. Until that is committed, their clients see only failed renewals.
    pub ousted: BTreeSet<SessionId>,
    /// Sessions that were lost although their clients lived, for want of a leader in time.
    pub lost: u64,
    /// The longest that the way was open before one of them was lost.
    pub closest: Duration,
    pub(crate) tally: Tally,
}

impl KeepingCheck {
    /// Of so many clients.
    pub fn new(clients: usize, search: Duration, notice: Duration) -> KeepingCheck {
        KeepingCheck { paths: vec![Path::default(); clients], search, notice, ..KeepingCheck::default() }
    }

    /// Takes note of the ways of all clients since the last look.
    pub fn look(&mut self, now: Time, serving: Option<Serving>, ways: &[Way]) {
        let passed = now.since(self.looked);
        self.looked = now;
        let has_changed = serving != self.serving;
        self.serving = serving;
        for (path, way) in self.paths.iter_mut().zip(ways) {
            match *way {
                _ if has_changed => *path = Path::default(),
                Way::Shut => *path = Path::default(),
                Way::Open => path.open += passed,
                Way::Stuck(conn) => {
                    let before = path.stuck.filter(|(of, _)| *of == conn).map_or(Duration::ZERO, |(_, d)| d);
                    path.stuck = Some((conn, before + passed));
                    if !self.tally.excuses(Exception::ConnectionStuck, before + passed <= self.notice) {
                        path.open += passed;
                    }
                }
            }
        }
    }

    /// A proxy has lost an answer with a connection of this age. That was a dead connection like any other, which shows
    /// only now. The pauses between connections still count.
    pub fn on_lost_answer(&mut self, client: usize, age: Duration) {
        if let Some(path) = self.paths.get_mut(client) {
            self.tally.excuses(Exception::AnswerLost, true);
            path.open = path.open.saturating_sub(age);
        }
    }

    /// A live client has lost a session to silence.
    ///
    /// # Errors
    /// S12 when it could have kept it.
    pub fn on_lost(&mut self, now: Time, client: usize, id: Option<SessionId>, ttl: Duration) -> Checked {
        if self.tally.excuses(Exception::SessionOusted, id.is_some_and(|id| self.ousted.contains(&id))) {
            return Ok(());
        }
        // A client renews after a third of the TTL, and gives up after nine tenths.
        let window = ttl * 17 / 30;
        self.tally.judges(Rule::S12, &[(Exception::TtlTooShort, window < self.search)]);
        let open = self.paths[client].open.min(window);
        self.lost += 1;
        self.closest = self.closest.max(open);
        demand(open < self.search, "S12", || {
            format!("client {client} loses its session at {now}, its way to the leader was open for {open:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LEADER: Option<Serving> = Some((0, 1));

    /// What follows from these ways, each for so many seconds, for a session with a TTL of 9 s.
    fn after(ways: &[(u64, Option<Serving>, Way)]) -> Checked {
        let mut c = KeepingCheck::new(1, 3 * SECOND, 4 * SECOND);
        let mut now = Time::ZERO;
        for &(seconds, serving, way) in ways {
            c.look(now, serving, &[way]);
            for _ in 0..seconds {
                now = now + SECOND;
                c.look(now, serving, &[way]);
            }
        }
        c.on_lost(now, 0, None, 9 * SECOND)
    }

    #[test]
    fn whoever_could_reach_a_leader_for_long_enough_keeps_its_session() {
        assert_eq!(after(&[(20, LEADER, Way::Shut), (2, LEADER, Way::Open)]), Ok(()));
        assert_eq!(after(&[(20, LEADER, Way::Shut), (3, LEADER, Way::Open)]).unwrap_err().rule, "S12");
        assert_eq!(after(&[(20, LEADER, Way::Open), (1, LEADER, Way::Shut)]), Ok(()));
    }

    #[test]
    fn the_search_begins_anew_with_each_leader() {
        assert_eq!(after(&[(2, LEADER, Way::Open), (2, Some((1, 2)), Way::Open)]), Ok(()));
    }

    #[test]
    fn a_connection_without_an_answer_excuses_for_as_long_as_it_takes_to_notice() {
        let stuck = Way::Stuck(ConnId(1));
        assert_eq!(after(&[(4, LEADER, stuck), (2, LEADER, Way::Open)]), Ok(()));
        assert_eq!(after(&[(7, LEADER, stuck)]).unwrap_err().rule, "S12");
    }

    #[test]
    fn a_lease_that_is_too_short_for_the_search_says_nothing() {
        let mut c = KeepingCheck::new(1, 3 * SECOND, 4 * SECOND);
        c.look(Time::ZERO, LEADER, &[Way::Open]);
        c.look(Time::from_millis(60_000), LEADER, &[Way::Open]);
        assert_eq!(c.on_lost(Time::from_millis(60_000), 0, None, 5 * SECOND), Ok(()));
    }
}
