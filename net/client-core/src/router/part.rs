//! The *part* of a session in one shard. To its shard it is an ordinary session: it is opened under a token, renewed in
//! time, attached again on every link, and lost when its deadline passes.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet};
use palisade_types::limits::TTL_DEFAULT;
use palisade_types::time::millis;
use palisade_types::{Key, Refusal, Reply, RequestId, SessionId, SessionToken, Ticket, Time};
use palisade_wire::Request;

use super::outbox::{Item, Outbox, PartId, Subject};
use crate::api::{ClaimId, Event, LostReason, SessionSpec, WriteId};
use crate::io::LinkError;
use crate::retry::{Attempts, cluster_is_full, is_access_limit};

/// How much before the end of its lease a session counts as lost: a tenth of the TTL, at most 1 s.
pub fn margin(ttl: Duration) -> Duration {
    (ttl / 10).min(Duration::from_secs(1))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The open is not answered.
    Opening,
    /// The part counts as open once a renewal is acknowledged. Either the answer to the open came so late that a renewal
    /// is due already, or the part joins others.
    Confirming,
    /// Open, as far as the deadline goes.
    Live,
}

/// A part that is being added to a session. It sends no claim before it is open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Joining {
    /// The session's deadline, which the part's must reach first, because a watchdog may already count on it. `None` until
    /// the session is open.
    pub(super) must_reach: Option<Time>,
    /// When those who wait for the part are refused. Nothing else would end their wait, because the session lives on.
    pub(super) give_up_at: Time,
}

/// What has happened to a part that concerns its whole session.
#[derive(Debug)]
pub(super) enum Change {
    Opened,
    Renewed,
    Ended(LostReason),
    /// It has not joined in time.
    TimedOut,
    /// Its shard does not let it join.
    Refused(Refusal),
}

#[derive(Debug)]
pub(super) struct Part {
    pub(super) name: PartId,
    pub(super) token: SessionToken,
    phase: Phase,
    pub(super) joining: Option<Joining>,
    /// The caller wants the session closed.
    pub(super) is_closing: bool,
    /// The caller wants the session kept.
    pub(super) renews: bool,
    pub(super) id: Option<SessionId>,
    pub(super) ttl: Duration,
    gone_within: Duration,
    short_ttl: bool,
    /// When the open was first sent.
    pub(super) first_sent: Option<Time>,
    /// When the last acknowledged renewal, or the first attempt at the open, was sent.
    lease_start: Time,
    /// The present link has presented the token.
    pub(super) is_attached: bool,
    /// Of the open, attach or close.
    attempts: Attempts,
    /// When to send the next renewal. `FAR` while it is not attached.
    pub(super) renew_at: Time,
    /// It was attached since its last renewal was sent.
    pub(super) is_back: bool,
    last_ticket: u64,
    pub(super) claims: BTreeSet<ClaimId>,
    pub(super) tickets: BTreeMap<Ticket, ClaimId>,
    pub(super) writes: BTreeSet<WriteId>,
    /// The ephemeral keys that its caller knows it to have, and those that it has tried to register.
    pub(super) keys: BTreeSet<Key>,
    pub(super) has_registered: bool,
    pub(super) timer: Time,
    /// Its slot in the expiries of its shard.
    pub(super) expiry: Time,
}

impl Part {
    pub(super) fn new(name: PartId, ttl: Duration, token: SessionToken, joining: Option<Joining>) -> Part {
        Part {
            name,
            token,
            phase: Phase::Opening,
            joining,
            is_closing: false,
            renews: true,
            id: None,
            ttl: if ttl.is_zero() { TTL_DEFAULT } else { ttl },
            gone_within: Duration::ZERO,
            short_ttl: false,
            first_sent: None,
            lease_start: Time::ZERO,
            is_attached: false,
            attempts: Attempts::default(),
            renew_at: Time::FAR,
            is_back: false,
            last_ticket: 0,
            claims: BTreeSet::new(),
            tickets: BTreeMap::new(),
            writes: BTreeSet::new(),
            keys: BTreeSet::new(),
            has_registered: false,
            timer: Time::FAR,
            expiry: Time::FAR,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.phase == Phase::Live && !self.is_closing
    }

    /// When it counts as lost, if it is open.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.is_open().then(|| self.lease_deadline())
    }

    fn lease_deadline(&self) -> Time {
        self.lease_start + (self.ttl - margin(self.ttl))
    }

    /// How long it is until a renewal is due, even while the part is not attached.
    pub(super) fn until_renewal(&self, now: Time) -> Duration {
        (self.lease_start + self.ttl / 3).since(now)
    }

    /// When a part that cannot be closed has expired by itself.
    fn lease_end(&self) -> Time {
        self.first_sent.map_or(Time::ZERO, |first| first.max(self.lease_start)) + self.ttl
    }

    /// Its id, if its claims and writes may be sent.
    pub(super) fn usable_id(&self) -> Option<SessionId> {
        self.id.filter(|_| self.is_open() && self.is_attached)
    }

    pub(super) fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    /// The event that tells of a session with this as its first part.
    pub(super) fn opened_event(&self) -> Option<Event> {
        let Part { ttl, gone_within, short_ttl, .. } = *self;
        Some(Event::SessionOpened {
            handle: self.name.session,
            session: self.id?,
            ttl,
            gone_within,
            short_ttl,
        })
    }

    /// The next time it has something to do by itself. What is due already is done, or waits for a link.
    pub(super) fn next_time(&self, now: Time) -> Time {
        let end = match (self.is_closing, self.phase) {
            (true, _) => self.lease_end(),
            (false, Phase::Live) => self.lease_deadline(),
            (false, _) => self.joining.map_or(Time::FAR, |joining| joining.give_up_at),
        };
        let renews = self.renews && !self.is_closing && self.renew_at > now;
        end.min(if renews { self.renew_at } else { Time::FAR }).min(self.attempts.pause_end(now))
    }

    /// Whether its time is over.
    pub(super) fn overdue(&self, now: Time) -> Option<Change> {
        if self.is_closing {
            return (now >= self.lease_end()).then_some(Change::Ended(LostReason::Closed));
        }
        if self.deadline().is_some_and(|deadline| now >= deadline) {
            return Some(Change::Ended(LostReason::DeadlinePassed));
        }
        self.joining.filter(|joining| now >= joining.give_up_at).map(|_| Change::TimedOut)
    }

    pub(super) fn queue(&self, out: &mut Outbox) {
        match self.is_open() {
            true => out.queue_upkeep(self.name.shard, Item::Part(self.name)),
            false => out.queue(self.name.shard, Item::Part(self.name)),
        }
    }

    /// Its claims and writes can be sent from now on. Writes go first, because a release would void its holder's.
    fn queue_work(&self, out: &mut Outbox) {
        self.writes.iter().for_each(|write| out.queue_upkeep(self.name.shard, Item::Write(*write)));
        self.claims.iter().for_each(|claim| out.queue_upkeep(self.name.shard, Item::Claim(*claim)));
    }

    pub(super) fn detach(&mut self) {
        (self.is_attached, self.attempts.in_flight, self.renew_at) = (false, None, Time::FAR);
    }

    /// The node does not know the token after all. It is presented again after a pause, so that a node that never
    /// remembers it is not asked without end.
    pub(super) fn not_attached(&mut self, out: &mut Outbox) {
        if ::core::mem::take(&mut self.is_attached) {
            (self.renew_at, self.attempts.not_before) = (Time::FAR, out.now() + out.pause(None, 0));
        }
    }

    /// Sends the leader what the part needs: open, attach or close.
    pub(super) fn send(&mut self, out: &mut Outbox, spec: &SessionSpec) {
        if !self.attempts.is_due(out.now()) {
            return;
        }
        let request = match self.id {
            None => {
                self.first_sent.get_or_insert(out.now());
                Request::OpenSession {
                    token: self.token,
                    ttl_ms: u32::try_from(millis(spec.ttl)).unwrap_or(u32::MAX),
                    owner: spec.owner.clone(),
                    incarnation: spec.incarnation.clone(),
                }
            }
            Some(session) if !self.is_attached => Request::Attach { token: self.token, session },
            Some(session) if self.is_closing => Request::CloseSession { session },
            Some(_) => return,
        };
        self.attempts.in_flight = Some(out.send(self.name.shard, Subject::Part(self.name), &request));
    }

    /// Takes the answer to open, attach or close.
    pub(super) fn reply(
        &mut self,
        out: &mut Outbox,
        request: RequestId,
        reply: Reply,
    ) -> Result<Option<Change>, LinkError> {
        let (now, counts) = (out.now(), self.attempts.answered(request));
        let change = match reply {
            Reply::Refused(refusal) => return Ok(counts.then(|| self.refused(out, refusal)).flatten()),
            Reply::Opened { session, ttl_ms: ttl_ms @ 1.., gone_within_ms, short_ttl } => {
                (self.id, self.is_attached, self.short_ttl) = (Some(session), true, short_ttl);
                self.ttl = Duration::from_millis(u64::from(ttl_ms));
                self.gone_within = Duration::from_millis(gone_within_ms);
                self.opened(out)
            }
            Reply::Attached { session, .. } if self.id == Some(session) => {
                (self.is_attached, self.is_back, self.renew_at) = (true, true, now);
                self.queue_work(out);
                None
            }
            Reply::SessionClosed { session } if self.id == Some(session) => {
                Some(Change::Ended(LostReason::Closed))
            }
            _ => return Err(LinkError::wrong_answer()),
        };
        if counts {
            self.attempts.refused = 0;
        }
        self.queue(out);
        Ok(change)
    }

    fn opened(&mut self, out: &mut Outbox) -> Option<Change> {
        let now = out.now();
        self.lease_start = self.first_sent.unwrap_or(now);
        self.renew_at = self.lease_start + self.ttl / 3;
        if self.joining.is_some() {
            // An earlier attempt that is forgotten here may have opened it, and a repeated open renews nothing.
            (self.lease_start, self.renew_at) = (Time::ZERO, now);
        }
        self.phase = Phase::Confirming;
        if self.renew_at > now { self.go_live(out) } else { None }
    }

    fn go_live(&mut self, out: &mut Outbox) -> Option<Change> {
        (self.phase, self.joining) = (Phase::Live, None);
        self.queue_work(out);
        self.is_open().then_some(Change::Opened)
    }

    fn refused(&mut self, out: &mut Outbox, refusal: Refusal) -> Option<Change> {
        let is_opening = self.phase == Phase::Opening && !self.is_closing;
        match refusal {
            // The session that this token has opened is over already.
            Refusal::SessionEnded { cause, .. } => return Some(Change::Ended(LostReason::Ended(cause))),
            Refusal::NotAttached { .. } => self.not_attached(out),
            _ if is_opening
                && self.joining.is_some()
                && (refusal.is_final() || cluster_is_full(&refusal)) =>
            {
                return Some(Change::Refused(refusal));
            }
            _ if refusal.is_final() || is_access_limit(&refusal) => {
                return Some(Change::Ended(LostReason::Refused(refusal)));
            }
            _ => {}
        }
        out.postpone(&mut self.attempts, Some(&refusal));
        if is_opening && cluster_is_full(&refusal) {
            out.emit(Event::SessionDelayed { handle: self.name.session, refusal });
        }
        self.queue(out);
        None
    }

    /// A renewal that was sent at this time is acknowledged.
    pub(super) fn renewed(&mut self, out: &mut Outbox, sent: Time) -> Option<Change> {
        self.lease_start = self.lease_start.max(sent);
        let deadline = self.lease_deadline();
        match (self.phase, self.joining) {
            (Phase::Live, _) => return self.is_open().then_some(Change::Renewed),
            (Phase::Opening, _) | (_, Some(Joining { must_reach: None, .. })) => {}
            // If the next renewal were as slow, it would come too late, so the caller would get a dying session.
            _ if out.now() + self.ttl / 3 >= deadline => {}
            (_, Some(Joining { must_reach: Some(least), .. })) if deadline < least => {
                self.renew_at = out.now()
            }
            _ => return self.go_live(out),
        }
        None
    }
}
