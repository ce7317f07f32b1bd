//! The session clocks of a leader. They exist only while this node leads and has
//! applied an entry of its own term.
//!
//! A new leader knows of each session under which leadership it was last heard. Since the next one began it has been silent, and
//! that counts ([`crate::replica::leaderships`]): so however often leaders change, the dead go. Nothing else is left of earlier leaderships.
//!
//! Deadlines are kept on *session time*: this node's clock less all stalls credited. Crediting a
//! stall thus moves every deadline at once. Session time stands still during a stall and never goes
//! back, so who is due stays due.
//!
//! A new leader has very many clocks to start, and serves meanwhile: it starts some in each turn, and
//! that of a session which is heard of before its turn comes at once. All of them count from the
//! beginning of the leadership, whenever they are started.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hint::black_box;
use core::time::Duration;

use palisade_machine::Garbage;
use palisade_types::{Mutant, Revision, SessionId, Time};

use crate::lead::Lead;
use crate::lead::sessions::expiry::Suspect;
use crate::replica::Replica;
use crate::table::Table;

/// Clocks that a new leader starts in one turn.
const STARTS_PER_TURN: usize = 1_000;

/// One session as its leader sees it.
#[derive(Clone, Copy, Debug)]
struct Clock {
    /// The deadline, on session time: so much after the session was last heard, or after silence began to count.
    deadline: Time,
    /// What a renewal adds: see [`span`].
    span: Duration,
    /// Renewals that have arrived and are not answered: they hold expiry back.
    unanswered: u32,
    /// The end of this session is appended; it is renewed no more.
    ending: bool,
    /// It was opened or renewed by its token, so its next renewal may come on any connection.
    roams: bool,
    /// A renewal by its token has passed the roll call. This saves the look into the roll.
    is_heard: bool,
    /// It was due at this time, its deadline then, and has not been renewed since: its place in
    /// `overdue`. It has none in `due`.
    suspected: Option<Time>,
}

/// The clocks that a new leader has still to start.
#[derive(Clone, Copy, Debug)]
struct Unstarted {
    /// When the leadership began, on session time: from there they count.
    since: Time,
    /// Those of sessions opened behind this …
    behind: Revision,
    /// … and up to this, where it began.
    upto: Revision,
}

/// All clocks of a shard.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    clocks: Table<SessionId, Clock>,
    /// When to look at a session next; never later than its deadline.
    due: BTreeSet<(Time, SessionId)>,
    /// Those that were due and live still, by the time at which they were.
    overdue: BTreeSet<(Time, SessionId)>,
    credited: Duration,
    unstarted: Option<Unstarted>,
    /// How long before this leadership others had begun, in order.
    before: Vec<(Revision, Duration)>,
}

/// The time within which a silent session is gone, as its client is told: TTL, 1 % for clock rates,
/// slack.
pub(crate) fn bound(ttl_ms: u32, slack: Duration) -> Duration {
    Duration::from_millis(u64::from(ttl_ms) + u64::from(ttl_ms).div_ceil(100)) + slack
}

/// The time after which a silent session is due: half the slack is left for reading what has arrived,
/// for the confirmation and for the log, so that it is gone within its [`bound`].
pub(crate) fn span(ttl_ms: u32, slack: Duration) -> Duration {
    bound(ttl_ms, slack / 2)
}

impl Clocks {
    /// None yet. The seed of the hash changes nothing that can be seen.
    pub(crate) fn new(hash_seed: u64) -> Clocks {
        Clocks { clocks: Table::new(hash_seed), ..Clocks::default() }
    }

    pub(crate) fn session_time(&self, now: Time) -> Time {
        now - self.credited
    }

    /// A leadership begins, with sessions opened up to this: their clocks count from now, and what they have been silent
    /// `before`, by the leaderships that have begun, each so long ago.
    pub(crate) fn begin(&mut self, now: Time, upto: Revision, before: Vec<(Revision, Duration)>) {
        self.unstarted = Some(Unstarted { since: self.session_time(now), behind: Revision(0), upto });
        self.before = before;
    }

    /// How long a session had been silent when this leadership began, at least, that was last heard under another one.
    fn silent_before(&self, heard: Revision) -> Duration {
        let next = self.before.iter().find(|(began, _)| *began > heard);
        next.map_or(Duration::ZERO, |(_, ago)| *ago)
    }

    /// Whether the clock of a session that lives is one of those still to be started.
    pub(crate) fn awaits_start(&self, session: SessionId) -> bool {
        let is_left = |left: Unstarted| left.behind < session.opened && session.opened <= left.upto;
        self.unstarted.is_some_and(is_left) && !self.runs(session)
    }

    /// Whether there are clocks still to be started.
    pub(crate) fn are_starting(&self) -> bool {
        self.unstarted.is_some()
    }

    /// Starts the clock of a session that was there when the leadership began, unless it runs already. `heard`: under which
    /// leadership it was last.
    fn start_late(&mut self, session: SessionId, span: Duration, heard: Revision) {
        if let Some(left) = self.unstarted {
            let rest = span.saturating_sub(self.silent_before(heard));
            self.insert(left.since + rest, session, span);
        }
    }

    /// Starts a clock with its full span, unless it runs already.
    pub(crate) fn start(&mut self, now: Time, session: SessionId, span: Duration) {
        self.insert(self.session_time(now) + span, session, span);
    }

    fn insert(&mut self, deadline: Time, session: SessionId, span: Duration) {
        let clock = Clock {
            deadline,
            span,
            unanswered: 0,
            ending: false,
            roams: false,
            is_heard: false,
            suspected: None,
        };
        if !self.runs(session) {
            self.clocks.insert(session, clock);
            self.due.insert((deadline, session));
        }
    }

    /// The session ended.
    pub(crate) fn remove(&mut self, session: SessionId) {
        // Its place in `due` is dropped when it comes up.
        let known = self.clocks.remove(session);
        if let Some(at) = known.and_then(|c| c.suspected) {
            self.overdue.remove(&(at, session));
        }
    }

    /// Moves every deadline by a stall of this node: silence it could not have heard is no silence.
    pub(crate) fn credit(&mut self, stall: Duration) {
        self.credited += stall;
    }

    /// A renewal arrived. False if the session has no clock or its end is appended. `undead`: see [`Clocks::renew`].
    pub(crate) fn renewal_arrived(&mut self, session: SessionId, undead: bool) -> bool {
        match self.clocks.get_mut(session) {
            Some(c) if !c.ending || undead => {
                c.unanswered += 1;
                true
            }
            _ => false,
        }
    }

    /// A renewal that arrived at `arrived` may be acknowledged: the leadership was confirmed since.
    /// False if the session's end was appended meanwhile.
    ///
    /// `undead` is a bug for the simulator: it is renewed all the same.
    pub(crate) fn renew(&mut self, session: SessionId, arrived: Time, undead: bool) -> bool {
        let heard = self.session_time(arrived);
        let Some(c) = self.clocks.get_mut(session) else { return false };
        c.unanswered = c.unanswered.saturating_sub(1);
        if c.ending && !undead {
            return false;
        }
        c.deadline = c.deadline.max(heard + c.span);
        if let Some(at) = c.suspected.take() {
            self.overdue.remove(&(at, session));
            self.due.insert((c.deadline, session));
        }
        true
    }

    /// How long ago a session was last heard, if its clock runs.
    pub(crate) fn heard_ago(&self, now: Time, session: SessionId) -> Option<Duration> {
        self.clocks.get(session).map(|clock| (self.session_time(now) + clock.span).since(clock.deadline))
    }

    /// Fetches these clocks into the caches together, as [`palisade_machine::Machine::warm`] does with its records.
    pub(crate) fn warm(&self, sessions: impl Iterator<Item = SessionId>) {
        let clocks: Vec<&Clock> = sessions.filter_map(|session| self.clocks.guess(session)).collect();
        black_box(clocks.iter().fold(0, |sum, c| sum ^ c.deadline.0 ^ u64::from(c.roams)));
    }

    /// [`Clocks::renewal_arrived`], for one that came with the session's token.
    pub(crate) fn roaming_renewal_arrived(&mut self, session: SessionId) -> bool {
        self.mark_roaming(session);
        self.renewal_arrived(session, false)
    }

    /// [`Clocks::renew`], for such a one.
    pub(crate) fn renew_roaming(&mut self, session: SessionId, arrived: Time) -> bool {
        if let Some(c) = self.clocks.get_mut(session) {
            c.is_heard = true;
        }
        self.renew(session, arrived, false)
    }

    /// The session is kept by its token, through any connection.
    pub(crate) fn mark_roaming(&mut self, session: SessionId) {
        if let Some(c) = self.clocks.get_mut(session) {
            c.roams = true;
        }
    }

    pub(crate) fn roams(&self, session: SessionId) -> bool {
        self.clocks.get(session).is_some_and(|c| c.roams)
    }

    /// True only if the log says that the session was heard under this leadership.
    pub(crate) fn is_heard(&self, session: SessionId) -> bool {
        self.clocks.get(session).is_some_and(|c| c.is_heard)
    }

    /// The end of this session is appended.
    pub(crate) fn mark_ending(&mut self, session: SessionId) {
        if let Some(c) = self.clocks.get_mut(session) {
            c.ending = true;
        }
    }

    /// Whether an end of this session is appended and not yet applied.
    pub(crate) fn is_ending(&self, session: SessionId) -> bool {
        self.clocks.get(session).is_some_and(|c| c.ending)
    }

    /// Sessions that became due and are not suspected yet. Looks at no more than `most`, of which many
    /// may have been renewed.
    pub(crate) fn take_due(&mut self, now: Time, most: usize) -> Vec<Suspect> {
        let now = self.session_time(now);
        let mut due = Vec::new();
        if self.due.first().is_some_and(|(at, _)| *at <= now) {
            self.warm(
                self.due.iter().take_while(|(at, _)| *at <= now).take(most).map(|(_, session)| *session),
            );
        }
        for _ in 0..most {
            let Some(&(at, session)) = self.due.first() else { break };
            if at > now {
                break;
            }
            self.due.pop_first();
            let Some(c) = self.clocks.get_mut(session) else { continue };
            if c.deadline > now {
                self.due.insert((c.deadline, session));
            } else if !c.ending {
                c.suspected = Some(c.deadline);
                self.overdue.insert((c.deadline, session));
                due.push(Suspect { session, deadline: c.deadline });
            }
        }
        due
    }

    /// How long a suspect has been silent, at least, unless something speaks for it: it was renewed since that
    /// deadline, or a renewal of it has arrived, whose answer puts it under watch again; or its end is
    /// appended, or applied.
    ///
    /// `deaf` is a bug for the simulator: what was heard since the deadline does not count.
    pub(crate) fn silence(&self, now: Time, suspect: Suspect, deaf: bool) -> Option<Duration> {
        let c = self.clocks.get(suspect.session)?;
        let is_silent = c.suspected == Some(suspect.deadline) && c.unanswered == 0;
        ((is_silent || deaf) && !c.ending).then(|| (self.session_time(now) + c.span).since(c.deadline))
    }

    /// When the next session may be due, on this node's clock.
    pub(crate) fn next(&self) -> Time {
        self.due.first().map_or(Time::FAR, |(at, _)| *at + self.credited)
    }

    /// For how long the session that is overdue for longest has been so.
    pub(crate) fn lag(&self, now: Time) -> Duration {
        self.overdue.first().map_or(Duration::ZERO, |(at, _)| self.session_time(now).since(*at))
    }

    /// Whether a session has its clock.
    pub(crate) fn runs(&self, session: SessionId) -> bool {
        self.clocks.get(session).is_some()
    }

    /// Leaves the tables to be freed in steps.
    pub(crate) fn discard(self, garbage: &mut Garbage) {
        garbage.add(self.clocks.into_entries());
        garbage.add(self.due);
        garbage.add(self.overdue);
    }
}

impl Lead {
    /// A new leader: silence counts from now, or from the leadership after the last under which a session was heard.
    pub(crate) fn begin_clocks(&mut self, replica: &Replica, now: Time) {
        let mut before = replica.leaderships.ages(now);
        if replica.config.mutants.has(Mutant::SilenceFromLastHeardTerm) {
            before.iter_mut().for_each(|(began, _)| *began = began.next());
        }
        if replica.config.mutants.has(Mutant::EachLeaderGivesFullTtl) {
            before.clear();
        }
        self.clocks.begin(now, replica.machine.revision(), before);
        self.start_clocks(replica);
    }

    /// Starts some of the clocks that a new leader has still to start.
    pub(crate) fn start_clocks(&mut self, replica: &Replica) {
        let Some(left) = self.clocks.unstarted else { return };
        let mut last = None;
        for session in replica.machine.sessions_after(left.behind).take(STARTS_PER_TURN) {
            let heard = replica.machine.last_heard(session.session);
            self.clocks.start_late(session.session, span(session.ttl_ms, replica.config.expiry_slack), heard);
            last = Some(session.session.opened);
        }
        self.clocks.unstarted = last.filter(|at| *at < left.upto).map(|behind| Unstarted { behind, ..left });
    }

    /// A session is heard of: its clock runs from here on, if it has not come to that yet.
    pub(crate) fn start_clock_of(&mut self, replica: &Replica, session: SessionId) {
        if self.clocks.awaits_start(session)
            && let Some(view) = replica.machine.session(session)
        {
            let heard = replica.machine.last_heard(session);
            self.clocks.start_late(session, span(view.ttl_ms, replica.config.expiry_slack), heard);
        }
    }

    /// The end of a session is appended, whoever ends it: it is renewed no more.
    pub(crate) fn mark_ending(&mut self, replica: &Replica, session: SessionId) {
        self.start_clock_of(replica, session);
        self.clocks.mark_ending(session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Revision, ShardId};

    const S: SessionId = SessionId { shard: ShardId(0), opened: Revision(7) };

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    fn running() -> Clocks {
        let mut c = Clocks::default();
        c.start(at(0), S, SPAN);
        c
    }

    const SPAN: Duration = Duration::from_millis(1000);

    fn due_at(session: SessionId, ms: u64) -> Suspect {
        Suspect { session, deadline: at(ms) }
    }

    #[test]
    fn a_silent_session_becomes_due_once_and_its_silence_is_told() {
        let mut c = running();
        assert!(c.take_due(at(999), 10).is_empty());
        assert_eq!(c.take_due(at(1000), 10), [due_at(S, 1000)]);
        assert!(c.take_due(at(1001), 10).is_empty());
        assert_eq!(c.silence(at(1100), due_at(S, 1000), false), Some(Duration::from_millis(1100)));
    }

    #[test]
    fn a_renewal_counts_from_its_arrival_and_speaks_for_the_session_before_it_is_answered() {
        let mut c = running();
        assert!(c.renewal_arrived(S, false));
        assert_eq!(c.take_due(at(1500), 10), [due_at(S, 1000)]);
        assert_eq!(c.silence(at(1500), due_at(S, 1000), false), None);
        assert!(c.renew(S, at(900), false));
        assert_eq!(c.silence(at(1500), due_at(S, 1000), false), None, "nor after that");
        assert!(c.take_due(at(1899), 10).is_empty());
        assert_eq!(c.take_due(at(1900), 10), [due_at(S, 1900)]);
    }

    #[test]
    fn who_falls_silent_again_is_not_ended_by_what_was_found_before_the_renewal() {
        let mut c = running();
        let old = c.take_due(at(1000), 10)[0];
        assert!(c.renewal_arrived(S, false) && c.renew(S, at(1100), false));
        let new = c.take_due(at(2100), 10)[0];
        assert_eq!(c.silence(at(2200), old, false), None, "its drains and its round are of another deadline");
        assert_eq!(c.silence(at(2200), new, false), Some(Duration::from_millis(1100)));
    }

    #[test]
    fn no_renewal_once_the_end_is_appended() {
        let mut c = running();
        assert!(c.renewal_arrived(S, false));
        let suspect = c.take_due(at(1000), 10)[0];
        c.mark_ending(S);
        assert!(!c.renew(S, at(10), false));
        assert!(!c.renewal_arrived(S, false));
        assert_eq!(c.silence(at(1000), suspect, false), None, "and no second end");
    }

    #[test]
    fn the_lag_is_that_of_the_session_overdue_for_longest_and_returns_to_zero() {
        let mut c = running();
        let other = SessionId { opened: Revision(8), ..S };
        c.start(at(200), other, SPAN);
        assert_eq!(c.lag(at(999)), Duration::ZERO);
        assert_eq!(c.take_due(at(1500), 10), [due_at(S, 1000), due_at(other, 1200)]);
        assert_eq!(c.lag(at(1500)), Duration::from_millis(500));
        c.mark_ending(S);
        assert_eq!(c.lag(at(1600)), Duration::from_millis(600), "until its end is applied");
        c.remove(S);
        assert_eq!(c.lag(at(1600)), Duration::from_millis(400));
        assert!(c.renewal_arrived(other, false) && c.renew(other, at(1600), false));
        assert_eq!(c.lag(at(1700)), Duration::ZERO);
    }

    #[test]
    fn a_stall_moves_every_deadline_and_makes_nobody_due() {
        let mut c = running();
        c.credit(Duration::from_millis(700));
        assert!(c.take_due(at(1699), 10).is_empty());
        assert_eq!(c.next(), at(1700));
        let suspect = c.take_due(at(1700), 10)[0];
        let silent = c.silence(at(1700), suspect, false);
        c.credit(Duration::from_millis(500));
        assert_eq!(
            c.silence(at(2200), suspect, false),
            silent,
            "who was due is due still, and silent for no longer"
        );
    }

    #[test]
    fn a_turn_looks_at_no_more_clocks_than_it_may_though_all_of_them_were_renewed() {
        let mut c = Clocks::default();
        let sessions: Vec<SessionId> = (1..=25).map(|n| SessionId { opened: Revision(n), ..S }).collect();
        for &session in &sessions {
            c.start(at(0), session, SPAN);
            assert!(
                session.opened == Revision(25)
                    || (c.renewal_arrived(session, false) && c.renew(session, at(500), false))
            );
        }
        let found: Vec<usize> = (0..4).map(|_| c.take_due(at(1000), 10).len()).collect();
        assert_eq!(found, [0, 0, 1, 0]);
        assert_eq!(c.next(), at(1500));
    }

    #[test]
    fn clocks_of_a_new_leadership_count_from_its_beginning_whenever_they_are_started() {
        let mut c = Clocks::default();
        let [early, late, new] = [7, 9, 12].map(|n| SessionId { opened: Revision(n), ..S });
        c.begin(at(100), Revision(10), Vec::new());
        assert!(c.awaits_start(early) && c.awaits_start(late) && !c.awaits_start(new));
        c.credit(Duration::from_millis(50));
        c.start_late(late, SPAN, Revision(0));
        assert!(!c.awaits_start(late) && c.renewal_arrived(late, false) && c.renew(late, at(400), false));
        c.start_late(late, SPAN, Revision(0));
        c.start_late(early, SPAN, Revision(0));
        assert_eq!(c.take_due(at(1150), 10), [due_at(early, 1100)], "a full span, and the stall");
        assert_eq!(c.take_due(at(1400), 10), [due_at(late, 1350)], "and its renewal counts");
    }

    #[test]
    fn silence_counts_from_the_leadership_after_the_last_in_which_a_session_was_heard() {
        let mut c = Clocks::default();
        let [first, second, third, fourth] = [1, 2, 3, 4].map(|n| SessionId { opened: Revision(n), ..S });
        let before =
            [(10, 5_000), (20, 700), (30, 0)].map(|(n, ms)| (Revision(n), Duration::from_millis(ms)));
        c.begin(at(100), Revision(30), before.to_vec());
        for (session, heard) in [(first, 0), (second, 10), (third, 20), (fourth, 15)] {
            c.start_late(session, SPAN, Revision(heard));
        }
        assert_eq!(
            c.take_due(at(100), 10),
            [due_at(first, 100)],
            "at once, and the leader looks for it all the same"
        );
        assert_eq!(c.take_due(at(400), 10), [due_at(second, 400), due_at(fourth, 400)]);
        assert_eq!(c.silence(at(450), due_at(second, 400), false), Some(SPAN + Duration::from_millis(50)));
        assert_eq!(c.take_due(at(1_100), 10), [due_at(third, 1_100)]);
        assert!(c.renewal_arrived(first, false) && c.renew(first, at(1_000), false));
        assert_eq!(c.take_due(at(2_000), 10), [due_at(first, 2_000)], "who is heard has its full span");
    }
}
