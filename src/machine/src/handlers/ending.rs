//! How sessions open and end, and what becomes of the keys of those that ended.

use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::Need;
use palisade_types::history::Outage;
use palisade_types::limits::{
    RELEASES_PER_ENTRY, SESSION_COST, TTL_DEFAULT, TTL_MAX, TTL_MIN, is_for_cleanup,
};
use palisade_types::{
    Caller, Cause, ClusterVersion, Happened, LimitKind, Mutant, Name, Refusal, Reply, SessionId,
    SessionToken, Ticket, TransitionKind,
};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Effect, Machine};
use crate::queries::details::leads_to_quarantine;
use crate::records::claims::State;
use crate::records::ended::EndedSession;
use crate::records::history::Death;
use crate::records::open::Open;
use crate::records::past::When;
use crate::records::session::{Life, Session};
use crate::records::tickets::Tickets;

impl Machine {
    /// Opens a session, or finds the one that this token has opened. `tags`: owner, incarnation.
    pub(crate) fn open_session(
        &mut self,
        at: When,
        caller: Arc<Caller>,
        token: SessionToken,
        ttl_ms: u32,
        tags: [Option<&str>; 2],
        effects: &mut Vec<Effect>,
    ) {
        if let Some(slot) = self.sessions.find_token(token) {
            let session = self.id(self.sessions.records[slot].opened);
            let reply = self
                .take_over(&caller, session, token)
                .map_or_else(Reply::Refused, |ttl_ms| opened(session, ttl_ms));
            return effects.push(Effect::Reply(reply));
        }
        if let Some(ended) = self.ended.spender_of(token) {
            let refusal = Refusal::SessionEnded { session: self.id(ended.opened), cause: ended.cause };
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        if let Some(refusal) = self.no_session(&caller, tags[1]) {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        let ttl_ms = if ttl_ms == 0 { TTL_DEFAULT.as_millis() as u32 } else { ttl_ms };
        if !(TTL_MIN.as_millis()..=TTL_MAX.as_millis()).contains(&u128::from(ttl_ms)) {
            let reason = "the TTL must be between 500 ms and 1 h";
            return effects.push(Effect::Reply(Reply::Refused(Refusal::bad_request(reason))));
        }
        if let Some(refusal) = self.refuse_ttl(ttl_ms) {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        if self.sessions.live() >= self.limits.sessions as usize {
            let refusal = LimitKind::Sessions.exceeded(self.limits.sessions);
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        let tag_bytes: usize = tags.iter().flatten().map(|tag| tag.len()).sum();
        // Deleting a key needs a session, so a full state must not refuse one. Their number has its own limit.
        if !self.has_budgets()
            && let Some(refusal) = self.over_quota(SESSION_COST + tag_bytes as u64)
        {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        let [owner, incarnation] =
            tags.map(|tag| tag.map(|t| Name::new(t).expect("checked when the command was decoded")));
        let slot = self.sessions.insert(Session {
            opened: at.revision,
            open: Open::default(),
            tickets: Tickets::default(),
            life: Life::Live { ttl_ms, values: 0 },
            token,
            owner,
            incarnation,
        });
        if (ClusterVersion::REPEATS..ClusterVersion::TTL_LIMIT).contains(&self.version) {
            self.seen_ttl_ms = self.seen_ttl_ms.max(ttl_ms);
        }
        self.access.assign(slot, caller);
        self.join_account(slot);
        self.roll.hear(at.revision);
        self.tell_session(slot, Happened::SessionOpened { ttl_ms });
        let session = self.id(at.revision);
        effects.push(Effect::Reply(opened(session, ttl_ms)));
        effects.push(Effect::SessionOpened { session, ttl_ms });
    }

    /// Why the access document refuses a caller one more session.
    fn no_session(&self, caller: &Caller, incarnation: Option<&str>) -> Option<Refusal> {
        let is_cleanup = self.version >= ClusterVersion::ACCOUNTS && is_for_cleanup(incarnation);
        match self.must(caller, Need::Session) {
            Ok(rights) => self.access.over_sessions(caller.name(), rights?.bounds(), is_cleanup),
            Err(refusal) => Some(refusal),
        }
    }

    /// Takes a session out of the live set, withdraws its waits, releases up to `release_now` of its
    /// keys (at most 50), those that others wait for first, and puts the rest in the backlog.
    pub(crate) fn end_session(
        &mut self,
        at: When,
        session: SessionId,
        cause: Cause,
        outage: Option<Outage>,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) {
        let Some(slot) = self.find_session(session) else {
            let reply = match self.ended(session) {
                Some(Cause::Closed) => Reply::SessionClosed { session },
                _ => self.not_live(session),
            };
            return effects.push(Effect::Reply(reply));
        };
        effects.push(Effect::Reply(Reply::SessionClosed { session }));
        self.note_death(at, slot, cause, outage);
        self.end_live(at, slot, cause, release_now, effects);
    }

    /// Ends a session that lives; the reply is the caller's.
    pub(crate) fn end_live(
        &mut self,
        at: When,
        slot: Slot,
        cause: Cause,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) {
        let session = self.id(self.sessions.records[slot].opened);
        effects.push(Effect::SessionEnded { session, cause });
        self.tell_session(slot, Happened::SessionEnded { cause });
        let Session { token, ref open, ref tickets, .. } = self.sessions.records[slot];
        let frees_token = open.is_empty() && tickets.count() == 0 && self.may_free_token(cause);
        self.count_session(slot, -1);
        self.sessions.mark_ended(slot, cause);
        self.count_session(slot, 1);
        self.roll.strike_off(session.opened);
        self.ended.push(
            EndedSession { opened: session.opened, token, cause, frees_token },
            self.limits.ended_sessions,
        );
        self.lost.remove(&session.opened);
        self.receipts.remove(&session.opened);
        if !self.mutants.has(Mutant::GrantToEndedSession) {
            for lock in self.withdraw_waits(slot) {
                self.admit(at, lock, effects);
            }
        }
        self.quarantine(slot, cause);
        let budget = self.release_some(at, slot, cause, release_now, effects);
        if !self.mutants.has(Mutant::KeyOutlivesSession) {
            self.drop_values(session.opened, cause, budget);
        }
    }

    /// Any end but an expiry is somebody's decision, which a late open must not undo.
    pub(crate) fn may_free_token(&self, cause: Cause) -> bool {
        matches!(cause, Cause::Expired { .. }) && self.version >= ClusterVersion::REPEATS
    }

    /// Takes a dead session out of every queue, before any key is released: one of its own keys
    /// might be what it waits for under another ticket. Returns the keys it waited for.
    pub(crate) fn withdraw_waits(&mut self, slot: Slot) -> Vec<Slot> {
        let mut left = Vec::new();
        let open = core::mem::take(&mut self.sessions.records[slot].open);
        let mut kept = Open::default();
        kept.held = open.held;
        for (ticket, claim) in open.iter() {
            if self.claims.records[claim].state != State::Queued {
                kept.add(ticket, claim);
                continue;
            }
            self.leave_queue(claim);
            left.push(self.remove_claim(claim).lock);
        }
        self.sessions.records[slot].open = kept;
        left
    }

    /// Closes the keys of a dead session that asked for that, until somebody who knows says otherwise.
    fn quarantine(&mut self, slot: Slot, cause: Cause) {
        if !leads_to_quarantine(cause) || self.mutants.has(Mutant::SkipQuarantine) {
            return;
        }
        let Machine { sessions, claims, .. } = self;
        let mut closed = 0;
        for (_, claim) in sessions.records[slot].open.iter() {
            let record = &claims.records[claim];
            if record.state == State::Held && record.guards_work() {
                claims.set_quarantined(claim, true);
                closed += 1;
            }
        }
        if closed > 0 {
            sessions.quarantine(slot);
        }
    }

    /// Releases what a dead session has in quarantine: it is known to be dead.
    pub(crate) fn release_quarantined(
        &mut self,
        at: When,
        slot: Slot,
        cause: Cause,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) {
        let Machine { sessions, claims, .. } = self;
        let session = &mut sessions.records[slot];
        session.life = Life::Ended(cause);
        let opened = session.opened;
        sessions.end_quarantine(opened);
        for (_, claim) in sessions.records[slot].open.iter() {
            if claims.records[claim].state == State::Quarantined {
                claims.set_quarantined(claim, false);
            }
        }
        self.release_some(at, slot, cause, release_now, effects);
    }

    /// Releases some of the keys of a session that has ended, at most 50; the rest joins the backlog.
    /// Returns how many more it might have released.
    fn release_some(
        &mut self,
        at: When,
        slot: Slot,
        cause: Cause,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) -> u32 {
        let mut budget = release_now.min(RELEASES_PER_ENTRY);
        let held = |&(_, claim): &(Ticket, Slot)| {
            matches!(self.claims.records[claim].state, State::Held | State::Offered)
        };
        let keys: Vec<Slot> = self.sessions.records[slot].open.iter().filter(held).map(|c| c.1).collect();
        if self.sessions.records[slot].open.is_empty() {
            self.sessions.records.remove(slot);
            self.access.forget(slot);
            return budget;
        }
        let is_wanted = |&claim: &Slot| self.is_wanted(&self.claims.records[claim]);
        let (wanted, unwanted): (Vec<Slot>, Vec<Slot>) = keys.into_iter().partition(is_wanted);
        for claim in wanted.into_iter().chain(unwanted) {
            if budget > 0 {
                budget -= 1;
                self.end_hold(at, claim, TransitionKind::SessionEnded(cause), effects);
            } else {
                self.defer_release(claim);
            }
        }
        budget
    }

    /// Goes on where entries had no room: lets in waiters that may share their key, and releases keys
    /// from the backlog, at most 50: those that others wait for first, then the other locks, then
    /// ephemeral keys.
    pub(crate) fn sweep(&mut self, at: When, releases: u32, effects: &mut Vec<Effect>) {
        while let Some(&lock) = self.due.front() {
            self.admit(at, lock, effects);
            if self.due.front() == Some(&lock) {
                break;
            }
        }
        for _ in 0..releases.min(RELEASES_PER_ENTRY) {
            let list = if self.wanted.len > 0 { &mut self.wanted } else { &mut self.unwanted };
            let claim = list.head;
            if claim == NONE {
                self.sweep_value();
                continue;
            }
            self.claims.unlink(list, claim);
            let owner = &self.sessions.records[self.claims.records[claim].session];
            let cause = owner.ended().expect("only keys of ended sessions are in the backlog");
            self.end_hold(at, claim, TransitionKind::SessionEnded(cause), effects);
        }
    }

    /// A session is about to end. The release of its last key forgets this.
    pub(crate) fn note_death(&mut self, at: When, session: Slot, cause: Cause, outage: Option<Outage>) {
        let session = &self.sessions.records[session];
        if session.open.held > 0 && leads_to_quarantine(cause) {
            self.deaths.insert(session.opened, Death { cause, stamp: at.clock_ms, outage });
        }
    }
}

/// How soon a silent session is gone, and whether that is soon, is for the shard to fill in: it has
/// the clock.
fn opened(session: SessionId, ttl_ms: u32) -> Reply {
    Reply::Opened { session, ttl_ms, gone_within_ms: 0, short_ttl: false }
}
