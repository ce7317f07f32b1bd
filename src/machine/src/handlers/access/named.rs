//! Commands that name their caller. Most of them belong to no session.
//!
//! ```text
//! caller, deed u8, then  1: a command that opens a session, is an operator's, or claims a resource
//!                        2 take over: session, token u128
//!                        3 set access: optional revision u64, document
//!                        4 set limits: revision u64, changes
//!                        5 resize pool: from u16, to u16, key name
//!                        6 set service: as in `palisade_types::service`
//!                        7 update job: as in `palisade_types::schedules`
//!                        9 explain wait: session, ticket u64, how many u8, so many grants u64
//!                        40 reserve: session, ticket u64, and as in `palisade_types::reservation`
//!                        41 change reservation: as in `palisade_types::reservation`
//! ```

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_types::access::{Document, Need, Verb};
use palisade_types::actions::Setting;
use palisade_types::reservation::{NewReservation, ReservationOrder};
use palisade_types::schedules::JobUpdate;
use palisade_types::waits::HeldGrants;
use palisade_types::{
    Actor, Caller, DecodeError, Explain, Key, LimitChanges, PoolSize, Reader, Refusal, Reply, Revision,
    ServiceOrder, SessionId, SessionToken, Ticket, Writer,
};

use crate::command::CommandRef;
use crate::handlers::changes::access_detail;
use crate::handlers::operate::Order;
use crate::machine::{Effect, Machine};
use crate::records::access::InForce;
use crate::records::past::When;

/// What [`CommandRef::Named`] holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named<'a> {
    /// As the leader saw it.
    pub caller: Arc<Caller>,
    /// What it asks for.
    pub deed: Deed<'a>,
}

/// What a caller asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed<'a> {
    /// `OpenSession`, `Operator` or `ClaimResource`. By themselves these have an anonymous caller.
    Plain(CommandRef<'a>),
    /// Attaches a session whose tie is [`super::Tie::Changed`].
    TakeOver { session: SessionId, token: SessionToken },
    /// Says what the caller of a waiting claim holds.
    ExplainWait { session: SessionId, ticket: Ticket, holding: HeldGrants },
    /// Replaces the access document.
    SetAccess {
        /// The new one. Unless it has tokens of its own, it takes over those in force.
        document: Arc<Document>,
        /// Only if the one in force has this revision; 0 if there must be none.
        if_revision: Option<Revision>,
    },
    /// Changes limits of the cluster.
    SetLimits {
        /// The new values.
        changes: LimitChanges,
        /// Only if the last change has this revision; 0 if there must have been none.
        if_revision: Revision,
    },
    /// Changes the size of a pool.
    ResizePool {
        key: Key,
        /// Only if it has this size.
        from: PoolSize,
        to: PoolSize,
    },
    /// Drains a place or pauses a job, or undoes that.
    SetService(ServiceOrder),
    /// Stores the schedule of a job, or a remark on one of its runs.
    UpdateJob(JobUpdate),
    /// Turns the grant of this ticket into a reservation. It is judged by the names of the session.
    Reserve { session: SessionId, holds: Ticket, new: NewReservation },
    /// Confirms, extends or ends a reservation.
    ChangeReservation(ReservationOrder),
}

impl<'a> Named<'a> {
    /// The bytes for [`CommandRef::Named`].
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let w = &mut Writer(&mut bytes);
        self.caller.encode(w);
        match &self.deed {
            Deed::Plain(command) => {
                w.u8(1);
                command.encode(w.0);
            }
            Deed::TakeOver { session, token } => {
                w.u8(2);
                w.session(*session);
                w.u128(token.0);
            }
            Deed::ExplainWait { session, ticket, holding } => {
                w.u8(9);
                w.session(*session);
                w.u64(ticket.0);
                holding.encode(w);
            }
            Deed::SetAccess { document, if_revision } => {
                w.u8(3);
                w.optional(*if_revision, |w, revision| w.u64(revision.0));
                document.encode(w);
            }
            Deed::SetLimits { changes, if_revision } => {
                w.u8(4);
                w.u64(if_revision.0);
                changes.encode(w);
            }
            Deed::ResizePool { key, from, to } => {
                w.u8(5);
                w.u16(from.get());
                w.u16(to.get());
                w.name(key);
            }
            Deed::SetService(order) => {
                w.u8(6);
                order.encode(w);
            }
            Deed::UpdateJob(update) => {
                w.u8(7);
                update.encode(w);
            }
            Deed::Reserve { session, holds, new } => {
                w.u8(40);
                w.session(*session);
                w.u64(holds.0);
                new.encode(w);
            }
            Deed::ChangeReservation(order) => {
                w.u8(41);
                order.encode(w);
            }
        }
        bytes
    }

    /// Reads them.
    ///
    /// # Errors
    /// When they are not exactly a caller and a deed.
    pub fn decode(bytes: &'a [u8]) -> Result<Named<'a>, DecodeError> {
        let mut r = Reader::new(bytes);
        let caller = Arc::new(Caller::decode(&mut r)?);
        let deed = match r.u8()? {
            1 => match CommandRef::decode(r.take(r.remaining())?)? {
                command @ (CommandRef::OpenSession { .. }
                | CommandRef::Operator { .. }
                | CommandRef::ClaimResource { .. }) => Deed::Plain(command),
                _ => return Err(DecodeError::Unknown { what: "command of deed", value: 1 }),
            },
            2 => Deed::TakeOver { session: r.session()?, token: SessionToken(r.u128()?) },
            9 => Deed::ExplainWait {
                session: r.session()?,
                ticket: Ticket(r.u64()?),
                holding: HeldGrants::decode(&mut r)?,
            },
            3 => Deed::SetAccess {
                if_revision: r.optional(Reader::u64)?.map(Revision),
                document: Arc::new(Document::decode(&mut r)?),
            },
            4 => Deed::SetLimits { if_revision: Revision(r.u64()?), changes: LimitChanges::decode(&mut r)? },
            5 => Deed::ResizePool {
                from: PoolSize::decode(&mut r)?,
                to: PoolSize::decode(&mut r)?,
                key: r.name()?,
            },
            6 => Deed::SetService(ServiceOrder::decode(&mut r)?),
            7 => Deed::UpdateJob(JobUpdate::decode(&mut r)?),
            40 => Deed::Reserve {
                session: r.session()?,
                holds: Ticket(r.u64()?),
                new: NewReservation::decode(&mut r)?,
            },
            41 => Deed::ChangeReservation(ReservationOrder::decode(&mut r)?),
            other => return Err(DecodeError::Unknown { what: "deed", value: other.into() }),
        };
        r.finish()?;
        Ok(Named { caller, deed })
    }
}

impl Machine {
    /// Judges a deed and carries it out.
    pub(crate) fn apply_named(
        &mut self,
        at: When,
        named: Named<'_>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), DecodeError> {
        let (Named { caller, deed }, first) = (named, effects.len());
        let reply = match deed {
            Deed::Plain(CommandRef::OpenSession { token, ttl_ms, owner, incarnation }) => {
                self.open_session(at, caller, token, ttl_ms, [owner, incarnation], effects);
                return Ok(());
            }
            Deed::Plain(CommandRef::Operator { by, reason, act, release_now }) => {
                self.operate(at, &caller, Order::new(by, reason, act)?, release_now, effects);
                return Ok(());
            }
            Deed::Plain(CommandRef::ClaimResource { resource, key }) => {
                self.claim_resource(at, &caller, resource, key)
            }
            Deed::Plain(_) => unreachable!("no other command is decoded as a deed"),
            Deed::TakeOver { session, token } => self.attach(&caller, session, token),
            Deed::ExplainWait { session, ticket, holding } => self.explain_wait(session, ticket, holding),
            Deed::SetAccess { document, if_revision } => self
                .set_access(at, &caller, document, if_revision)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            Deed::SetLimits { changes, if_revision } => self
                .set_limits(at, &caller, &changes, if_revision)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            Deed::SetService(order) => self
                .set_service(at, &caller, order, effects)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            Deed::UpdateJob(update) => self
                .update_job(at, &caller, update)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            Deed::Reserve { session, holds, new } => self
                .make_reservation(at, (session, holds), new, effects)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            Deed::ChangeReservation(order) => self
                .change_reservation(at, &caller, order, effects)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
            Deed::ResizePool { key, from, to } => self
                .resize(at, &caller, &key, [from, to], effects)
                .map_or_else(Reply::Refused, |action| Reply::OperatorDone { action }),
        };
        effects.insert(first, Effect::Reply(reply));
        Ok(())
    }

    /// The revision of this document, if it is in force and this caller applied it. Its repetition is answered without a
    /// right, since the caller may have given that up with this very document.
    pub fn applied_by(&self, caller: &Caller, document: &Document) -> Option<Revision> {
        let in_force = self.access()?;
        (caller.holds(&in_force.by.name) && document.repeats(&in_force.document)).then_some(in_force.revision)
    }

    fn set_access(
        &mut self,
        at: When,
        caller: &Caller,
        document: Arc<Document>,
        if_revision: Option<Revision>,
    ) -> Result<Revision, Refusal> {
        if let Some(revision) = self.applied_by(caller, &document) {
            return Ok(revision);
        }
        self.must(caller, Need::All(Verb::Access))?;
        let present = self.access().map_or(Revision(0), |in_force| in_force.revision);
        if let Some(expected) = if_revision.filter(|expected| *expected != present) {
            let reason = format!("the access policy has revision {present}, not {expected}")
                .hint("check the current policy with `palisade access show`");
            return Err(Refusal::BadRequest { reason });
        }
        let before = self.access().map(|in_force| &*in_force.document);
        let document = document.replacing(before).map_err(Refusal::bad_request)?;
        let detail = access_detail(before, &document);
        self.record_change(at, caller, Setting::Access, detail);
        let before =
            self.access.in_force.replace(InForce { revision: at.revision, document, by: Actor::of(caller) });
        self.recount(before.is_none());
        Ok(at.revision)
    }
}
