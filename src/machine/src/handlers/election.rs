//! Elections: a campaign is an exclusive claim with a value, and a proclamation
//! changes the value of whoever leads. Resigning is a release.

use palisade_types::{BadRequestKind, Class, Mutant, Outcome, Refusal, Reply, SessionId, Ticket, Value};

use crate::account::unreserved;
use crate::containers::slab::{NONE, Slot};
use crate::handlers::repeats::Purpose;
use crate::handlers::wish::Wish;
use crate::machine::Machine;
use crate::records::candidates::Candidate;
use crate::records::locks::Lock;
use crate::records::tally::Use;

impl Machine {
    /// Whether an open claim came with the value of this campaign or membership; no other claim has one.
    pub(crate) fn campaigns_alike(&self, claim: Slot, wish: &Wish) -> bool {
        self.candidates.said(claim).map(|(campaign, _)| campaign) == wish.value.as_ref()
    }

    /// What the leader of an election says.
    pub(crate) fn leader_value(&self, lock: &Lock) -> Option<&Value> {
        if lock.class != Class::Election || lock.holder == NONE || !self.is_granted(lock.holder) {
            return None;
        }
        self.candidates.said(lock.holder).map(|(_, value)| value)
    }

    /// Changes the value of a leader. The order of the questions is part of the replicated behaviour.
    pub(crate) fn proclaim(
        &mut self,
        session: SessionId,
        ticket: Ticket,
        leads: Ticket,
        value: Value,
    ) -> Reply {
        let purpose = Purpose::Proclaim { leads, value: &value };
        let owner = match self.new_ticket(session, ticket, purpose) {
            Ok(owner) => owner,
            Err(reply) => return reply,
        };
        let claim = match self.led_by(owner, leads).and_then(|claim| self.room_to_say(claim, &value)) {
            Ok(claim) => claim,
            Err(refusal) => return self.refuse_ticket(owner, ticket, refusal),
        };
        let outcome = Outcome::Done;
        self.finish_ticket(owner, ticket, outcome, purpose);
        if !self.mutants.has(Mutant::ProclamationNotKept) {
            let before = self.candidates.bytes_of(claim);
            self.candidates.proclaim(claim, value);
            let more = self.candidates.bytes_of(claim) - before;
            self.count_claim(owner, self.claims.records[claim].lock, Use::Bytes, more);
            self.tell_proclaimed(claim);
        }
        Reply::Finished { session, ticket, outcome }
    }

    /// The claim of a ticket that leads an election.
    fn led_by(&self, owner: Slot, leads: Ticket) -> Result<Slot, Refusal> {
        let claim = self.held_claim(owner, leads)?;
        let lock = &self.locks.records[self.claims.records[claim].lock];
        if lock.class != Class::Election {
            return Err(Refusal::ClassMismatch { has: lock.class });
        }
        Ok(claim)
    }

    /// A claim whose new value does not exceed the quota.
    fn room_to_say(&mut self, claim: Slot, value: &Value) -> Result<Slot, Refusal> {
        let before = self.candidates.by_claim.get(&claim).map_or(0, Candidate::proclaimed_len);
        let (len, more) = (value.len() as u64, value.len().saturating_sub(before) as u64);
        let record = &self.claims.records[claim];
        let key = &self.locks.records[record.lock].key;
        self.over_quota_as_candidate(len, more)
            .filter(|_| more > 0)
            .or_else(|| self.access.over_bounds(record.session, key, Use::Bytes, unreserved(len, more)))
            .map_or(Ok(claim), Err)
    }

    /// The claim of a session's ticket, if it holds its key.
    pub(crate) fn held_claim(&self, owner: Slot, ticket: Ticket) -> Result<Slot, Refusal> {
        let record = &self.sessions.records[owner];
        let Some(claim) = record.open.find(ticket) else {
            if ticket.0 == 0 || !record.tickets.is_finished(ticket) {
                return Err(BadRequestKind::NoSuchGrant.into());
            }
            return Err(Refusal::TicketFinished { ticket, outcome: record.tickets.outcome(ticket) });
        };
        if !self.is_granted(claim) {
            return Err(BadRequestKind::StillWaiting.into());
        }
        Ok(claim)
    }
}
