//! The witness passes commands, answers and pushes to the rules of notes and slots, and tells the workload of pools.

use palisade_machine::Command;
use palisade_types::pool::place_of;
use palisade_types::{
    Epoch, Fence, Happened, Key, Note, OperatorAct, Outcome, PoolSize, Refusal, Reply, Revision, SessionId,
    Ticket,
};
use palisade_wire::{Push, Request};

use super::Witness;
use crate::check::{Checked, Violation, demand};
use crate::environment::links::Asked;

/// A grant as a node reports it.
pub(crate) struct Grant<'a> {
    pub(crate) session: SessionId,
    pub(crate) ticket: Ticket,
    pub(crate) fence: &'a Fence,
    note: Option<&'a Note>,
}

impl Grant<'_> {
    pub(crate) fn of_reply(reply: &Reply) -> Option<Grant<'_>> {
        match reply {
            &Reply::Granted { session, ticket, ref fence } => {
                Some(Grant { session, ticket, fence, note: None })
            }
            Reply::GrantedWithNote(g) => {
                Some(Grant { session: g.session, ticket: g.ticket, fence: &g.fence, note: Some(&g.note) })
            }
            _ => None,
        }
    }

    pub(crate) fn of_push(push: &Push) -> Option<Grant<'_>> {
        match push {
            &Push::Granted { session, ticket, ref fence } => {
                Some(Grant { session, ticket, fence, note: None })
            }
            Push::GrantedWithNote(g) => {
                Some(Grant { session: g.session, ticket: g.ticket, fence: &g.fence, note: Some(&g.note) })
            }
            _ => None,
        }
    }
}

impl Witness {
    /// Whether a member may get this answer when it asks for its share.
    pub(super) fn is_share(
        &self,
        member @ (session, ticket): (SessionId, Ticket),
        pool: &Key,
        reply: &Reply,
    ) -> bool {
        let grants = || self.granted.range((session, Ticket(0))..=(session, Ticket(u64::MAX)));
        let was_granted = |place: &u16| grants().any(|(_, it)| place_of(it.key()) == Some((pool, *place)));
        match reply {
            Reply::Share { share, .. } => {
                self.granted.get(&member).is_some_and(|fence| fence.key() == pool)
                    && share.take.max(share.free) <= share.of
                    && share.give_back.iter().all(was_granted)
            }
            // After a pool is retired, its key can be held as a plain lock, whose holder is not a member.
            Reply::Refused(Refusal::TicketMismatch { .. }) if self.pool_size(pool).is_none() => true,
            _ => self.model.outcome_of(session, ticket).is_some() || self.model.ended(session).is_some(),
        }
    }

    /// The size of a pool, as far as the log was taken in.
    pub(crate) fn pool_size(&self, key: &Key) -> Option<PoolSize> {
        PoolSize::new(self.model.pools().iter().find(|row| row.key == *key)?.size)
    }

    /// The reservations, as far as the log was taken in.
    pub(crate) fn reservations(&self) -> Vec<palisade_types::reservation::Reservation> {
        self.model.reservations(0)
    }

    /// The epoch that an operator would see for a key or a pool.
    pub(crate) fn epoch_of(&self, key: &Key) -> Epoch {
        self.model.describe(key, 0).epoch
    }

    /// The open offers that a command may withdraw. A drain or a resize can do so too.
    pub(super) fn offers_at_risk(&self, command: Option<&Command>) -> Vec<(SessionId, Ticket)> {
        let mut claims = match command {
            Some(&Command::WithdrawOffer { session, ticket }) => vec![(session, ticket)],
            Some(Command::Named { .. }) => self.untold.iter().copied().collect(),
            _ => Vec::new(),
        };
        claims.retain(|it| self.model.offer_of(it.0, it.1).is_some());
        claims
    }

    pub(super) fn forget_withdrawn(&mut self, offers: Vec<(SessionId, Ticket)>) {
        for claim in offers.into_iter().filter(|it| self.model.offer_of(it.0, it.1).is_none()) {
            self.granted.remove(&claim);
            self.untold.remove(&claim);
            *self.outcomes.entry(("offer", "withdrawn")).or_default() += 1;
        }
    }

    pub(super) fn kept_before(&mut self, command: &Command) {
        self.slots.on_command(command);
        match command {
            Command::Date { .. } => *self.outcomes.entry(("date", "told")).or_default() += 1,
            Command::Operator { act: OperatorAct::Retire { key, epoch }, .. }
                if self.model.pools().iter().any(|row| row.key == *key && row.held == 0)
                    && self.epoch_of(key) == *epoch =>
            {
                *self.outcomes.entry(("retire", "a pool")).or_default() += 1
            }
            _ => {}
        }
        if let Command::SetNote { session, ticket, holds, .. } = *command
            && !self.ended.contains_key(&session)
            && let Some(fence) = self.granted.get(&(session, holds))
        {
            self.notes.before_write(&self.model, session, ticket, fence);
        }
    }

    pub(super) fn kept_after(&mut self) {
        for event in self.model.noted() {
            self.notes.on_change(event);
        }
        for event in self.model.news() {
            if let (Some(key), Happened::Retired { .. }) = (&event.key, &event.what) {
                self.slots.on_retired(key, self.last_epoch(key));
            }
        }
    }

    /// The log makes an offer. Its claim holds the key from here on, though nobody is told the fence yet.
    pub(super) fn on_offer(&mut self, session: SessionId, ticket: Ticket) -> Checked {
        let fence = self.model.offer_of(session, ticket).or_else(|| {
            let job = self.slots.job_of(session, ticket)?;
            let epoch = self.model.describe(job, 0).epoch;
            Fence::new(job.clone(), epoch, epoch).ok()
        });
        let fence =
            fence.ok_or_else(|| Violation::new("S8", format!("{session}/{ticket} asked for no slot")))?;
        self.offered.insert((session, ticket));
        self.untold.insert((session, ticket));
        *self.outcomes.entry(("wait", "offered")).or_default() += 1;
        self.on_grant(session, ticket, &fence)
    }

    /// A shared offer gives up its epoch if the key has had a later one since.
    pub(super) fn on_accepted(&mut self, session: SessionId, ticket: Ticket, fence: &Fence) {
        let reserved = self.granted.get(&(session, ticket));
        if reserved.is_some_and(|it| it != fence && it.epoch() < self.epochs[it.key()]) {
            self.granted.remove(&(session, ticket));
        }
    }

    pub(super) fn kept_reply(&mut self, asked: &Asked, reply: &Reply) -> Checked {
        let is_done = matches!(reply, Reply::Finished { outcome: Outcome::Done, .. });
        match (&asked.request, reply) {
            (Request::SetNote { session, ticket, .. }, _) if is_done => {
                self.notes.on_written(*session, *ticket)
            }
            (
                Request::FinishRun { session, holds, status: 0, .. }
                | Request::StopRun { session, holds, status: 0, .. },
                _,
            ) if is_done => {
                self.slots.on_success(*session, *holds);
                Ok(())
            }
            (_, Reply::SlotOver { run, .. }) => self.slots.on_over(run),
            _ => self.kept_grant(Grant::of_reply(reply), asked.committed),
        }
    }

    pub(super) fn kept_push(&mut self, push: &Push) -> Checked {
        match push {
            Push::SlotOver { run, .. } => self.slots.on_over(run),
            _ => {
                let grant = Grant::of_push(push);
                let is_offer =
                    grant.as_ref().is_some_and(|it| self.untold.contains(&(it.session, it.ticket)));
                demand(!is_offer, "S8", || format!("{push:?} tells a fence that is only offered"))?;
                self.kept_grant(grant, Revision(0))
            }
        }
    }

    fn kept_grant(&mut self, grant: Option<Grant<'_>>, since: Revision) -> Checked {
        let Some(Grant { session, ticket, fence, note }) = grant else { return Ok(()) };
        self.slots.on_granted(session, ticket, fence)?;
        self.notes.on_carried(fence, note, since)
    }
}
