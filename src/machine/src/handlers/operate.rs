//! What operators do to other people's sessions and keys, and the record of it.

use alloc::format;
use alloc::vec::Vec;

use palisade_types::{
    ActRef, Caller, Cause, ClusterVersion, Epoch, Key, Mutant, Name, NameError, OperatorAct, Outcome,
    Refusal, Reply, Revision, SessionId, TransitionKind,
};

use crate::containers::slab::{NONE, Slot};
use crate::machine::{Effect, Machine};
use crate::records::acts::Record;
use crate::records::claims::State;
use crate::records::locks::Role;
use crate::records::past::When;
use crate::records::tally::Use;

/// An action that is asked for.
pub(crate) struct Order {
    act: OperatorAct,
    by: Name,
    reason: Name,
}

impl Order {
    pub(crate) fn new(by: &str, reason: &str, act: ActRef<'_>) -> Result<Order, NameError> {
        Ok(Order { act: act.to_act()?, by: Name::new(by)?, reason: Name::new(reason)? })
    }
}

/// What is said to whoever orders a restore of a cluster that runs.
pub(crate) fn not_by_order() -> Refusal {
    let reason = "a backup is restored by `palisade restore`, into new directories";
    Refusal::bad_request(reason)
}

impl Machine {
    /// Carries an action out and records it. One that was carried out before is answered with the
    /// revision it had then; one that fits nothing is refused. Neither leaves a record.
    pub(crate) fn operate(
        &mut self,
        at: When,
        caller: &Caller,
        mut order: Order,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) {
        if let Err(refusal) = self.must(caller, self.need_of_act(caller, &order.act)) {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        let answer = effects.len();
        effects.push(Effect::Reply(Reply::OperatorDone { action: at.revision }));
        let done = match &mut order.act {
            OperatorAct::ReportDead { session } => {
                self.dismiss(at, *session, Cause::ReportedDead { action: at.revision }, release_now, effects)
            }
            OperatorAct::Evict { session } => {
                self.dismiss(at, *session, Cause::Evicted { action: at.revision }, release_now, effects)
            }
            OperatorAct::ForceRelease { key, epoch } => self.force_release(at, key, *epoch, effects),
            OperatorAct::Retire { key, epoch } if self.is_of_leftovers(key, *epoch) => {
                *epoch = self.locks.epoch_floor;
                self.retire_leftovers(key).map(|()| at.revision)
            }
            OperatorAct::Retire { key, epoch } => self.retire(at, key, *epoch),
            // Nothing of the state changes; the leader acts once it is on record.
            OperatorAct::Transfer { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => Ok(self.repeats(&order.act).unwrap_or(at.revision)),
            OperatorAct::Restore { .. } => Err(not_by_order()),
        };
        match done {
            Ok(action) if action == at.revision => {
                let Order { act, by, reason } = order;
                let row = self.audit(act.verb(), caller);
                (row.key, row.session, row.detail) =
                    (act.key().cloned(), act.ends(), format!("{act}: {reason}"));
                if let OperatorAct::ForceRelease { epoch, .. } | OperatorAct::Retire { epoch, .. } = &act {
                    row.epoch = Some(*epoch);
                }
                self.acts.push(Record { revision: at.revision, clock_ms: at.clock_ms, act, by, reason });
            }
            Ok(action) => effects[answer] = Effect::Reply(Reply::OperatorDone { action }),
            Err(refusal) => effects[answer] = Effect::Reply(Reply::Refused(refusal)),
        }
    }

    fn dismiss(
        &mut self,
        at: When,
        session: SessionId,
        cause: Cause,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        if let Some(slot) = self.find_session(session) {
            self.note_death(at, slot, cause, None);
            self.end_live(at, slot, cause, release_now, effects);
            return Ok(at.revision);
        }
        let is_report = matches!(cause, Cause::ReportedDead { .. });
        if is_report
            && session.shard == self.shard
            && let Some(slot) = self.sessions.find_quarantined(session.opened)
        {
            self.release_quarantined(at, slot, cause, release_now, effects);
            return Ok(at.revision);
        }
        // Of a session in quarantine there may be a report, although it ended otherwise.
        if is_report && let Some(action) = self.acts.before(&OperatorAct::ReportDead { session }) {
            return Ok(action);
        }
        match self.ended(session) {
            Some(Cause::ReportedDead { action } | Cause::Evicted { action }) => Ok(action),
            _ => Err(self.gone(session)),
        }
    }

    /// Takes a key from the grant with this epoch, and hands it to the next in line.
    fn force_release(
        &mut self,
        at: When,
        key: &Key,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        if self.is_reserved_at(key, epoch) {
            self.end_reservation(at, key, TransitionKind::Forced, effects);
            return Ok(at.revision);
        }
        let Some(slot) = self.locks.find_slot(key.as_bytes()) else {
            return Err(Refusal::NotHeld { asked: epoch, last: self.locks.last_epoch(key) });
        };
        // After a restore several places may be in quarantine under one epoch. A repetition must not take the next.
        if self.locks.records[slot].role == Role::Pool
            && let Some(action) = self.acts.before(&OperatorAct::ForceRelease { key: key.clone(), epoch })
        {
            return Ok(action);
        }
        let Some(claim) = self.holder_at(slot, epoch) else {
            return self.forced_before(slot, epoch);
        };
        let record = &self.claims.records[claim];
        let (owner, ticket) = (record.session, record.ticket);
        match record.state {
            State::Ending => {
                let awaited = self.is_wanted(record);
                let list = if awaited { &mut self.wanted } else { &mut self.unwanted };
                self.claims.unlink(list, claim);
            }
            State::Quarantined => self.leave_quarantine(owner, claim),
            State::Held | State::Offered | State::Queued => {
                let session = self.id(self.sessions.records[owner].opened);
                self.sessions.records[owner].tickets.finish(ticket, Outcome::Forced);
                self.lose(session.opened, ticket);
                effects.push(Effect::Forced { session, ticket });
            }
        }
        self.end_hold(at, claim, TransitionKind::Forced, effects);
        Ok(at.revision)
    }

    /// The claim that holds a key, or a place of that pool, under this epoch.
    pub(crate) fn holder_at(&self, slot: Slot, epoch: Epoch) -> Option<Slot> {
        self.claim_at(slot, epoch).filter(|claim| self.is_granted(*claim))
    }

    fn claim_at(&self, slot: Slot, epoch: Epoch) -> Option<Slot> {
        let lock = self.locks.records.get(slot)?;
        if lock.holder == NONE || lock.role == Role::Pool {
            return self
                .pools
                .holders(slot)
                .chain(self.holders_of(slot))
                .find(|claim| self.tenure_of(*claim).0 == epoch);
        }
        if self.mutants.has(Mutant::ForceIgnoresEpoch) {
            return Some(lock.holder);
        }
        if !self.claims.records[lock.holder].is_shared() {
            return (lock.epoch == epoch).then_some(lock.holder);
        }
        self.holders.iter(lock.holder_group()).find(|hold| hold.epoch == epoch).map(|hold| hold.claim)
    }

    /// One claim of a dead session is no longer in quarantine; perhaps it was the last.
    pub(crate) fn leave_quarantine(&mut self, owner: Slot, claim: Slot) {
        self.claims.set_quarantined(claim, false);
        let session = &self.sessions.records[owner];
        let opened = session.opened;
        let is_closed = |(_, claim): (_, Slot)| self.claims.records[claim].state == State::Quarantined;
        if !session.open.iter().any(is_closed) {
            self.sessions.end_quarantine(opened);
        }
    }

    /// The answer about a grant that does not hold its key: it may be gone because it was forced to.
    fn forced_before(&self, slot: Slot, epoch: Epoch) -> Result<Revision, Refusal> {
        let lock = &self.locks.records[slot];
        let tenure = self.locks.history(slot).tenure(epoch);
        match tenure.filter(|tenure| tenure.how == TransitionKind::Forced) {
            Some(tenure) => Ok(tenure.ended.revision),
            None => Err(Refusal::NotHeld { asked: epoch, last: lock.epoch }),
        }
    }

    /// Whether a retirement is only for what a key without a record has left, such as the claims of another shard's key.
    /// It names no epoch: the floor may stand still, and the key's next retirement would then be taken for a repetition.
    pub(crate) fn is_of_leftovers(&self, key: &Key, epoch: Epoch) -> bool {
        epoch == Epoch::MAX
            && self.version >= ClusterVersion::LIMITS
            && self.locks.find(key.as_bytes()).is_none()
            && self.has_leftovers(key)
    }

    /// Forgets a free key whose last grant has this epoch, with its note, its slots, its places and its claims to
    /// resources. A key without a record may have leftovers all the same: they go if the epoch is the floor.
    fn retire(&mut self, at: When, key: &Key, epoch: Epoch) -> Result<Revision, Refusal> {
        let (found, last) = (self.locks.find(key.as_bytes()), self.locks.last_epoch(key));
        let Some(record) = found.filter(|_| last == epoch) else {
            let act = OperatorAct::Retire { key: key.clone(), epoch };
            if let Some(action) = self.acts.before(&act) {
                return Ok(action);
            }
            if found.is_none() && last == epoch && self.has_leftovers(key) {
                return self.retire_leftovers(key).map(|()| at.revision);
            }
            return Err(Refusal::NotAtEpoch { asked: epoch, last });
        };
        let slot = self.locks.unpack(record);
        if self.is_in_use(slot) {
            return Err(Refusal::InUse);
        }
        let floor = self.locks.epoch_floor;
        if self.locks.records[slot].role == Role::Pool {
            self.places_to_retire(key)?.iter().for_each(|place| self.retire_record(place));
        }
        self.retire_record(key);
        if self.mutants.has(Mutant::RetiredKeyReusesEpoch) {
            self.locks.epoch_floor = floor;
        }
        Ok(at.revision)
    }

    /// Forgets a free key that has a record, and tells its watchers.
    pub(crate) fn retire_record(&mut self, key: &Key) {
        let slot = self.locks.unpack(self.locks.find(key.as_bytes()).expect("the key has a record"));
        self.tell_retired(key, self.locks.records[slot].epoch);
        self.forget_key(slot, key);
        self.withdraw_claims(key);
    }

    pub(crate) fn is_in_use(&self, slot: Slot) -> bool {
        self.holding(slot) > 0
            || self.shown_holding(slot) > 0
            || self.shown_waiting(slot) > 0
            || self.locks.records[slot].has_reservation()
    }

    /// Removes the record of a free key, with its note, its slots and its pause, or its size and its drained places.
    pub(crate) fn forget_key(&mut self, slot: Slot, key: &Key) {
        self.unmark_all(slot, key);
        if self.locks.records[slot].has_reservation() {
            self.unmark_reserved(slot);
        }
        self.write_note(slot, None, &[]);
        let kept = self.kept();
        self.jobs.forget(key);
        self.expectations.remove(key);
        self.count_kept(key, kept);
        self.pools.sizes.remove(key);
        self.access.count(None, key, Use::Kept, -i64::from(self.locks.records[slot].role != Role::Lock));
        self.locks.reclaim(slot);
    }

    /// The record that an action only repeats. A move back to an earlier address equals an earlier action, but is a
    /// new one. Builds before [`ClusterVersion::NOTES`] take it for a repetition, and replicas must agree.
    pub(crate) fn repeats(&self, act: &OperatorAct) -> Option<Revision> {
        let placed = |act: &OperatorAct| {
            if let OperatorAct::AddMember { node, .. } = act { Some(*node) } else { None }
        };
        if placed(act).is_none() || self.version < ClusterVersion::NOTES {
            return self.acts.before(act);
        }
        let newest = self.acts.0.iter().rfind(|record| placed(&record.act) == placed(act))?;
        (newest.act == *act).then_some(newest.revision)
    }

    /// The session that a death report would find: a live one, or one with keys in quarantine.
    pub(crate) fn ends_of(&self, session: SessionId) -> Option<Slot> {
        let is_here = session.shard == self.shard;
        let closed = || self.sessions.find_quarantined(session.opened).filter(|_| is_here);
        self.find_session(session).or_else(closed)
    }
}
