//! The right that each command needs. Giving something up needs none.

use alloc::vec::Vec;

use palisade_types::access::{Ask, Need, Rights, Verb};
use palisade_types::write::{Guard, WriteRef};
use palisade_types::{Caller, Mutant, OperatorAct, Outcome, Refusal, Reply, SessionId, Ticket};

use crate::command::CommandRef;
use crate::containers::slab::Slot;
use crate::handlers::repeats::Purpose;
use crate::handlers::wish::Wanted;
use crate::machine::{Effect, Machine};
use crate::records::access::Access;

impl Access {
    /// Whether a session may claim a key. Every acquire asks this.
    #[inline(always)]
    pub(crate) fn may_claim(&mut self, owner: Slot, key: &[u8]) -> bool {
        let Some(rights) = self.rights_of(owner) else { return true };
        rights.keys(Verb::Lock).covers_bytes(key)
    }
}

impl Machine {
    /// Why the document refuses a session's command. A repetition is never refused: it changes nothing, and its client
    /// must learn what became of the first.
    pub fn objection(&mut self, session: SessionId, ticket: Ticket, ask: Ask<'_>) -> Option<Refusal> {
        let owner = self.find_session(session).filter(|_| !self.has_seen(session, ticket))?;
        let need = match ask {
            Ask::Lock(key) => Need::Key(Verb::Lock, key),
            Ask::Delete(key)
                if self.values.find(key).is_some_and(|value| value.session == session.opened) =>
            {
                return None;
            }
            Ask::Put(key) | Ask::Delete(key) => Need::Key(Verb::Put, key),
            Ask::Write(write) => unmet_need(self.access.rights_of(owner)?, write)?,
            Ask::AsHolder(holds) => {
                let claim = self.sessions.records[owner].open.find(holds)?;
                Need::Key(Verb::Lock, &self.locks.records[self.claims.records[claim].lock].key)
            }
        };
        (!self.access.rights_of(owner)?.meet(need)).then(|| need.refusal(self.access.caller_of(owner)))
    }

    /// The answer to a command of one step that the document refuses. Claims are judged by [`Access::may_claim`].
    pub(crate) fn refuse_step(&mut self, command: CommandRef<'_>) -> Option<Reply> {
        self.access().filter(|_| !self.mutants.has(Mutant::AdmittedIsAllowed))?;
        let (session, ticket, ask) = match command {
            CommandRef::Put { session, ticket, key, .. }
            | CommandRef::Register { session, ticket, key, .. } => (session, ticket, Ask::Put(key)),
            CommandRef::Delete { session, ticket, key } => (session, ticket, Ask::Delete(key)),
            CommandRef::Write { session, ticket, write } => (session, ticket, Ask::Write(write)),
            CommandRef::Downgrade { session, ticket, holds }
            | CommandRef::Proclaim { session, ticket, leads: holds, .. }
            | CommandRef::SetNote { session, ticket, holds, .. } => (session, ticket, Ask::AsHolder(holds)),
            _ => return None,
        };
        let refusal = self.objection(session, ticket, ask)?;
        // Only an unseen ticket meets an objection, so its purpose is not compared.
        Some(
            self.new_ticket(session, ticket, Purpose::Claim)
                .map_or_else(|reply| reply, |owner| self.refuse_ticket(owner, ticket, refusal)),
        )
    }

    /// Answers a claim that [`Access::may_claim`] has refused.
    #[cold]
    pub(crate) fn no_claim(&mut self, owner: Slot, ticket: Ticket, key: &Wanted) -> Reply {
        let refusal = Need::Key(Verb::Lock, key.name(&self.locks)).refusal(self.access.caller_of(owner));
        self.refuse_ticket(owner, ticket, refusal)
    }

    /// Ends the wait of a claim that has just left its queue, if it has lost the right to its key. Says whether it has.
    pub(crate) fn dismiss_waiter(&mut self, claim: Slot, effects: &mut Vec<Effect>) -> bool {
        let record = &self.claims.records[claim];
        if self.access.may_claim(record.session, self.locks.records[record.lock].key.as_bytes())
            || self.mutants.has(Mutant::RevokedWaiterIsGranted)
        {
            return false;
        }
        let (session, ticket) = self.finish_waiter(claim, Outcome::Refused);
        effects.push(Effect::Dismissed { session, ticket });
        true
    }

    /// Whether a caller has a right. With a document in force it returns all its rights.
    pub(crate) fn must(&self, caller: &Caller, need: Need<'_>) -> Result<Option<Rights>, Refusal> {
        match self.access().map(|in_force| in_force.document.rights(caller)) {
            Some(rights) if !rights.meet(need) && !self.mutants.has(Mutant::AdmittedIsAllowed) => {
                Err(need.refusal(caller))
            }
            rights => Ok(rights),
        }
    }

    /// The right that a caller needs for an operator's action.
    pub fn need_of_act<'a>(&'a self, caller: &Caller, act: &'a OperatorAct) -> Need<'a> {
        match act {
            OperatorAct::ForceRelease { key, .. } | OperatorAct::Retire { key, .. } => {
                Need::Key(Verb::Operate, key)
            }
            OperatorAct::ReportDead { session } => {
                let as_runner = self.only_job_of(caller, *session).map(|job| Need::Key(Verb::Lock, job));
                as_runner.filter(|need| self.must(caller, *need).is_ok()).unwrap_or(Need::All(Verb::Operate))
            }
            OperatorAct::Evict { .. } | OperatorAct::Restore { .. } => Need::All(Verb::Operate),
            OperatorAct::Transfer { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => Need::All(Verb::Members),
        }
    }

    /// The job of a session that has the caller's name and nothing but a claim to that job. `palisade once` reports such
    /// a session dead when it has given it up, so that a grant to it does not use a try.
    fn only_job_of(&self, caller: &Caller, session: SessionId) -> Option<&str> {
        let slot =
            self.find_session(session).filter(|slot| caller.holds(self.access.caller_of(*slot).name()))?;
        let record = &self.sessions.records[slot];
        let (_, claim) = record.open.iter().next().filter(|_| record.keys() == 1)?;
        let lock = &self.locks.records[self.claims.records[claim].lock];
        lock.is_job().then_some(lock.key.as_str())
    }
}

/// The first right that a write lacks. A guard reveals something about its key, so it needs a right too.
fn unmet_need<'a>(rights: &Rights, write: WriteRef<'a>) -> Option<Need<'a>> {
    let of_guards = write.guards().map(|guard| match guard {
        Guard::Held { key, .. } if !rights.meet(Need::Key(Verb::Read, key)) => Need::Key(Verb::Lock, key),
        guard => Need::Key(Verb::Read, guard.key()),
    });
    write
        .changes()
        .map(|change| Need::Key(Verb::Put, change.key()))
        .chain(of_guards)
        .find(|need| !rights.meet(*need))
}
