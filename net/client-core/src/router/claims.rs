//! Claims to locks. A claim is asked for under a ticket until the answer is known, and given up until that is known too.

use ::core::num::NonZeroU16;
use ::core::time::Duration;
use alloc::boxed::Box;
use palisade_types::time::millis;
use palisade_types::{
    Class, Fence, Mode, Name, Note, Outcome, PoolSize, Refusal, Reply, RequestId, SessionId, ShardId,
    Signature, SlotRun, Ticket, Time,
};
use palisade_wire::{ClaimConflict, Keys, Push, Request, Wait};

use super::outbox::{Item, Outbox, PartId, RegistrationId, Subject, Table};
use super::part::Part;
use super::parts::Parts;
use super::registry::Registry;
use crate::api::{AcquireSpec, ClaimId, ClaimResult, Conflict, Event, LostReason, SessionHandle};
use crate::channel::ConnectionId;
use crate::io::LinkError;
use crate::retry::{Attempts, cluster_is_full, is_hopeless};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The acquire is to be sent, or is not answered on this link.
    Asking,
    /// It stands in the queue, as this link has said. The grant will be pushed.
    Queued,
    Held,
    /// Its time to wait has run out. The cancel is to be sent, or is not answered.
    TimingOut,
    /// It holds the key under this ticket, and asks for a shared grant under another.
    Downgrading {
        holds: Ticket,
    },
    /// It is given up. The release is to be sent, or is not answered. The caller may want to know when it is.
    Releasing {
        report: bool,
    },
}

/// What a claim asks for, beyond its [`AcquireSpec`].
#[derive(Clone, Debug)]
pub(super) enum Kind {
    Lock,
    /// The slot of a job, and its tries.
    Once(Name, NonZeroU16),
    /// A place in a pool, which gets this size if it is new.
    Place(PoolSize),
    /// The membership in such a pool.
    Member {
        size: PoolSize,
        max_places: PoolSize,
    },
    /// A step of the reservation with this ID.
    Step(Name),
}

#[derive(Debug)]
pub(super) struct Claim {
    pub(super) part: PartId,
    /// Drawn when the claim is first sent.
    pub(super) ticket: Option<Ticket>,
    pub(super) spec: AcquireSpec,
    kind: Kind,
    phase: Phase,
    /// Of its last grant, if the cluster signs.
    pub(super) signature: Option<Signature>,
    /// What came with its last grant.
    pub(super) note: Option<Note>,
    /// An offer came while its request was not answered. A place in the queue that comes next is out of date.
    is_offered: bool,
    /// It is queued, and has yet to send the `Await` that makes its turn an offer.
    wants_offer: bool,
    attempts: Attempts,
    /// Of its key for its resource, once that has been asked for.
    registration: Option<RegistrationId>,
    /// The leader has pushed a conflict, and the caller has been told.
    is_warned: bool,
    /// It is given up because its maximum hold time is over.
    is_overheld: bool,
    /// When its time to wait runs out.
    deadline: Time,
    timer: Time,
}

impl Claim {
    /// Its shard is set when it is added to its session.
    pub(super) fn new(now: Time, session: SessionHandle, spec: AcquireSpec, kind: Kind) -> Claim {
        let deadline = match spec.wait {
            Wait::Millis(ms) => now + Duration::from_millis(u64::from(ms)),
            Wait::No | Wait::Forever => Time::FAR,
        };
        Claim {
            part: PartId { shard: ShardId(0), session },
            ticket: None,
            spec,
            kind,
            phase: Phase::Asking,
            signature: None,
            note: None,
            is_offered: false,
            wants_offer: false,
            attempts: Attempts::default(),
            registration: None,
            is_warned: false,
            is_overheld: false,
            deadline,
            timer: Time::FAR,
        }
    }

    /// Whether its caller holds the key, or waits for it in the queue or on the way there.
    pub(super) fn holds_or_waits(&self) -> bool {
        self.is_granted() || self.waits() && self.spec.wait != Wait::No
    }

    pub(super) fn is_granted(&self) -> bool {
        matches!(self.phase, Phase::Held | Phase::Downgrading { .. })
    }

    /// The part and the ticket of a claim that holds its key.
    pub(super) fn held(&self) -> Option<(PartId, Ticket)> {
        (self.phase == Phase::Held).then_some((self.part, self.ticket?))
    }

    pub(super) fn awaits_answer(&self) -> bool {
        self.ticket.is_some() && matches!(self.phase, Phase::Asking | Phase::TimingOut)
    }

    fn waits(&self) -> bool {
        matches!(self.phase, Phase::Asking | Phase::Queued)
    }

    /// Whether the caller has heard of a conflict, or gets its answer from a registration. It is told only once.
    fn is_checked(&self) -> bool {
        self.is_warned || self.registration.is_some()
    }

    fn is_reported(&self) -> bool {
        self.phase != Phase::Releasing { report: false }
    }

    fn request(&self, now: Time, session: SessionId, ticket: Ticket) -> Request {
        match self.phase {
            Phase::TimingOut => return Request::Cancel { session, ticket },
            Phase::Releasing { .. } if self.is_overheld => {
                return Request::ReleaseOverheld { session, ticket };
            }
            Phase::Releasing { .. } => return Request::Release { session, ticket },
            Phase::Downgrading { holds } => return Request::Downgrade { session, ticket, holds },
            Phase::Asking | Phase::Queued | Phase::Held => {}
        }
        let AcquireSpec { key, class, resource, mode, on_death, value, mut wait } = self.spec.clone();
        if let Wait::Millis(most) = wait {
            let left = u32::try_from(millis(self.deadline.since(now))).unwrap_or(most);
            wait = Wait::Millis(left.clamp(1, most.max(1)));
        }
        match (self.kind.clone(), value) {
            (Kind::Once(slot, tries), _) => Request::OnceOnOffer { session, ticket, key, slot, tries, wait },
            (Kind::Place(size), _) => {
                Request::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death }
            }
            (Kind::Member { size, max_places }, _) => {
                Request::JoinPool { session, ticket, key, class, resource, size, max_places }
            }
            (Kind::Step(id), _) => {
                let reservation = Box::new(id);
                Request::AcquireStep {
                    session,
                    ticket,
                    key,
                    class,
                    resource,
                    mode,
                    wait,
                    on_death,
                    reservation,
                }
            }
            (_, Some(value)) if class == Class::Election => {
                Request::Campaign { session, ticket, key, value, wait }
            }
            _ => Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death },
        }
    }

    /// Begins another phase, and queues its request if it has one.
    fn turn_to(&mut self, out: &mut Outbox, id: ClaimId, phase: Phase) {
        (self.phase, self.attempts) = (phase, Attempts::default());
        self.schedule(out, id);
    }

    /// Sets its timer, and queues it if it has something to send.
    fn schedule(&mut self, out: &mut Outbox, id: ClaimId) {
        let next =
            self.attempts.pause_end(out.now()).min(if self.waits() { self.deadline } else { Time::FAR });
        out.timers.set(Item::Claim(id), &mut self.timer, next);
        if !matches!(self.phase, Phase::Queued | Phase::Held) {
            out.queue(self.part.shard, Item::Claim(id));
        }
    }
}

#[derive(Debug)]
pub(super) struct Claims {
    all: Table<ClaimId, Claim>,
    pub(super) registry: Registry,
}

impl Claims {
    pub(super) fn new(seed: u64) -> Claims {
        Claims { all: Table::default(), registry: Registry::new(seed) }
    }

    pub(super) fn get(&self, id: ClaimId) -> Option<&Claim> {
        self.all.get(&id)
    }

    /// Takes a claim that its part has on record.
    pub(super) fn add(&mut self, out: &mut Outbox, id: ClaimId, mut claim: Claim) {
        claim.schedule(out, id);
        self.all.insert(id, claim);
    }

    pub(super) fn remove(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId) -> Option<Claim> {
        let mut claim = self.all.swap_remove(&id)?;
        out.timers.set(Item::Claim(id), &mut claim.timer, Time::FAR);
        self.registry.leave(out, claim.registration, id, claim.part.shard);
        if let Some(part) = parts.get_mut(claim.part) {
            part.claims.remove(&id);
            claim.ticket.and_then(|ticket| part.tickets.remove(&ticket));
            if let Phase::Downgrading { holds } = claim.phase {
                part.tickets.remove(&holds);
            }
        }
        Some(claim)
    }

    /// The claim is over. The caller is told, unless it has abandoned the claim.
    pub(super) fn end(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, result: ClaimResult) {
        if self.remove(out, parts, id).as_ref().is_some_and(Claim::is_reported) {
            out.emit(Event::ClaimDone { claim: id, result });
        }
    }

    /// The same for a claim that is lost.
    pub(super) fn lose(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, reason: LostReason) {
        if self.remove(out, parts, id).as_ref().is_some_and(Claim::is_reported) {
            out.emit(Event::ClaimLost { claim: id, reason });
        }
    }

    pub(super) fn mark_overheld(&mut self, id: ClaimId) {
        if let Some(claim) = self.all.get_mut(&id) {
            claim.is_overheld = true;
        }
    }

    pub(super) fn give_up(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, report: bool) {
        self.stop_downgrade(out, parts, id);
        let Some(claim) = self.all.get_mut(&id) else { return };
        let phase = Phase::Releasing { report };
        if claim.ticket.is_none() || matches!(claim.phase, Phase::Releasing { .. }) {
            claim.phase = phase;
        } else {
            claim.turn_to(out, id, phase);
            // Others may wait for the key. But an unsent write of the session may still need it.
            if parts.get(claim.part).is_some_and(|part| part.writes.is_empty()) {
                out.overtake(claim.part.shard, Item::Claim(id));
            }
        }
        if claim.ticket.is_none() {
            self.end(out, parts, id, ClaimResult::Released);
        } else if !report {
            self.registry.leave(out, claim.registration, id, claim.part.shard);
        }
    }

    /// Asks for a shared grant in place of the exclusive one. Until the answer the claim has two tickets, and however it ends
    /// both are finished.
    pub(super) fn downgrade(&mut self, out: &mut Outbox, id: ClaimId) {
        let Some(claim) = self.all.get_mut(&id) else { return };
        let Some((_, holds)) = claim.held().filter(|_| claim.spec.mode != Mode::Shared) else {
            let reason = "only an exclusive lock that is held can be downgraded".into();
            return out.emit(Event::ClaimKept { claim: id, refusal: Refusal::BadRequest { reason } });
        };
        claim.ticket = None;
        claim.turn_to(out, id, Phase::Downgrading { holds });
    }

    /// Goes back to the ticket that holds the key. If the new one was drawn, a claim of its own releases it.
    fn stop_downgrade(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId) {
        let Some(claim) = self.all.get_mut(&id) else { return };
        let Phase::Downgrading { holds } = claim.phase else { return };
        let drawn = claim.ticket.replace(holds);
        claim.turn_to(out, id, Phase::Held);
        let Some((ticket, part)) = drawn.zip(parts.get_mut(claim.part)) else { return };
        let (other, phase) = (ClaimId(out.new_handle()), Phase::Releasing { report: false });
        part.claims.insert(other);
        part.tickets.insert(ticket, other);
        let new = Claim::new(out.now(), part.name.session, claim.spec.clone(), Kind::Lock);
        self.add(out, other, Claim { part: part.name, ticket: Some(ticket), phase, ..new });
    }

    /// A write has released the claim of this ticket. A claim whose own release is under way is left to that.
    pub(super) fn released_by_write(
        &mut self,
        out: &mut Outbox,
        parts: &mut Parts,
        part: PartId,
        ticket: Ticket,
    ) {
        if let Some(&id) = parts.get(part).and_then(|part| part.tickets.get(&ticket))
            && self.get(id).is_some_and(|claim| claim.phase == Phase::Held)
        {
            self.remove(out, parts, id);
        }
    }

    pub(super) fn due(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId) {
        let Some(claim) = self.all.get_mut(&id) else { return };
        match claim.waits() && out.now() >= claim.deadline {
            true if claim.ticket.is_none() => self.end(out, parts, id, ClaimResult::TimedOut),
            true => claim.turn_to(out, id, Phase::TimingOut),
            false => claim.schedule(out, id),
        }
    }

    /// Nothing of this part is on its way any more. What was said of a queue is in doubt, because the grant may have been
    /// pushed to nobody.
    pub(super) fn detach(&mut self, part: &Part) {
        for id in &part.claims {
            let Some(claim) = self.all.get_mut(id) else { continue };
            claim.attempts.in_flight = None;
            if claim.phase == Phase::Queued {
                claim.phase = Phase::Asking;
            }
        }
    }

    /// Sends the leader what the claim needs. A resource that the acquire does not register gets a request of its own.
    pub(super) fn send(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId) -> Option<()> {
        let now = out.now();
        let claim = self.all.get_mut(&id).filter(|claim| claim.phase != Phase::Held)?;
        let part = parts.get_mut(claim.part).filter(|_| claim.attempts.is_due(now))?;
        let session = part.usable_id()?;
        let ticket = *claim.ticket.get_or_insert_with(|| {
            let ticket = part.next_ticket();
            part.tickets.insert(ticket, id);
            ticket
        });
        if claim.phase == Phase::Queued {
            let request = ::core::mem::take(&mut claim.wants_offer)
                .then(|| Request::Await { session, tickets: [ticket].into() })?;
            out.send(claim.part.shard, Subject::Claim(id), &request);
            return Some(());
        }
        let request = claim.request(now, session, ticket);
        claim.attempts.in_flight = Some(out.send(claim.part.shard, Subject::Claim(id), &request));
        if let Keys::Protects(key, Some(resource)) = request.keys()
            && !claim.is_checked()
        {
            let registering = matches!(claim.kind, Kind::Lock).then_some(claim.part.shard);
            claim.registration = self.registry.join(out, id, resource, key, registering);
        }
        Some(())
    }

    /// Takes the answer to acquire, cancel, downgrade or release.
    pub(super) fn reply(
        &mut self,
        out: &mut Outbox,
        parts: &mut Parts,
        (id, request): (ClaimId, RequestId),
        reply: Reply,
        signature: Option<Signature>,
    ) -> Result<(), LinkError> {
        let counts = self.all.get_mut(&id).is_some_and(|claim| claim.attempts.answered(request));
        let (session, ticket) = match reply {
            Reply::Refused(refusal) => {
                // Otherwise the claim was given up since, and what followed is answered too.
                if counts {
                    self.refused(out, parts, id, refusal);
                }
                return Ok(());
            }
            // The end of the wait is pushed to this link anyway.
            Reply::Awaiting { .. } => return Ok(()),
            Reply::GrantedWithNote(ref grant) => (grant.session, grant.ticket),
            Reply::Granted { session, ticket, .. }
            | Reply::SlotOver { session, ticket, .. }
            | Reply::Queued { session, ticket, .. }
            | Reply::Denied { session, ticket, .. }
            | Reply::Finished { session, ticket, .. } => (session, ticket),
            _ => return Err(LinkError::wrong_answer()),
        };
        let is_meant = |claim: &&mut Claim| {
            claim.ticket == Some(ticket) && parts.get(claim.part).is_some_and(|part| part.id == Some(session))
        };
        let Some(claim) = self.all.get_mut(&id).filter(is_meant) else { return Ok(()) };
        match reply {
            Reply::Granted { fence, .. } => self.granted(out, parts, id, (fence, signature, None)),
            Reply::GrantedWithNote(grant) => {
                self.granted(out, parts, id, (grant.fence, signature, Some(grant.note)))
            }
            Reply::SlotOver { run, .. } => self.slot_over(out, parts, id, run),
            Reply::Finished { outcome, .. } => self.finished(out, parts, id, outcome),
            Reply::Denied { waiting, holder, .. } if claim.waits() => {
                self.end(out, parts, id, ClaimResult::Denied { holder: Some(holder), waiting });
            }
            Reply::Queued { place, holder, .. } if claim.phase == Phase::Asking => {
                if ::core::mem::take(&mut claim.is_offered) {
                    claim.schedule(out, id);
                } else {
                    (claim.phase, claim.attempts.refused) = (Phase::Queued, 0);
                    let now = out.now();
                    out.channel.touch(ConnectionId::first(claim.part.shard)).expect_push(now);
                    out.emit(Event::ClaimQueued { claim: id, place, holder });
                    claim.wants_offer = claim.spec.class.gets_offer(claim.spec.on_death);
                    if claim.wants_offer {
                        out.queue(claim.part.shard, Item::Claim(id));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Takes a push from the leader of a shard, if it is about a claim.
    pub(super) fn push(
        &mut self,
        out: &mut Outbox,
        parts: &mut Parts,
        shard: ShardId,
        push: Push,
        signature: Option<Signature>,
    ) -> Option<()> {
        let (session, ticket) = match push {
            Push::GrantedWithNote(ref grant) => (grant.session, grant.ticket),
            Push::Granted { session, ticket, .. }
            | Push::Offered { session, ticket }
            | Push::SlotOver { session, ticket, .. }
            | Push::Finished { session, ticket, .. } => (session, ticket),
            Push::Conflict(conflict) => return self.conflict(out, parts, shard, *conflict),
            _ => return None,
        };
        let id = *parts.by_id(shard, session)?.tickets.get(&ticket)?;
        let claim = self.all.get_mut(&id)?;
        match push {
            Push::SlotOver { run, .. } => self.slot_over(out, parts, id, run),
            Push::Finished { outcome, .. } => self.finished(out, parts, id, outcome),
            // During a downgrade, the old ticket's grant may be repeated with the old fence.
            _ if claim.ticket != Some(ticket) => {}
            Push::Granted { fence, .. } => self.granted(out, parts, id, (fence, signature, None)),
            Push::GrantedWithNote(grant) => {
                self.granted(out, parts, id, (grant.fence, signature, Some(grant.note)))
            }
            // An offer. Asking again shows that this process is still there, and accepts it.
            _ if claim.phase == Phase::Queued => claim.turn_to(out, id, Phase::Asking),
            _ => claim.is_offered = claim.phase == Phase::Asking,
        }
        Some(())
    }

    fn conflict(
        &mut self,
        out: &mut Outbox,
        parts: &Parts,
        shard: ShardId,
        pushed: ClaimConflict,
    ) -> Option<()> {
        let ClaimConflict { session, ticket, key, resource, keys, other } = pushed;
        let conflict = Conflict { resource, other, keys };
        self.registry.report(out, key, &conflict);
        let id = *parts.by_id(shard, session)?.tickets.get(&ticket)?;
        self.all.get_mut(&id).filter(|claim| claim.is_reported() && !claim.is_checked())?.is_warned = true;
        out.emit(Event::ClaimConflict { claim: id, conflict });
        Some(())
    }

    fn granted(
        &mut self,
        out: &mut Outbox,
        parts: &mut Parts,
        id: ClaimId,
        (fence, signature, note): (Fence, Option<Signature>, Option<Note>),
    ) {
        let Some(claim) = self.all.get_mut(&id) else { return };
        out.emit(match claim.phase {
            Phase::Held | Phase::Releasing { .. } => return,
            Phase::Asking | Phase::Queued | Phase::TimingOut => Event::ClaimGranted { claim: id, fence },
            Phase::Downgrading { holds } => {
                // The new grant has finished the old ticket.
                parts.get_mut(claim.part).and_then(|part| part.tickets.remove(&holds));
                claim.spec.mode = Mode::Shared;
                Event::ClaimDowngraded { claim: id, fence }
            }
        });
        (claim.signature, claim.note) = (signature, note);
        claim.turn_to(out, id, Phase::Held);
    }

    /// The ticket is finished, because the slot is not to run.
    fn slot_over(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, run: Box<SlotRun>) {
        let is_given_up = self.get(id).is_some_and(|claim| matches!(claim.phase, Phase::Releasing { .. }));
        self.end(
            out,
            parts,
            id,
            if is_given_up { ClaimResult::Released } else { ClaimResult::SlotOver(run) },
        );
    }

    /// The ticket is finished.
    fn finished(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, outcome: Outcome) {
        let Some(claim) = self.all.get_mut(&id) else { return };
        let result = match (claim.phase, outcome) {
            // The holder has worked on without the key, and has not been told yet.
            (Phase::Releasing { .. }, Outcome::Forced) => {
                return self.lose(out, parts, id, LostReason::Finished(outcome));
            }
            (Phase::Releasing { .. }, _) => ClaimResult::Released,
            (Phase::Held | Phase::Downgrading { .. }, _) => {
                self.stop_downgrade(out, parts, id);
                return self.lose(out, parts, id, LostReason::Finished(outcome));
            }
            // It was granted and taken away before the grant was heard of, also if the time is over.
            (_, Outcome::Forced) => ClaimResult::Taken,
            // Its slot succeeded while it waited, and the push got lost. That is not a timeout, however late it is.
            (_, Outcome::Done) if matches!(claim.kind, Kind::Once(..)) => {
                (claim.spec.wait, claim.deadline) = (Wait::No, Time::FAR);
                return ask_again(out, parts, id, claim);
            }
            (Phase::TimingOut, _) | (_, Outcome::TimedOut) => ClaimResult::TimedOut,
            (_, Outcome::Cancelled | Outcome::Released) => ClaimResult::Cancelled,
            (_, Outcome::Denied) => ClaimResult::Denied { holder: None, waiting: 0 },
            // An answer that got lost said no, and may have said why.
            (_, Outcome::Refused | Outcome::Unknown | Outcome::Done | Outcome::Downgraded) => {
                return ask_again(out, parts, id, claim);
            }
        };
        self.end(out, parts, id, result);
    }

    fn refused(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, refusal: Refusal) {
        let Some(claim) = self.all.get_mut(&id) else { return };
        let is_impatient = claim.spec.wait == Wait::No && claim.phase == Phase::Asking;
        match (claim.phase, &refusal) {
            (Phase::Downgrading { holds }, _) if is_hopeless(&refusal) => {
                self.stop_downgrade(out, parts, id);
                match refusal {
                    Refusal::TicketFinished { ticket, outcome } if ticket == holds => {
                        self.lose(out, parts, id, LostReason::Finished(outcome));
                    }
                    refusal => out.emit(Event::ClaimKept { claim: id, refusal }),
                }
            }
            (_, Refusal::TicketFinished { outcome, .. }) => self.finished(out, parts, id, *outcome),
            _ if is_hopeless(&refusal) || is_impatient && cluster_is_full(&refusal) => {
                self.hopeless(out, parts, id, refusal);
            }
            _ => {
                if let Refusal::NotAttached { .. } = refusal {
                    parts.update(out, claim.part, Part::not_attached);
                }
                out.postpone(&mut claim.attempts, Some(&refusal));
                claim.schedule(out, id);
                if claim.waits() && cluster_is_full(&refusal) {
                    out.emit(Event::ClaimDelayed { claim: id, refusal });
                }
            }
        }
    }

    /// A refusal that waiting does not help against. Whether the refused ticket counts as finished depends on who refused,
    /// so a release finishes it.
    fn hopeless(&mut self, out: &mut Outbox, parts: &mut Parts, id: ClaimId, refusal: Refusal) {
        self.stop_downgrade(out, parts, id);
        match self.all.get_mut(&id) {
            Some(claim) if !matches!(claim.phase, Phase::Releasing { .. }) => {
                claim.turn_to(out, id, Phase::Releasing { report: false });
                out.emit(Event::ClaimDone { claim: id, result: ClaimResult::Refused(refusal) });
            }
            _ => self.end(out, parts, id, ClaimResult::Refused(refusal)),
        }
    }
}

/// Asks under a new ticket, because the old one is finished and holds nothing.
fn ask_again(out: &mut Outbox, parts: &mut Parts, id: ClaimId, claim: &mut Claim) {
    if let Some((ticket, part)) = claim.ticket.take().zip(parts.get_mut(claim.part)) {
        part.tickets.remove(&ticket);
    }
    claim.phase = Phase::Asking;
    out.postpone(&mut claim.attempts, None);
    claim.schedule(out, id);
}
