//! Which clients a node lets in, in which order, and how they learn who leads.
//!
//! When a leader dies, all its clients come to the next one within a moment, and each has until the end of
//! its lease to renew a session there. So the node decides the pace: a client that has greeted waits in line,
//! a few are let in each turn, and whoever has the least time left goes first. A client that cannot be served
//! soon is told when to come again, rather than left to guess. Where the node is full, a client with sessions
//! to keep takes the place of one that has nothing to lose here and can be served by any other node. A client that
//! has neither a session nor any permission makes room for anybody who has one.
//!
//! Clients that are in are told of each new leader, some of them each turn, so that they can wait where they are
//! while there is none.
//!
//! A standby only waits for such news. It has a place while nobody else wants it: it is let in last, and is dismissed
//! for anybody.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;

use palisade_types::time::millis;
use palisade_types::{ConnId, Mutant, Mutants, NodeId, Term, Time};
use palisade_wire::{Errand, Push};

/// How long a client waits in line. Clients give a server one second to greet them.
const PATIENCE: Duration = Duration::from_millis(500);
/// When a client may come again that found the node full, …
const FULL_RETRY: Duration = Duration::from_secs(1);
/// … and one that has sessions to keep.
const SESSION_RETRY: Duration = Duration::from_millis(250);
/// When a standby may come again that found no room. For so long after a dismissal none is let in, or standbys and
/// visitors would take turns in the last places.
const STANDBY_RETRY: Duration = Duration::from_secs(30);
/// A client has shown its sessions by then, or by the end of the lease that its hello names.
const UNKNOWN_PATIENCE: Duration = Duration::from_secs(2);
/// Operators are let in even if the node is full, so many more than it takes clients.
pub const OPERATORS_MAX: usize = 16;
/// Connections looked at in one step of telling who leads, or of checking permissions.
const LOOKS: usize = 256;

/// In which order clients are let in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Operator,
    /// It has sessions to keep, the first until then.
    WithSessions(Time),
    /// It does not say.
    Unknown,
    WithoutSessions,
    Standby,
}

/// The order of the line: by rank, then by arrival.
type QueueKey = (Rank, u64);

#[derive(Clone, Copy, Debug)]
struct Waiting {
    key: QueueKey,
    /// It is known to have a permission.
    is_permitted: bool,
}

#[derive(Clone, Copy, Debug)]
struct Admitted {
    /// It has had a session on this connection.
    has_session: bool,
    /// Its time in [`AdmissionQueue::unproven`].
    proof_due: Time,
    /// The last change of leader that it knows of.
    told: u64,
}

/// What becomes of a client that has greeted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It is let in. Where another is named, that one is closed to make room.
    Enter {
        /// Whom to greet.
        conn: ConnId,
        /// Whom to close: it has no session here.
        instead_of: Option<ConnId>,
    },
    /// There is no room, or not soon.
    TurnAway {
        /// Whom to refuse.
        conn: ConnId,
        /// When it should come again.
        retry_after_ms: u32,
    },
    /// A standby is closed to make room. Whoever needs that comes next.
    Dismiss {
        /// Whom to close.
        conn: ConnId,
        /// When it may come again.
        retry_after_ms: u32,
    },
}

/// The clients of one node: those that wait to be let in, and those that are in.
#[derive(Debug)]
pub struct AdmissionQueue {
    node: NodeId,
    clients_max: usize,
    line: BTreeMap<QueueKey, ConnId>,
    waiting: BTreeMap<ConnId, Waiting>,
    /// Who has greeted, and when, oldest first; some are in or gone by now.
    arrivals: VecDeque<(Time, ConnId)>,
    arrived: u64,
    admitted: BTreeMap<ConnId, Admitted>,
    /// Those admitted that have nothing to lose: they have said so, or their sessions are over.
    without_sessions: BTreeSet<ConnId>,
    /// Those without sessions whose permissions have not been checked under the present access policy.
    unchecked: BTreeSet<ConnId>,
    /// Those without sessions that have no permission either.
    without_permissions: BTreeSet<ConnId>,
    /// Those admitted that may have a session but have shown none, each with the time by which it should.
    unproven: BTreeSet<(Time, ConnId)>,
    /// Those admitted that only stand by.
    standbys: BTreeSet<ConnId>,
    /// No standby is let in before.
    standbys_from: Time,
    /// Operators that came when the node was full. The places they have are kept for them.
    operators: BTreeSet<ConnId>,
    /// The window in which admissions are timed. It begins anew after 128, and when somebody joins an empty line.
    window_start: Time,
    admitted_in_window: u32,
    /// The mean of the last full window.
    time_per_admission: Duration,
    /// The last answer was to somebody who had waited for too long.
    has_turned_away: bool,
    leader: (Term, Option<NodeId>),
    /// That leader is not heard at present: whoever enters is greeted with none.
    is_unheard: bool,
    /// Counts the changes of leader that clients are told of.
    change: u64,
    /// Up to here those admitted have been told of the last change; `None` when all have.
    telling: Option<ConnId>,
    mutants: Mutants,
}

impl AdmissionQueue {
    /// Of a node that takes so many clients.
    pub fn new(node: NodeId, clients_max: usize) -> AdmissionQueue {
        AdmissionQueue {
            node,
            clients_max,
            line: BTreeMap::new(),
            waiting: BTreeMap::new(),
            arrivals: VecDeque::new(),
            arrived: 0,
            admitted: BTreeMap::new(),
            without_sessions: BTreeSet::new(),
            unchecked: BTreeSet::new(),
            without_permissions: BTreeSet::new(),
            unproven: BTreeSet::new(),
            standbys: BTreeSet::new(),
            standbys_from: Time::ZERO,
            operators: BTreeSet::new(),
            window_start: Time::ZERO,
            admitted_in_window: 0,
            time_per_admission: Duration::ZERO,
            has_turned_away: false,
            leader: (Term(0), None),
            is_unheard: false,
            change: 0,
            telling: None,
            mutants: Mutants::NONE,
        }
    }

    /// With bugs, for the simulator.
    #[must_use]
    #[cfg(any(test, feature = "sim"))]
    pub fn with_mutants(self, mutants: Mutants) -> AdmissionQueue {
        AdmissionQueue { mutants, ..self }
    }

    /// A client has greeted: it joins the line.
    pub fn arrive(&mut self, now: Time, conn: ConnId, errand: Option<Errand>) {
        let rank = match errand {
            Some(Errand::Operate) => Rank::Operator,
            Some(Errand::Keep { within_ms }) => {
                Rank::WithSessions(now + Duration::from_millis(u64::from(within_ms)))
            }
            Some(Errand::StandBy) => Rank::Standby,
            Some(Errand::Visit | Errand::Relay { .. }) => Rank::WithoutSessions,
            None => Rank::Unknown,
        };
        self.arrived += 1;
        let key = (rank, self.arrived);
        if self.line.is_empty() {
            (self.window_start, self.admitted_in_window) = (now, 0);
        }
        self.line.insert(key, conn);
        self.waiting.insert(conn, Waiting { key, is_permitted: false });
        self.arrivals.push_back((now, conn));
    }

    /// Whether somebody waits in line.
    pub fn has_line(&self) -> bool {
        !self.line.is_empty()
    }

    /// How many clients wait in line.
    pub fn in_line(&self) -> usize {
        self.line.len()
    }

    /// The next client to be let in or turned away; `None` when nobody waits. How often a driver asks in a turn
    /// is how many it lets in.
    pub fn admit(&mut self, now: Time) -> Option<Admission> {
        // For each that is turned away one is let in: otherwise a crowd that comes again and again would keep the
        // node busy with turning it away.
        let is_next =
            core::mem::take(&mut self.has_turned_away) && !self.mutants.has(Mutant::RejectLongestWaiting);
        if !is_next && let Some(late) = self.take_late(now) {
            self.has_turned_away = true;
            return Some(late);
        }
        let next = match self.mutants.has(Mutant::AdmitSessionsLast) {
            true => self.line.last_key_value(),
            false => self.line.first_key_value(),
        };
        let (&(rank, _), &conn) = next?;
        let is_full = self.is_full();
        if is_full
            && rank != Rank::Standby
            && let Some(dismissal) = self.dismiss(now)
        {
            // Nobody is turned away before the place is taken.
            self.has_turned_away = true;
            return Some(dismissal);
        }
        let waiting = self.leave_line(conn)?;
        if rank == Rank::Standby && (is_full || now < self.standbys_from) {
            return Some(Admission::TurnAway { conn, retry_after_ms: millis(STANDBY_RETRY) as u32 });
        }
        let is_reserved = rank == Rank::Operator && self.operators.len() < OPERATORS_MAX;
        let instead_of = if is_full { self.makes_room(now, waiting) } else { None };
        if is_full && !is_reserved && instead_of.is_none() {
            let pause = if matches!(rank, Rank::WithSessions(_)) { SESSION_RETRY } else { FULL_RETRY };
            return Some(Admission::TurnAway { conn, retry_after_ms: millis(pause) as u32 });
        }
        if let Some(displaced) = instead_of {
            self.closed(displaced);
        }
        self.time_admission(now);
        // It is greeted with the leader of this moment, if there is one.
        let told = self.change - u64::from(self.is_unheard);
        let admitted = Admitted { has_session: false, proof_due: Time::FAR, told };
        self.admitted.insert(conn, admitted);
        match rank {
            Rank::Operator if is_full => drop(self.operators.insert(conn)),
            Rank::Operator | Rank::WithoutSessions => self.has_nothing_to_lose(conn),
            Rank::Unknown => self.expect_session(conn, now + UNKNOWN_PATIENCE),
            Rank::Standby => drop(self.standbys.insert(conn)),
            // A proxy cannot know whether its caller's session exists, so a hello alone keeps no place permanently.
            Rank::WithSessions(until) => self.expect_session(conn, until.max(now + UNKNOWN_PATIENCE)),
        }
        Some(Admission::Enter { conn, instead_of })
    }

    fn has_nothing_to_lose(&mut self, conn: ConnId) {
        self.without_sessions.insert(conn);
        self.unchecked.insert(conn);
    }

    fn expect_session(&mut self, conn: ConnId, due: Time) {
        if let Some(admitted) = self.admitted.get_mut(&conn) {
            admitted.proof_due = due;
            self.unproven.insert((due, conn));
        }
    }

    /// Takes a client off the lists of those that can be closed to make room.
    fn spare(&mut self, conn: ConnId, proof_due: Time) {
        self.without_sessions.remove(&conn);
        self.unchecked.remove(&conn);
        self.without_permissions.remove(&conn);
        self.unproven.remove(&(proof_due, conn));
    }

    /// Forgets what [`AdmissionQueue::check_permissions`] has found.
    pub fn policy_changed(&mut self) {
        self.without_permissions.clear();
        self.unchecked.clone_from(&self.without_sessions);
    }

    /// If the node is full, looks for clients without any permission that can make room for those in line. A driver
    /// calls it once in a turn, before [`AdmissionQueue::admit`].
    pub fn check_permissions(&mut self, has_any: impl Fn(ConnId) -> bool) {
        if !self.is_full() {
            return;
        }
        for _ in 0..LOOKS {
            if self.without_permissions.len() >= self.line.len() {
                break;
            }
            let Some(conn) = self.unchecked.pop_last() else { break };
            self.without_permissions.extend((!has_any(conn)).then_some(conn));
        }
        // Otherwise clients without permissions would take turns in the same places.
        for conn in self.line.values().take(if self.without_permissions.is_empty() { 0 } else { LOOKS }) {
            if let Some(waiting) = self.waiting.get_mut(conn) {
                waiting.is_permitted = waiting.is_permitted || has_any(*conn);
            }
        }
    }

    /// Gives up a standby, if there is one. A driver calls it when the system is short of descriptors or memory.
    pub fn dismiss(&mut self, now: Time) -> Option<Admission> {
        let conn = *self.standbys.last()?;
        self.closed(conn);
        self.standbys_from = now + STANDBY_RETRY;
        Some(Admission::Dismiss { conn, retry_after_ms: millis(STANDBY_RETRY) as u32 })
    }

    /// A client that is in only stands by from now on.
    pub fn stands_by(&mut self, conn: ConnId) {
        if let Some(&admitted) = self.admitted.get(&conn) {
            self.closed(conn);
            self.admitted.insert(conn, Admitted { has_session: false, ..admitted });
            self.standbys.insert(conn);
        }
    }

    /// A client uses this node. If it stood by, it has some time to show its sessions.
    pub fn uses(&mut self, now: Time, conn: ConnId) {
        if self.standbys.remove(&conn) {
            self.expect_session(conn, now + UNKNOWN_PATIENCE);
        }
    }

    /// Who has to leave for such a client: whoever can do as well with another node. A client that does not
    /// say what it comes for may have a session to keep.
    fn makes_room(&self, now: Time, newcomer: Waiting) -> Option<ConnId> {
        let without_permissions = self.without_permissions.last().copied();
        let without_sessions = without_permissions.or(self.without_sessions.last().copied());
        let silent = self.unproven.first().filter(|(due, _)| now >= *due).map(|(_, conn)| *conn);
        match newcomer.key.0 {
            _ if self.mutants.has(Mutant::VisitorsKeepPlaces) => None,
            Rank::WithSessions(_) => without_sessions.or(silent),
            Rank::Unknown => without_sessions,
            Rank::WithoutSessions => without_permissions.filter(|_| newcomer.is_permitted),
            Rank::Operator | Rank::Standby => None,
        }
    }

    /// Whoever has waited for too long would be gone before its turn: it comes again when the line is shorter.
    fn take_late(&mut self, now: Time) -> Option<Admission> {
        while let Some(&(since, conn)) = self.arrivals.front() {
            let is_waiting = self.waiting.contains_key(&conn);
            let is_crowd = self.mutants.has(Mutant::RejectLongestWaiting) && self.line.len() > 4;
            if is_waiting && now < since + PATIENCE && !is_crowd {
                return None;
            }
            self.arrivals.pop_front();
            if is_waiting {
                let ahead = self.line.len() as u32;
                self.leave_line(conn);
                let so_far = now.since(self.window_start) / self.admitted_in_window.max(1);
                let each = self.time_per_admission.max(so_far);
                let each = if self.mutants.has(Mutant::RejectLongestWaiting) { Duration::ZERO } else { each };
                let pause = (each * ahead).clamp(Duration::from_millis(50), FULL_RETRY);
                return Some(Admission::TurnAway { conn, retry_after_ms: millis(pause) as u32 });
            }
        }
        None
    }

    fn leave_line(&mut self, conn: ConnId) -> Option<Waiting> {
        let waiting = self.waiting.remove(&conn)?;
        self.line.remove(&waiting.key);
        Some(waiting)
    }

    /// Measures how long it takes to let one in, over some hundred at a time.
    fn time_admission(&mut self, now: Time) {
        self.admitted_in_window += 1;
        if self.admitted_in_window >= 128 {
            self.time_per_admission = now.since(self.window_start) / self.admitted_in_window;
            (self.window_start, self.admitted_in_window) = (now, 0);
        }
    }

    /// The client has opened a session on this connection, or attached one.
    pub fn keeps(&mut self, conn: ConnId) {
        // The answer may be later than the client's word that it stands by.
        if self.standbys.contains(&conn) {
            return;
        }
        if let Some(admitted) = self.admitted.get_mut(&conn).filter(|admitted| !admitted.has_session) {
            admitted.has_session = true;
            let proof_due = admitted.proof_due;
            self.spare(conn, proof_due);
        }
    }

    /// The last session of this connection is over.
    pub fn keeps_nothing(&mut self, conn: ConnId) {
        if let Some(admitted) = self.admitted.get_mut(&conn).filter(|admitted| admitted.has_session) {
            admitted.has_session = false;
            if !self.operators.contains(&conn) {
                self.has_nothing_to_lose(conn);
            }
        }
    }

    /// The connection is closed.
    pub fn closed(&mut self, conn: ConnId) {
        self.leave_line(conn);
        if let Some(admitted) = self.admitted.remove(&conn) {
            self.spare(conn, admitted.proof_due);
            self.standbys.remove(&conn);
            self.operators.remove(&conn);
        }
    }

    /// Whether the node takes no more clients but by closing others.
    pub fn is_full(&self) -> bool {
        self.places_left() == 0
    }

    /// The limit on clients.
    pub fn clients_max(&self) -> usize {
        self.clients_max
    }

    /// How many clients more would have room.
    pub fn places_left(&self) -> usize {
        (self.clients_max + self.operators.len()).saturating_sub(self.admitted.len())
    }

    /// How many clients are in, without the standbys.
    pub fn clients(&self) -> usize {
        self.admitted.len() - self.standbys.len()
    }

    /// How many standbys are in.
    pub fn standbys(&self) -> usize {
        self.standbys.len()
    }

    /// Takes note of who leads. Clients are told when there is a new leader, and when this node no longer is one: what
    /// was attached here is void then.
    pub fn note_leader(&mut self, term: Term, leader: Option<NodeId>) {
        if self.mutants.has(Mutant::LeaderNotAnnounced) {
            return;
        }
        let before = self.leader;
        let was_unheard = core::mem::replace(&mut self.is_unheard, before.1.is_some() && leader.is_none());
        if before == (term, leader) {
            if was_unheard {
                // It is back: those who have entered or asked meanwhile do not know it.
                self.telling = Some(ConnId(0));
            }
            return;
        }
        let has_ended = before.1 == Some(self.node);
        if leader.is_none() && !has_ended {
            // Nobody leads yet: whoever waits here has nothing to do.
            return;
        }
        (self.leader, self.is_unheard) = ((term, leader), false);
        self.change += 1;
        self.telling = Some(ConnId(0));
    }

    /// A client has asked who leads, and the answer named nobody. It now waits for news, even of the leader it knew.
    pub fn answered_no_leader(&mut self, conn: ConnId) {
        // Any other leader, and any leadership of this node, is a change that all clients are told of.
        if self.leader.1.is_some_and(|leader| leader != self.node)
            && let Some(admitted) = self.admitted.get_mut(&conn)
        {
            admitted.told = admitted.told.min(self.change - 1);
            // The leader may be back before `note_leader` has seen it missing.
            self.is_unheard = true;
        }
    }

    /// Whether some clients do not know yet who leads.
    pub fn is_telling(&self) -> bool {
        self.telling.is_some()
    }

    /// Those of the next clients that are to be told who leads, and what they are told.
    pub fn tell(&mut self) -> (Push, alloc::vec::Vec<ConnId>) {
        let news = Push::LeaderChanged { term: self.leader.0, leader: self.leader.1 };
        let mut to = alloc::vec::Vec::new();
        let Some(from) = self.telling else { return (news, to) };
        let mut looked = 0;
        for (&conn, admitted) in self.admitted.range_mut((Excluded(from), Unbounded)).take(LOOKS) {
            looked += 1;
            self.telling = Some(conn);
            if admitted.told < self.change {
                to.push(conn);
            }
            admitted.told = self.change;
        }
        if looked < LOOKS {
            self.telling = None;
        }
        (news, to)
    }
}

#[cfg(test)]
mod tests;
