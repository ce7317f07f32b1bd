//! Downgrade: an exclusive grant becomes a shared one in one step. There is no way
//! back: two holders that wait for each other to leave would wait for ever.

use alloc::vec::Vec;

use palisade_types::{
    Class, Happened, Mode, Mutant, Outcome, Refusal, Reply, SessionId, Ticket, TransitionKind,
};

use crate::containers::slab::{NONE, Slot};
use crate::handlers::acquire::tickets_full;
use crate::handlers::repeats::Purpose;
use crate::machine::{Effect, Machine};
use crate::queries::news::of_grant;
use crate::records::claims::flag;
use crate::records::history::Release;
use crate::records::past::{Tenure, When};
use crate::timings::Phase;

impl Machine {
    /// Turns the grant of one ticket into a new grant under another, and lets in whoever can share the
    /// key from the head of its queue. Repeating it repeats the new fence.
    pub(crate) fn downgrade(
        &mut self,
        at: When,
        session: SessionId,
        ticket: Ticket,
        holds: Ticket,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(reply) = self.repeat_downgrade(session, ticket, holds) {
            return effects.push(Effect::Reply(reply));
        }
        let owner = match self.new_ticket(session, ticket, Purpose::Claim) {
            Ok(owner) => owner,
            Err(reply) => return effects.push(Effect::Reply(reply)),
        };
        let claim = match self.exclusive_claim(owner, holds) {
            Ok(claim) => claim,
            Err(refusal) => {
                let reply = self.refuse_ticket(owner, ticket, refusal);
                return effects.push(Effect::Reply(reply));
            }
        };
        let record = &self.sessions.records[owner];
        if record.tickets.count_with(holds) + record.open.len() > self.ticket_ranges_max() {
            return effects.push(Effect::Reply(tickets_full(self.ticket_ranges_max())));
        }
        let lock = self.claims.records[claim].lock;
        self.convert(at, owner, claim, ticket);
        let fence = self.grant(at, lock, claim);
        self.holders.hold_mut(self.claims.records[claim].shared_hold()).was = holds;
        effects.push(Effect::Reply(Reply::Granted { session, ticket, fence }));
        self.admit(at, lock, effects);
    }

    /// Ends an exclusive tenure, and makes of its claim one that wants to share the key that nobody
    /// holds for the moment.
    fn convert(&mut self, at: When, owner: Slot, claim: Slot, ticket: Ticket) {
        self.unlist_offer(claim);
        let (epoch, barrier) = self.tenure_of(claim);
        let record = &mut self.claims.records[claim];
        let (before, lock, granted) = (record.ticket, record.lock, record.since);
        self.stopwatch.stop(Phase::Hold, record, &self.locks.records[lock], &self.calendar);
        (record.ticket, record.since) = (ticket, at);
        record.flags = record.flags & !flag::ON_OFFER | flag::SHARED | flag::DOWNGRADED;
        self.locks.records[lock].holder = NONE;
        if self.mutants.has(Mutant::DowngradeKeepsEpoch) {
            self.locks.records[lock].epoch.0 -= 1;
        }
        self.access.sign(self.news.len(), owner);
        let owner = &mut self.sessions.records[owner];
        owner.open.remove(before);
        owner.open.add(ticket, claim);
        owner.open.held -= 1;
        owner.tickets.finish(before, Outcome::Downgraded);
        let (session, how) = (owner.opened, TransitionKind::Downgraded);
        let id = SessionId { shard: self.shard, opened: session };
        let what = Happened::Released { epoch, barrier, how };
        let (event, stamps) = (self.news.len(), [granted.clock_ms, at.clock_ms]);
        self.releases.push(Release { event, stamps, mode: Mode::Exclusive, is_place: false, details: None });
        self.news.push(of_grant(at.revision, &self.locks.records[lock], id, owner.owner.as_ref(), what));
        self.locks.history_mut(lock).record(Tenure { session, epoch, granted, ended: at, how });
    }

    fn repeat_downgrade(&self, session: SessionId, ticket: Ticket, holds: Ticket) -> Option<Reply> {
        let owner = &self.sessions.records[self.find_session(session)?];
        let claim = owner.open.find(ticket)?;
        let record = &self.claims.records[claim];
        let was_it =
            record.flags & flag::DOWNGRADED != 0 && self.holders.hold(record.shared_hold()).was == holds;
        was_it.then(|| Reply::Granted { session, ticket, fence: self.fence(claim) })
    }

    fn exclusive_claim(&self, owner: Slot, holds: Ticket) -> Result<Slot, Refusal> {
        let claim = self.held_claim(owner, holds)?;
        let record = &self.claims.records[claim];
        if record.is_shared() {
            return Err(Refusal::bad_request("cannot downgrade the lock, because it is already shared"));
        }
        if self.locks.records[record.lock].class == Class::Election {
            return Err(Refusal::bad_request(
                "cannot downgrade an election, because it can have only one leader",
            ));
        }
        if self.locks.records[record.lock].is_job() {
            return Err(Refusal::bad_request(
                "cannot downgrade a job, because it can have only one run at a time",
            ));
        }
        if record.flags & flag::PLACE != 0 {
            return Err(Refusal::bad_request(
                "cannot downgrade a place in a pool, because it can have only one holder",
            ));
        }
        Ok(claim)
    }
}
