//! Claims of keys to resources. Mostly an acquire registers its own resource, and the leader pushes a conflict. Pools
//! and resources of other shards need a claim as a request of its own.
//!
//! Such a claim is admitted as an open is, from any connection that may lock the key, and needs no session: it gives
//! nothing to whoever makes it, making it again is harmless, and how many there are is bounded by limits that
//! are replicated. Where there are several shards, the one that keeps a resource does not know the sessions
//! of the others.
//!
//! All clients of a pool make the same claim, so mostly it is on record. Such a one need not grow the log:
//! if it was made again lately enough it is answered as a read is, from the applied state under a
//! confirmation round that began after it arrived. All that is lost by that is its becoming the newest, and
//! the state machine says for how long that does not matter
//! ([`fresh_claim`](palisade_machine::Machine::fresh_claim)). Any other claim is a command, and its answer
//! comes from apply. What is looked at on arrival only chooses between the two: the answer does not rest on
//! it.

use alloc::boxed::Box;

use palisade_machine::{CommandRef, Deed};
use palisade_types::access::{Need, Verb};
use palisade_types::pool::place_of;
use palisade_types::{ConnId, Key, Name, Refusal, Reply, RequestId, SessionId, Ticket};
use palisade_wire::{ClaimConflict, Push, Request};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::intake::priority::Priority;
use crate::lead::leadership::confirmation::Item;
use crate::lead::proposals::pending::Origin;
use crate::refusals::BUSY;
use crate::replica::Replica;

/// The most pins that are proposed and not yet applied.
const PINS_PROPOSED_MAX: usize = 256;

/// Warns the connection that has asked for a claim, if it may read another key that protects the same resource.
#[inline]
pub(in crate::lead) fn push_conflict(
    replica: &mut Replica,
    conn: ConnId,
    session: SessionId,
    ticket: Ticket,
    out: &mut Actions,
) {
    let Replica { machine, clients, .. } = replica;
    let mut conflict = machine.conflict_of(session, ticket, None);
    // Most claims have no conflict, and need no lookup of rights.
    if let (Some(_), Some(in_force)) = (&conflict, machine.access()) {
        conflict = machine.conflict_of(session, ticket, Some(clients.rights(conn, in_force)));
    }
    if let Some((key, resource, keys, other)) = conflict {
        let conflict = ClaimConflict { session, ticket, key, resource, keys, other };
        out.notices.push((conn, Push::Conflict(Box::new(conflict))));
    }
}

impl Lead {
    /// Tells a connection once that acquires register their resources. Mostly it learns that with its first session. A
    /// connection that uses only tokens learns it with its next claim. Until then, a client of 0.2.0 sends claims.
    #[inline]
    pub(crate) fn announce_registering(&mut self, conn: ConnId, request: &Request, out: &mut Actions) {
        if let Request::OpenSession { .. }
        | Request::OpenSessionFor { .. }
        | Request::Attach { .. }
        | Request::ClaimResource { .. } = request.inner()
            && self.told_of_registering.insert(conn)
        {
            out.notices.push((conn, Push::Registering));
        }
    }

    pub(crate) fn take_claim(
        &mut self,
        replica: &Replica,
        conn: ConnId,
        id: RequestId,
        resource: Name,
        key: Key,
    ) -> Result<(), Refusal> {
        // A lock of a place is refused, and must not leave the pool in conflict with it.
        let pool = place_of(&key).and_then(|(pool, _)| replica.machine.pool(&Key::new(pool).ok()?));
        let key = pool.map_or(key, |pool| pool.key);
        match replica.machine.fresh_claim(&resource, &key, None) {
            Some(_) if self.rounds.len() >= replica.config.in_hand_max => Err(BUSY),
            Some(_) => {
                self.rounds.join(Item::Claim { conn, id, resource, key });
                Ok(())
            }
            None => self.propose_claim(replica, conn, id, resource, key),
        }
    }

    /// The leadership was confirmed after the claim arrived.
    pub(crate) fn serve_claim(
        &mut self,
        replica: &mut Replica,
        conn: ConnId,
        id: RequestId,
        resource: Name,
        key: Key,
        out: &mut Actions,
    ) {
        let rights = replica.machine.access().map(|in_force| replica.clients.rights(conn, in_force));
        if rights.is_none_or(|rights| rights.meet(Need::Key(Verb::Lock, &key)))
            && let Some(reply) = replica.machine.fresh_claim(&resource, &key, rights)
        {
            out.replies.push((conn, id, reply));
            return;
        }
        // Withdrawn, grown old or forbidden since it arrived.
        if let Err(refusal) = self.propose_claim(replica, conn, id, resource, key) {
            out.replies.push((conn, id, Reply::Refused(refusal)));
        }
    }

    /// Proposes to pin or unpin those of the claims that need it. What does not fit now is reported again later.
    pub(crate) fn propose_pins(&mut self, replica: &Replica, pairs: &[(Name, Key)], pinned: bool) {
        if !self.serving || replica.space.short_at.is_some() || replica.is_log_full() {
            return;
        }
        let machine = &replica.machine;
        for (resource, key) in pairs {
            // Pins matter most in a flood of new keys, which takes all the capacity that growth may use.
            if self.pins_proposed == PINS_PROPOSED_MAX || !self.has_capacity(replica, Priority::Release) {
                return;
            }
            let is_needed =
                if pinned { machine.needs_pin(resource, key) } else { machine.has_pin(resource, key) };
            if is_needed {
                self.pins_proposed += 1;
                self.push(replica, CommandRef::PinResource { resource, key, pinned }, Origin::Pin);
            }
        }
    }

    fn propose_claim(
        &mut self,
        replica: &Replica,
        conn: ConnId,
        id: RequestId,
        resource: Name,
        key: Key,
    ) -> Result<(), Refusal> {
        let command = CommandRef::ClaimResource { resource: &resource, key: &key };
        self.submit_deed(replica, conn, Deed::Plain(command), Origin::client(conn, id), Priority::Growth)
    }
}
