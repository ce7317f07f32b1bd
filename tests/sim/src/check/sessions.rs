//! S5: no session ends by silence before the lease its client was given has run out, in true time.
//! S10: a dead session is gone within the bound its client was told, counted from the last renewal that
//! was read, from the last change of leaders, or from the last moment without one.
//! S13: however often leaders change, a dead session is gone once they have served for twice that bound since.

use core::time::Duration;
use std::collections::BTreeMap;

use palisade_machine::Command;
use palisade_types::{Block, Cause, LogIndex, SessionId, Time};

use super::tally::{Rule, Tally};
use super::{Checked, demand};

/// How often the bounds are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The ages of leaderships in the log are never older than this.
const AGES_WITHIN: Duration = Duration::from_millis(500);

/// A live session.
#[derive(Clone, Copy, Debug)]
struct Live {
    /// The bound its client was told.
    bound: Duration,
    /// When it was opened, or a node last read a renewal.
    heard: Time,
    /// From when it counts, in true time.
    since: Time,
    /// For how long somebody has served since it was last heard.
    unheard: Duration,
    /// Its end is in the leader's log, and waits for the entries up to this one.
    behind: Option<LogIndex>,
}

/// Who serves: a node, in a term.
pub type Serving = (usize, u64);

/// What clients were promised.
#[derive(Debug, Default)]
pub struct SessionsCheck {
    /// Until when, in true time, a session lasts by the newest acknowledgement its client saw.
    leases: BTreeMap<SessionId, Time>,
    ended: BTreeMap<SessionId, Cause>,
    live: BTreeMap<SessionId, Live>,
    slack: Duration,
    serving: Option<Serving>,
    /// Somebody has served since the last start of a node.
    has_served: bool,
    looked: Time,
    committed: LogIndex,
    /// Sessions that ended by silence.
    pub expired: u64,
    pub(crate) tally: Tally,
}

impl SessionsCheck {
    /// A client saw an acknowledgement: its lease lasts until this true time.
    pub fn on_lease(&mut self, session: SessionId, until: Time) {
        let lease = self.leases.entry(session).or_default();
        *lease = (*lease).max(until);
    }

    /// A check of sessions whose slack is this.
    pub fn new(slack: Duration) -> SessionsCheck {
        SessionsCheck { slack, ..SessionsCheck::default() }
    }

    /// A session was opened.
    pub fn on_opened(&mut self, now: Time, session: SessionId, ttl_ms: u32) {
        let ttl = Duration::from_millis(u64::from(ttl_ms));
        let bound = ttl + ttl / 100 + self.slack;
        self.live
            .insert(session, Live { bound, heard: now, since: now, unheard: Duration::ZERO, behind: None });
    }

    /// A leader has read a renewal.
    pub fn on_renewal(&mut self, now: Time, session: SessionId) {
        if let Some(live) = self.live.get_mut(&session) {
            live.heard = now;
            live.since = live.since.max(now);
            live.unheard = Duration::ZERO;
        }
    }

    /// A leader was held up and credits that.
    pub fn on_stall(&mut self, stall: Duration) {
        for live in self.live.values_mut() {
            live.since = live.since + stall;
            live.unheard = live.unheard.saturating_sub(stall);
        }
    }

    /// A node starts: it knows of earlier leaderships only what was written of them.
    pub fn on_start(&mut self) {
        if core::mem::take(&mut self.has_served) {
            self.live.values_mut().for_each(|live| live.unheard = live.unheard.saturating_sub(AGES_WITHIN));
        }
    }

    /// A leader has appended these blocks.
    pub fn on_proposed(&mut self, blocks: &[Block]) {
        for block in blocks {
            for command in block.commands() {
                if let Ok(Command::EndSession { session, .. }) = Command::decode(command) {
                    self.on_ending(session, block.first().prev());
                }
            }
        }
    }

    fn on_ending(&mut self, session: SessionId, behind: LogIndex) {
        if let Some(live) = self.live.get_mut(&session) {
            live.behind.get_or_insert(behind);
        }
    }

    /// An entry is committed. One without a command is the first of a leadership.
    pub fn on_committed(&mut self, index: LogIndex, command: Option<&Command>) {
        self.committed = index;
        match command {
            // What earlier leaders appended is committed by now, or never will be.
            None => self.live.values_mut().for_each(|live| live.behind = None),
            // A log without room for lists says that all were heard, so later leaders cannot tell the dead from
            // the living. The clocks of this leader run on, and so does S10.
            Some(Command::Heard { sessions }) if sessions.is_empty() => {
                self.live.values_mut().for_each(|live| live.unheard = Duration::ZERO);
            }
            Some(_) => {}
        }
    }

    /// The live sessions that have been silent since this time, each with the bound that its client was told.
    pub fn silent_since(&self, since: Time) -> impl Iterator<Item = (SessionId, Duration)> {
        self.live.iter().filter(move |(_, live)| live.heard < since).map(|(id, live)| (*id, live.bound))
    }

    /// Whether it is time to look at the bounds.
    pub fn is_due(&self, now: Time) -> bool {
        now >= self.looked + LOOK_EVERY
    }

    /// Looks at the bounds. `serving`: who serves undisturbed, if somebody does. `grace`: how long a slow
    /// network and disk may take with an end.
    ///
    /// # Errors
    /// S10 when a session lives on past its bound, S13 when it does past twice that over changes of leaders.
    pub fn look(&mut self, now: Time, serving: Option<Serving>, grace: Duration) -> Checked {
        let passed = now.since(core::mem::replace(&mut self.looked, now));
        self.has_served |= serving.is_some();
        for live in self.live.values_mut() {
            // An end cannot overtake earlier blocks.
            let waits = live.behind.is_some_and(|behind| self.committed < behind);
            if waits {
                live.since = live.since + passed;
            } else if serving.is_some() && self.serving.is_some() {
                self.tally.judges(Rule::S13, true);
                live.unheard += passed;
            }
        }
        for (session, live) in &self.live {
            demand(live.unheard <= (live.bound + live.bound / 100) * 2 + grace, "S13", || {
                format!("{session} lives at {now}, unheard while leaders served for {:?}", live.unheard)
            })?;
        }
        if serving.is_none() || serving != self.serving {
            self.serving = serving;
            self.live.values_mut().for_each(|live| live.since = live.since.max(now));
            return Ok(());
        }
        for (session, live) in &self.live {
            // Clocks may be off by half a percent.
            let until = live.since + live.bound + live.bound / 100 + grace;
            demand(now <= until, "S10", || {
                format!(
                    "{session} lives at {now}, silent since {}, its bound was {:?}",
                    live.since, live.bound
                )
            })?;
        }
        Ok(())
    }

    /// The end of a session is committed.
    ///
    /// # Errors
    /// S5 when it is early; S3 when the session had ended before.
    pub fn on_ended(&mut self, now: Time, session: SessionId, cause: Cause) -> Checked {
        self.live.remove(&session);
        let before = self.ended.insert(session, cause);
        demand(before.is_none(), "S3", || format!("session {session} ends twice"))?;
        if !matches!(cause, Cause::Expired { .. }) {
            return Ok(());
        }
        self.expired += 1;
        let lease = self.leases.get(&session).copied().unwrap_or_default();
        demand(now >= lease, "S5", || {
            format!("session {session} {cause} at {now}, its client's lease lasts until {lease}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_session_that_lives_on_is_seen_unless_leaders_changed_or_were_held_up() {
        let (s, second) = (SessionId::default(), Duration::from_secs(1));
        let at = |ms| Time::from_millis(ms);
        let mut c = SessionsCheck::new(second);
        c.on_opened(at(0), s, 2_000);
        let mut look = |ms, leader: u64| c.look(at(ms), Some((0, leader)), second);
        assert_eq!((look(10, 1), look(4_000, 1)), (Ok(()), Ok(())));
        assert_eq!(look(4_100, 1).unwrap_err().rule, "S10");
        assert_eq!((look(4_200, 2), look(7_000, 2)), (Ok(()), Ok(())), "the next one begins anew");
        c.on_stall(second);
        assert_eq!(c.look(at(8_000), Some((0, 2)), second), Ok(()));
        c.on_renewal(at(9_000), s);
        assert_eq!(c.look(at(12_000), Some((0, 2)), second), Ok(()));
        assert_eq!(c.look(at(13_100), Some((0, 2)), second).unwrap_err().rule, "S10");
        c.on_ended(at(13_200), s, Cause::Closed).unwrap();
        assert_eq!(c.look(at(20_000), Some((0, 2)), second), Ok(()));
    }

    #[test]
    fn a_dead_session_that_lives_on_from_leader_to_leader_is_seen() {
        let (s, second) = (SessionId::default(), Duration::from_secs(1));
        let at = |seconds: u64| Time::from_millis(seconds * 1_000);
        let mut c = SessionsCheck::new(second);
        c.on_opened(at(0), s, 4_000);
        let leader = |term| Some((term as usize % 3, term));
        let mut look =
            |from: u64, upto: u64| (from..upto).find_map(|n| c.look(at(n), leader(n), second).err());
        assert_eq!(look(0, 11), None);
        assert_eq!(look(11, 13).map(|violation| violation.rule), Some("S13"));
        c.on_start();
        assert!(c.look(at(13), leader(13), second).is_err(), "a start forgets little");
        let mut c = SessionsCheck::new(second);
        c.on_opened(at(13), s, 4_000);
        assert_eq!((13..23).find_map(|n| c.look(at(n), leader(n), second).err()), None);
        assert_eq!((23..90).find_map(|n| c.look(at(n), None, second).err()), None, "nobody led");
    }

    #[test]
    fn an_end_is_excused_only_while_it_waits_behind_earlier_entries() {
        let (s, at) = (SessionId::default(), Time::from_millis);
        let sweep = Command::Sweep { releases: 0 };
        // The wait ends with the last entry ahead, or with the first of another leadership.
        for (index, command) in [(9, Some(&sweep)), (5, None)] {
            let mut c = SessionsCheck::new(Duration::from_secs(1));
            let look = |c: &mut SessionsCheck, ms| c.look(at(ms), Some((0, 1)), Duration::ZERO);
            c.on_opened(at(0), s, 2_000);
            assert_eq!((look(&mut c, 0), look(&mut c, 2_500)), (Ok(()), Ok(())));
            c.on_ending(s, LogIndex(9));
            assert_eq!(look(&mut c, 10_000), Ok(()));
            c.on_committed(LogIndex(index), command);
            assert_eq!(look(&mut c, 10_500), Ok(()));
            assert_eq!(look(&mut c, 10_600).unwrap_err().rule, "S10");
        }
    }

    #[test]
    fn only_a_roll_call_that_names_nobody_restarts_the_count_over_leaders() {
        let fails_at = |sessions| {
            let mut c = SessionsCheck::new(Duration::from_secs(1));
            c.on_opened(Time::ZERO, SessionId::default(), 4_000);
            let fails = |c: &mut SessionsCheck, n| {
                c.look(Time::from_millis(n * 1_000), Some((0, n)), Duration::ZERO).is_err()
            };
            assert!(!(0..=5).any(|n| fails(&mut c, n)));
            c.on_committed(LogIndex(9), Some(&Command::Heard { sessions }));
            (6..30).find(|n| fails(&mut c, *n))
        };
        assert_eq!((fails_at(vec![[7; 8]]), fails_at(vec![])), (Some(11), Some(16)));
    }

    #[test]
    fn an_early_expiry_is_seen_and_a_close_is_none() {
        let s = SessionId::default();
        let expired = Cause::Expired { silent_ms: 1 };
        let mut c = SessionsCheck::default();
        c.on_lease(s, Time(100));
        c.on_lease(s, Time(50));
        assert_eq!(c.on_ended(Time(99), s, expired).unwrap_err().rule, "S5");
        let mut c = SessionsCheck::default();
        c.on_lease(s, Time(100));
        assert_eq!(c.on_ended(Time(100), s, expired), Ok(()));
        assert_eq!(c.on_ended(Time(101), s, Cause::Closed).unwrap_err().rule, "S3");
        let mut c = SessionsCheck::default();
        c.on_lease(s, Time(100));
        assert_eq!(c.on_ended(Time(1), s, Cause::Closed), Ok(()));
    }
}
