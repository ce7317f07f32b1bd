//! S12: a live client keeps its session if, while its renewal was due, one leader served and could be reached for as
//! long as a renewal takes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use palisade_types::{ConnId, SessionId, Time};

use super::sessions::Serving;
use super::tally::{Rule, Tally};
use super::{Checked, demand};

/// Looks are remembered for so long. No TTL of a run is longer.
const REMEMBERED: Duration = Duration::from_secs(60);

/// What stands between a client and the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The client is dead or paused, or nobody serves whom it can reach.
    Shut,
    /// It waits for an answer on this connection, which cannot come: it has to notice that first.
    Stuck(ConnId),
    /// It has only to find the leader.
    Open,
    /// Nothing: it has this sound connection to the leader.
    Linked(ConnId),
}

/// What a client needs at most.
#[derive(Clone, Copy, Debug, Default)]
pub struct Needs {
    /// To connect to the leader, to be let in, and to renew.
    pub renewal: Duration,
    /// To find the leader before that. It must hurry if its lease is short.
    pub search: Duration,
    /// To notice that a connection gives no answer.
    pub notice: Duration,
}

/// How long each client could have renewed its session.
#[derive(Debug, Default)]
pub struct KeepingCheck {
    /// Of each client, its way up to each look.
    paths: Vec<VecDeque<(Time, Way)>>,
    /// When each caller of a proxy was told of its present session.
    opened: BTreeMap<usize, Time>,
    serving: Option<Serving>,
    needs: Needs,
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
    pub fn new(clients: usize, needs: Needs) -> KeepingCheck {
        KeepingCheck { paths: vec![VecDeque::new(); clients], needs, ..KeepingCheck::default() }
    }

    /// Takes note of the ways of all clients since the last look.
    pub fn look(&mut self, now: Time, serving: Option<Serving>, ways: &[Way]) {
        let has_changed = core::mem::replace(&mut self.serving, serving) != serving;
        for (path, way) in self.paths.iter_mut().zip(ways) {
            while path.pop_front_if(|(at, _)| now.since(*at) > REMEMBERED).is_some() {}
            path.push_back((now, if has_changed { Way::Shut } else { *way }));
        }
    }

    /// A proxy has lost an answer with a connection that was dialed then. That was a dead connection like any other,
    /// which shows only now. The loss has wasted one attempt, so at most the time of one renewal.
    pub fn on_lost_answer(&mut self, now: Time, client: usize, conn: ConnId, dialed: Time) {
        let Some(path) = self.paths.get_mut(client) else { return };
        let is_wasted = |at: Time| at >= dialed && now.since(at) <= self.needs.renewal;
        for (_, way) in path.iter_mut().rev().take_while(|(at, _)| is_wasted(*at)) {
            if *way == Way::Open || *way == Way::Linked(conn) {
                *way = Way::Stuck(conn);
            }
        }
    }

    /// A caller of a proxy is told of its session. Its lease counts from its first attempt, but it can renew only now.
    pub fn on_opened(&mut self, now: Time, client: usize) {
        self.opened.insert(client, now);
    }

    /// The longest times since `from` for which a client's way to one leader was open, and for which it was linked.
    fn chances(&self, client: usize, from: Time) -> (Duration, Duration) {
        let looks = || self.paths[client].iter().filter(|(at, _)| *at >= from);
        let [mut open, mut same, mut open_max, mut linked_max] = [Duration::ZERO; 4];
        for (&(begin, before), &(end, way)) in looks().zip(looks().skip(1)) {
            let passed = end.since(begin);
            same = if way == before { same + passed } else { Duration::ZERO };
            match way {
                _ if before == Way::Shut => open = Duration::ZERO,
                Way::Shut => open = Duration::ZERO,
                Way::Stuck(_) if same <= self.needs.notice => {}
                Way::Stuck(_) | Way::Open | Way::Linked(_) => open += passed,
            }
            open_max = open_max.max(open);
            if let Way::Linked(_) = way {
                linked_max = linked_max.max(same);
            }
        }
        (open_max, linked_max)
    }

    /// A live client has lost a session to silence.
    ///
    /// # Errors
    /// S12 when it could have kept it.
    pub fn on_lost(&mut self, now: Time, client: usize, id: Option<SessionId>, ttl: Duration) -> Checked {
        // A client renews after a third of the TTL, by a timer that may be slow, and gives up after nine tenths.
        let due = ttl * 16 / 30;
        let is_ousted = id.is_some_and(|id| self.ousted.contains(&id));
        if !self.tally.judges(Rule::S12, !is_ousted && due >= self.needs.renewal) {
            return Ok(());
        }
        let from = now - due.min(now.since(Time::ZERO));
        let late = self.opened.get(&client).filter(|at| **at > from);
        let (open, linked) = self.chances(client, late.copied().unwrap_or(from));
        self.lost += 1;
        self.closest = self.closest.max(open);
        let Needs { renewal, search, .. } = self.needs;
        demand(linked < renewal && open < renewal + search.min(due / 2), "S12", || {
            format!(
                "client {client} loses its session at {now}. Its renewal takes {renewal:?} and was due for {due:?}. Its \
                 way to the leader was open for {open:?}, and it was linked for {linked:?}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Option<Serving> = Some((0, 1));
    const LINKED: Way = Way::Linked(ConnId(1));

    /// Whether a session with this TTL may be lost after these ways, each for so many milliseconds.
    fn may_be_lost(ttl_ms: u64, ways: &[(u64, Option<Serving>, Way)]) -> bool {
        let [renewal, search, notice] = [300, 2_000, 1_000].map(Duration::from_millis);
        let mut c = KeepingCheck::new(1, Needs { renewal, search, notice });
        let mut now = Time::ZERO;
        for &(ms, serving, way) in ways {
            for _ in 0..ms / 50 {
                now = now + Duration::from_millis(50);
                c.look(now, serving, &[way]);
            }
        }
        c.on_lost(now, 0, None, Duration::from_millis(ttl_ms)).is_ok()
    }

    #[test]
    fn whoever_could_reach_a_leader_for_long_enough_while_its_renewal_was_due_keeps_its_session() {
        assert!(may_be_lost(9_000, &[(9_000, LEADER, Way::Shut), (2_200, LEADER, Way::Open)]));
        assert!(!may_be_lost(9_000, &[(9_000, LEADER, Way::Shut), (2_400, LEADER, Way::Open)]));
        assert!(!may_be_lost(9_000, &[(9_000, LEADER, Way::Open), (1_000, LEADER, Way::Shut)]));
        assert!(may_be_lost(9_000, &[(9_000, LEADER, LINKED), (4_800, LEADER, Way::Shut)]));
    }

    #[test]
    fn the_time_before_a_caller_hears_of_its_session_does_not_count() {
        let at = |ms| Time::ZERO + Duration::from_millis(ms);
        for (opened, may_be_lost) in [(8_800, true), (8_000, false), (100, false)] {
            let mut c =
                KeepingCheck::new(1, Needs { renewal: Duration::from_millis(300), ..Needs::default() });
            (0..=9_000).step_by(50).for_each(|ms| c.look(at(ms), LEADER, &[Way::Open]));
            c.on_opened(at(opened), 0);
            assert_eq!(
                c.on_lost(at(9_000), 0, None, Duration::from_secs(9)).is_ok(),
                may_be_lost,
                "{opened}"
            );
        }
    }

    #[test]
    fn the_search_begins_anew_with_each_leader() {
        assert!(may_be_lost(9_000, &[(2_000, LEADER, Way::Open), (2_000, Some((1, 2)), Way::Open)]));
    }

    #[test]
    fn a_connection_without_an_answer_excuses_for_as_long_as_it_takes_to_notice() {
        let stuck = Way::Stuck(ConnId(1));
        assert!(may_be_lost(9_000, &[(1_000, LEADER, stuck), (2_200, LEADER, Way::Open)]));
        assert!(!may_be_lost(9_000, &[(3_600, LEADER, stuck)]));
    }

    #[test]
    fn a_lost_answer_excuses_only_the_last_attempt_on_its_own_connection() {
        let at = Time::from_millis;
        for (linked, conn, may_be_lost) in [(500, 1, true), (1_000, 1, false), (500, 2, false)] {
            let [renewal, search, notice] = [300, 2_000, 1_000].map(Duration::from_millis);
            let mut c = KeepingCheck::new(1, Needs { renewal, search, notice });
            for ms in (0..=9_000).step_by(50) {
                c.look(at(ms), LEADER, &[if ms + linked < 9_000 { Way::Shut } else { LINKED }]);
            }
            c.on_lost_answer(at(9_000), 0, ConnId(conn), Time::ZERO);
            let lost = c.on_lost(at(9_000), 0, None, Duration::from_secs(9));
            assert_eq!(lost.is_ok(), may_be_lost, "linked for {linked} ms, and lost on {conn}");
        }
    }

    #[test]
    fn short_leases_are_judged_too() {
        assert!(may_be_lost(1_000, &[(1_000, LEADER, Way::Shut), (250, LEADER, LINKED)]));
        assert!(!may_be_lost(1_000, &[(1_000, LEADER, Way::Shut), (400, LEADER, LINKED)]));
        assert!(!may_be_lost(2_000, &[(2_000, LEADER, Way::Open)]));
    }
}
