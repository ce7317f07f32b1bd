//! Requests at a leader: each is refused at once, joins the open block, or joins a round.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_machine::{CommandRef, Deed, Named};
use palisade_types::limits::{TTL_DEFAULT, TTL_MAX, TTL_MIN};
use palisade_types::reservation::ReservationChange;
use palisade_types::{
    Cause, Class, ConnId, Explain, Mutant, Name, OperatorAct, Refusal, RequestId, SessionId, SessionToken,
    Time,
};
use palisade_wire::{Request, Wait};

use crate::lead::Lead;
use crate::lead::intake::cleanup;
use crate::lead::intake::priority::Priority;
use crate::lead::leadership::confirmation::Item;
use crate::lead::proposals::pending::{Origin, Proof};
use crate::lead::sessions::callers::{delegated, on_record};
use crate::refusals::bad;
use crate::replica::Replica;
use crate::replica::continuity::Facts;
use crate::replica::pace::Urgency;

const NO_RESOURCE: &str = "a fenced acquire must name the resource that it protects";

impl Lead {
    /// Checks what a request's row of properties demands: its permission, its cluster version and its session.
    #[inline]
    fn check_request(
        &self,
        replica: &mut Replica,
        conn: ConnId,
        proof: Proof,
        request: &Request,
    ) -> Result<(), Refusal> {
        self.precheck(replica, conn, proof, request)?;
        if let Some(needed) = request.cluster_version() {
            self.requires(replica, needed)?;
        }
        request.session().map_or(Ok(()), |session| self.must_own(replica, conn, proof, session))
    }

    /// Takes a request that needs no log entry. These keep sessions alive, so they always pass.
    pub(super) fn take_for_round(
        &mut self,
        replica: &mut Replica,
        now: Time,
        (conn, id): (ConnId, RequestId),
        proof: Proof,
        request: Request,
    ) -> Result<(), Refusal> {
        self.check_request(replica, conn, proof, &request)?;
        let item = match request {
            Request::Renew { sessions } => return self.take_renewal(replica, now, conn, id, &sessions),
            Request::Attach { token, session } => Item::Attach { conn, id, token, session },
            Request::Await { session, tickets } => Item::Await { conn, id, session, tickets },
            Request::Share { session, ticket, key } => Item::Share { conn, id, session, ticket, key },
            _ => return Err(bad("this request is not handled by the leader (any node can answer it)")),
        };
        self.rounds.join(item);
        Ok(())
    }

    /// Takes a request for the log. Its time to wait for a lock counts from when it `arrived`.
    pub(super) fn take_command(
        &mut self,
        replica: &mut Replica,
        arrived: Time,
        (conn, id): (ConnId, RequestId),
        proof: Proof,
        priority: Priority,
        request: Request,
    ) -> Result<(), Refusal> {
        self.check_request(replica, conn, proof, &request)?;
        if proof == Proof::Token {
            self.protect_quarantine(replica, &request)?;
        }
        replica.pace.arrived(request.session(), self.open.count(), self.pending.len());
        let is_cleanup = replica.space.refuses_growth && cleanup::admits(replica, &request);
        let priority = if is_cleanup { Priority::Cleanup } else { priority };
        let origin = Origin::Client { conn, id, wait_until: None, proof };
        match request {
            Request::CloseSession { session } => {
                self.admit(replica, priority)?;
                let release_now = self.releases_of(replica, replica.seen, session);
                self.push(
                    replica,
                    CommandRef::EndSession { session, cause: Cause::Closed, release_now, outage: None },
                    origin,
                );
                self.mark_ending(replica, session);
                Ok(())
            }
            Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death } => {
                if class == Class::Fenced && resource.is_none() {
                    return Err(bad(NO_RESOURCE));
                }
                let (wait, wait_until) = until(arrived, wait);
                let origin = Origin::Client { conn, id, wait_until, proof };
                let registers = resource.as_ref().is_some_and(|resource| replica.registers(resource));
                let (key, resource) = (key.as_bytes(), resource.as_ref().map(|name| name.as_bytes()));
                let command = CommandRef::Acquire {
                    session,
                    ticket,
                    key,
                    class,
                    resource,
                    mode,
                    wait,
                    on_death,
                    registers,
                };
                let queues = self.urgency < Urgency::Usual && wait && replica.machine.is_awaited(key);
                let urgency = if queues { Urgency::Waiter } else { Urgency::Usual };
                self.submit_with(urgency, replica, command, origin, priority)
            }
            Request::Campaign { session, ticket, key, value, wait } => {
                let (wait, wait_until) = until(arrived, wait);
                let origin = Origin::Client { conn, id, wait_until, proof };
                let command =
                    CommandRef::Campaign { session, ticket, key: key.as_bytes(), value: &value, wait };
                self.submit(replica, command, origin, priority)
            }
            Request::Proclaim { session, ticket, leads, value } => {
                let command = CommandRef::Proclaim { session, ticket, leads, value: &value };
                self.submit(replica, command, origin, priority)
            }
            Request::Downgrade { session, ticket, holds } => {
                self.submit(replica, CommandRef::Downgrade { session, ticket, holds }, origin, priority)
            }
            Request::ReleaseOverheld { session, ticket } => {
                self.submit(replica, CommandRef::ReleaseOverheld { session, ticket }, origin, priority)
            }
            Request::Release { session, ticket } => {
                let urgency = match replica.pace.is_light() {
                    true if replica.machine.blocks_others(session, ticket) => Urgency::HandOver,
                    true => Urgency::Release,
                    false => Urgency::Usual,
                };
                self.submit_with(urgency, replica, CommandRef::Release { session, ticket }, origin, priority)
            }
            Request::Cancel { session, ticket } => {
                self.submit(replica, CommandRef::Cancel { session, ticket, timeout: false }, origin, priority)
            }
            Request::Put { session, ticket, key, value } => {
                let command = CommandRef::Put { session, ticket, key: &key, value: &value };
                self.submit(replica, command, origin, priority)
            }
            Request::Delete { session, ticket, key } => {
                let command = CommandRef::Delete { session, ticket, key: &key };
                self.submit(replica, command, origin, priority)
            }
            Request::ExplainWait { session, ticket, holding } => {
                let deed = Deed::ExplainWait { session, ticket, holding };
                self.submit_deed(replica, conn, deed, origin, priority)
            }
            Request::Reserve { session, holds, mut new } => {
                let caller = replica.machine.owner_of(session).unwrap_or(replica.clients.caller(conn));
                new.by = Name::new(&on_record(caller, &new.by)).unwrap_or(new.by);
                self.submit_deed(replica, conn, Deed::Reserve { session, holds, new: *new }, origin, priority)
            }
            request if request.session().is_some() => {
                self.take_kept(replica, arrived, (conn, id), proof, priority, &request)
            }
            request => self.take_sessionless(replica, (conn, id), origin, priority, request),
        }
    }

    /// Takes a request that needs no attached session.
    #[inline(never)]
    fn take_sessionless(
        &mut self,
        replica: &mut Replica,
        (conn, id): (ConnId, RequestId),
        origin: Origin,
        priority: Priority,
        request: Request,
    ) -> Result<(), Refusal> {
        match request {
            Request::OpenSession { token, ttl_ms, owner, incarnation } => {
                self.submit_deed(replica, conn, open(token, ttl_ms, &[owner, incarnation])?, origin, priority)
            }
            Request::OpenSessionFor { name, token, ttl_ms, tags } => {
                let named = Named {
                    caller: delegated(replica.clients.caller(conn), &name)?,
                    deed: open(token, ttl_ms, &tags)?,
                };
                self.admit_deed(replica, priority)?;
                self.push_deed(replica, &named, origin);
                Ok(())
            }
            Request::SetAccess { document, if_revision } => {
                self.submit_deed(replica, conn, Deed::SetAccess { document, if_revision }, origin, priority)
            }
            Request::SetLimits { changes, if_revision } => {
                self.submit_deed(replica, conn, Deed::SetLimits { changes, if_revision }, origin, priority)
            }
            Request::ResizePool { key, from, to } => {
                self.submit_deed(replica, conn, Deed::ResizePool { key, from, to }, origin, priority)
            }
            Request::SetService(mut order) => {
                order.by = Name::new(&on_record(replica.clients.caller(conn), &order.by)).unwrap_or(order.by);
                self.submit_deed(replica, conn, Deed::SetService(*order), origin, priority)
            }
            Request::ChangeReservation(mut order) => {
                if let ReservationChange::End { by } = &mut order.change {
                    *by = Name::new(&on_record(replica.clients.caller(conn), by)).unwrap_or(by.clone());
                }
                self.submit_deed(replica, conn, Deed::ChangeReservation(*order), origin, priority)
            }
            Request::UpdateJob(update) => {
                self.submit_deed(replica, conn, Deed::UpdateJob(*update), origin, priority)
            }
            Request::ClaimResource { resource, key } => self.take_claim(replica, conn, id, resource, key),
            Request::Operate { by, reason, act } => {
                self.take_order(replica, (conn, id), priority, (by, reason), act, Facts::Reported)
            }
            Request::OperateForced { by, reason, act } => {
                self.take_order(replica, (conn, id), priority, (by, reason), act, Facts::Observed)
            }
            _ => Err(bad("expected a request that needs no session")),
        }
    }

    /// Takes a write, or a request about a note, a job or a pool.
    fn take_kept(
        &mut self,
        replica: &Replica,
        arrived: Time,
        (conn, id): (ConnId, RequestId),
        proof: Proof,
        priority: Priority,
        request: &Request,
    ) -> Result<(), Refusal> {
        let (command, wait_until) = match *request {
            Request::SetNote { session, ticket, holds, ref value, release } => {
                (CommandRef::SetNote { session, ticket, holds, value, release }, None)
            }
            Request::Write { session, ticket, ref write } => {
                (CommandRef::Write { session, ticket, write: write.as_ref() }, None)
            }
            Request::OnceOnOffer { session, ticket, ref key, ref slot, tries, wait } => {
                let (wait, wait_until) = until(arrived, wait);
                (CommandRef::Once { session, ticket, key, slot, tries, wait, on_offer: true }, wait_until)
            }
            Request::FinishRun { session, ticket, holds, status }
            | Request::StopRun { session, ticket, holds, status } => {
                let stopped = matches!(request, Request::StopRun { .. });
                (CommandRef::FinishRun { session, ticket, holds, status, stopped }, None)
            }
            Request::Register { session, ticket, ref key, ref value, registration, replace } => {
                (CommandRef::Register { session, ticket, key, value, registration, replace }, None)
            }
            Request::AcquirePlace { class: Class::Fenced, resource: None, .. }
            | Request::AcquireStep { class: Class::Fenced, resource: None, .. }
            | Request::JoinPool { class: Class::Fenced, resource: None, .. } => {
                return Err(bad(NO_RESOURCE));
            }
            Request::JoinPool { session, ticket, ref key, class, ref resource, size, max_places } => {
                let resource = resource.as_deref();
                (CommandRef::JoinPool { session, ticket, key, class, resource, size, max_places }, None)
            }
            Request::AcquirePlace { session, ticket, ref key, class, ref resource, size, wait, on_death } => {
                let ((wait, wait_until), resource) = (until(arrived, wait), resource.as_deref());
                let command =
                    CommandRef::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death };
                (command, wait_until)
            }
            Request::AcquireStep {
                session,
                ticket,
                ref key,
                class,
                ref resource,
                mode,
                wait,
                on_death,
                ref reservation,
            } => {
                let ((wait, wait_until), resource) = (until(arrived, wait), resource.as_deref());
                let command = CommandRef::AcquireStep {
                    session,
                    ticket,
                    key,
                    class,
                    resource,
                    mode,
                    wait,
                    on_death,
                    reservation,
                };
                (command, wait_until)
            }
            _ => return Err(bad("expected a request about a note, a job or a pool")),
        };
        self.submit(replica, command, Origin::Client { conn, id, wait_until, proof }, priority)
    }

    /// Takes an operator's action. Its answer comes from the log, even if it changes nothing.
    fn take_order(
        &mut self,
        replica: &mut Replica,
        (conn, id): (ConnId, RequestId),
        priority: Priority,
        (by, reason): (Name, Name),
        act: OperatorAct,
        facts: Facts,
    ) -> Result<(), Refusal> {
        let ends = act.ends();
        if ends.is_some_and(|session| session.shard != replica.config.shard) {
            return Err(bad("the session belongs to another shard"));
        }
        if matches!(act, OperatorAct::Restore { .. }) {
            return Err(bad("cannot restore a backup into a running cluster"
                .hint("use `palisade restore`, which creates new data directories")));
        }
        self.check_transfer(replica, &act, facts)?;
        self.check_members(replica, &act, facts)?;
        let caller = Arc::clone(replica.clients.caller(conn));
        self.admit_deed(replica, priority)?;
        let release_now = ends.map_or(0, |session| self.releases_of(replica, replica.seen, session));
        let by = on_record(&caller, &by);
        let command = CommandRef::Operator { by: &by, reason: &reason, act: act.as_ref(), release_now };
        let origin = match act {
            OperatorAct::Transfer { term, to } => Origin::Transfer { conn, id, term, to, facts },
            _ if act.is_of_members() => Origin::Members { conn, id, facts },
            _ => Origin::client(conn, id),
        };
        self.push_deed(replica, &Named { caller, deed: Deed::Plain(command) }, origin);
        // A document may still refuse the action. The session would then be neither renewed nor expired.
        let is_certain = replica.machine.access().is_none() && !self.has_set_access;
        if let Some(session) =
            ends.filter(|_| is_certain || replica.config.mutants.has(Mutant::RefusedEvictionStopsClock))
        {
            self.mark_ending(replica, session);
        }
        Ok(())
    }

    pub(super) fn must_own(
        &self,
        replica: &Replica,
        conn: ConnId,
        proof: Proof,
        session: SessionId,
    ) -> Result<(), Refusal> {
        if session.shard != replica.config.shard {
            return Err(bad("the session belongs to another shard"));
        }
        if proof == Proof::Attachment && !self.attachments.owns(conn, session) {
            return Err(Refusal::NotAttached { session });
        }
        Ok(())
    }

    /// Renewals always pass: they join the next round and cost no entry, but for the first of a session under this leadership.
    fn take_renewal(
        &mut self,
        replica: &Replica,
        now: Time,
        conn: ConnId,
        id: RequestId,
        sessions: &[SessionId],
    ) -> Result<(), Refusal> {
        let mut accepted = Vec::with_capacity(sessions.len());
        let mut refused = Vec::new();
        let undead = replica.config.mutants.has(Mutant::RenewEndingSession);
        for &session in sessions {
            self.start_clock_of(replica, session);
            if let Some(cause) = replica.machine.ended(session) {
                refused.push(Refusal::SessionEnded { session, cause });
            } else if !self.attachments.owns(conn, session) {
                refused.push(Refusal::NotAttached { session });
            } else if self.clocks.renewal_arrived(session, undead) {
                accepted.push(session);
            } else {
                // Its end is appended: attaching again will tell.
                refused.push(Refusal::NotAttached { session });
            }
        }
        self.hear(replica, Item::Renew { conn, id, sessions: accepted, refused, arrived: now });
        Ok(())
    }
}

fn open(token: SessionToken, ttl_ms: u32, tags: &[Option<Name>; 2]) -> Result<Deed<'_>, Refusal> {
    let [owner, incarnation] = tags.each_ref().map(Option::as_deref);
    Ok(Deed::Plain(CommandRef::OpenSession { token, ttl_ms: granted_ttl(ttl_ms)?, owner, incarnation }))
}

fn granted_ttl(asked_ms: u32) -> Result<u32, Refusal> {
    if asked_ms == 0 {
        return Ok(TTL_DEFAULT.as_millis() as u32);
    }
    if !(TTL_MIN..=TTL_MAX).contains(&Duration::from_millis(u64::from(asked_ms))) {
        return Err(bad("the TTL must be between 500 ms and 1 h"));
    }
    Ok(asked_ms)
}

/// Whether a claim is ready to wait, and until when.
fn until(now: Time, wait: Wait) -> (bool, Option<Time>) {
    match wait {
        Wait::No => (false, None),
        Wait::Forever => (true, None),
        Wait::Millis(ms) => (true, Some(now + Duration::from_millis(u64::from(ms)))),
    }
}
