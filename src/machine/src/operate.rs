//! What operators do to other people's sessions and keys, and the record of it.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;

use palisade_types::limits::{OPERATOR_ACTS_KEPT, PAGE_ROWS_MAX};
use palisade_types::{
    ActRef, Caller, Cause, ClusterVersion, Epoch, Key, LogIndex, Mutant, Name, NameError, OperatorAct,
    OperatorRow, Outcome, Refusal, Reply, SessionId, TransitionKind,
};

use crate::access::Use;
use crate::claims::State;
use crate::garbage::Garbage;
use crate::locks::Role;
use crate::machine::{Applied, Effect, Machine};
use crate::slab::{NONE, Slot};
use crate::snapshot::frozen::FrozenQueue;

/// An action that was carried out.
#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) revision: LogIndex,
    pub(crate) clock_ms: u64,
    pub(crate) act: OperatorAct,
    pub(crate) by: Name,
    pub(crate) reason: Name,
}

/// The last actions, oldest first.
#[derive(Default)]
pub(crate) struct Acts(VecDeque<Record>, Option<Box<FrozenQueue<Record>>>);

impl Acts {
    pub(crate) fn push(&mut self, record: Record) {
        if self.0.len() == OPERATOR_ACTS_KEPT {
            let oldest = self.0.pop_front();
            if let (Some(frozen), Some(oldest)) = (&mut self.1, &oldest) {
                frozen.keep(oldest);
            }
        }
        self.0.push_back(record);
    }

    pub(crate) fn freeze(&mut self) {
        self.1 = Some(Box::new(FrozenQueue::new(self.0.len())));
    }

    pub(crate) fn thaw(&mut self, garbage: &mut Garbage) {
        if let Some(frozen) = self.1.take() {
            frozen.discard(garbage);
        }
    }

    /// The next ones of the freeze.
    pub(crate) fn give(&mut self, bytes_max: usize) -> Option<Vec<Record>> {
        let size = |record: &Record| {
            64 + record.by.len() + record.reason.len() + record.act.key().map_or(0, |key| key.len())
        };
        self.1.as_mut()?.give(|at| self.0.get(at), bytes_max, size)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The next of a snapshot's, oldest first. False if there is no room, or it is not newer.
    pub(crate) fn restore(&mut self, record: Record) -> bool {
        let is_next = self.0.back().is_none_or(|last| last.revision < record.revision);
        let has_room = self.0.len() < OPERATOR_ACTS_KEPT;
        self.0.push_back(record);
        is_next && has_room
    }

    /// Not while a snapshot is taken.
    pub(crate) fn retain(&mut self, stays: impl Fn(&OperatorAct) -> bool) {
        self.0.retain(|record| stays(&record.act));
    }

    pub(crate) fn into_iter(self) -> impl Iterator<Item = Record> {
        self.0.into_iter()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Record> {
        self.0.iter()
    }

    pub(crate) fn at(&self, revision: LogIndex) -> Option<&Record> {
        self.0.get(self.0.binary_search_by_key(&revision, |record| record.revision).ok()?)
    }

    /// The same action, if it was carried out already. One that names a session, a grant or a leadership is
    /// carried out once at most.
    fn before(&self, act: &OperatorAct) -> Option<LogIndex> {
        self.0.iter().find(|record| record.act == *act).map(|record| record.revision)
    }

    pub(crate) fn check(&self) {
        assert!(self.0.len() <= OPERATOR_ACTS_KEPT);
        assert!(self.0.iter().is_sorted_by(|a, b| a.revision < b.revision), "one action an entry");
    }
}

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
    Refusal::BadRequest { reason: reason.into() }
}

impl Machine {
    /// Carries an action out and records it. One that was carried out before is answered with the
    /// revision it had then; one that fits nothing is refused. Neither leaves a record.
    pub(crate) fn operate(
        &mut self,
        at: Applied,
        caller: &Caller,
        mut order: Order,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) {
        if let Err(refusal) = self.must(caller, self.need_of_act(caller, &order.act)) {
            return effects.push(Effect::Reply(Reply::Refused(refusal)));
        }
        let answer = effects.len();
        effects.push(Effect::Reply(Reply::OperatorDone { action: at.index }));
        let done = match &mut order.act {
            OperatorAct::ReportDead { session } => {
                self.dismiss(at, *session, Cause::ReportedDead { action: at.index }, release_now, effects)
            }
            OperatorAct::Evict { session } => {
                self.dismiss(at, *session, Cause::Evicted { action: at.index }, release_now, effects)
            }
            OperatorAct::ForceRelease { key, epoch } => self.force_release(at, key, *epoch, effects),
            OperatorAct::Retire { key, epoch } if self.only_withdraws(key, *epoch) => {
                *epoch = self.locks.epoch_floor;
                self.withdraw_claims(key);
                Ok(at.index)
            }
            OperatorAct::Retire { key, epoch } => self.retire(at, key, *epoch),
            // Nothing of the state changes; the leader acts once it is on record.
            OperatorAct::Transfer { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => Ok(self.repeats(&order.act).unwrap_or(at.index)),
            OperatorAct::Restore { .. } => Err(not_by_order()),
        };
        match done {
            Ok(action) if action == at.index => {
                let Order { act, by, reason } = order;
                let row = self.audit(act.verb(), caller);
                (row.key, row.session, row.detail) =
                    (act.key().cloned(), act.ends(), format!("{act}: {reason}"));
                if let OperatorAct::ForceRelease { epoch, .. } | OperatorAct::Retire { epoch, .. } = &act {
                    row.epoch = Some(*epoch);
                }
                self.acts.push(Record { revision: at.index, clock_ms: at.clock_ms, act, by, reason });
            }
            Ok(action) => effects[answer] = Effect::Reply(Reply::OperatorDone { action }),
            Err(refusal) => effects[answer] = Effect::Reply(Reply::Refused(refusal)),
        }
    }

    fn dismiss(
        &mut self,
        at: Applied,
        session: SessionId,
        cause: Cause,
        release_now: u32,
        effects: &mut Vec<Effect>,
    ) -> Result<LogIndex, Refusal> {
        if let Some(slot) = self.find_session(session) {
            self.note_death(at, slot, cause, None);
            self.end_live(at, slot, cause, release_now, effects);
            return Ok(at.index);
        }
        let is_report = matches!(cause, Cause::ReportedDead { .. });
        if is_report
            && session.shard == self.shard
            && let Some(slot) = self.sessions.find_quarantined(session.opened)
        {
            self.release_quarantined(at, slot, cause, release_now, effects);
            return Ok(at.index);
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
        at: Applied,
        key: &Key,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) -> Result<LogIndex, Refusal> {
        let Some(slot) = self.locks.find(key.as_bytes()) else {
            return Err(Refusal::NotHeld { asked: epoch, last: self.locks.epoch_floor });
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
            State::Held | State::Queued => {
                let session = self.id(self.sessions.records[owner].opened);
                self.sessions.records[owner].tickets.finish(ticket, Outcome::Forced);
                self.lose(session.opened, ticket);
                effects.push(Effect::Forced { session, ticket });
            }
        }
        self.end_hold(at, claim, TransitionKind::Forced, effects);
        Ok(at.index)
    }

    /// The claim that holds a key, or a place of that pool, under this epoch.
    pub(crate) fn holder_at(&self, slot: Slot, epoch: Epoch) -> Option<Slot> {
        let lock = &self.locks.records[slot];
        if lock.holder == NONE {
            return self.pools.holders(slot).find(|claim| self.tenure_of(*claim).0 == epoch);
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
    fn forced_before(&self, slot: Slot, epoch: Epoch) -> Result<LogIndex, Refusal> {
        let lock = &self.locks.records[slot];
        let tenure = self.locks.history(slot).tenure(epoch);
        match tenure.filter(|tenure| tenure.how == TransitionKind::Forced) {
            Some(tenure) => Ok(tenure.ended.revision),
            None => Err(Refusal::NotHeld { asked: epoch, last: lock.epoch }),
        }
    }

    /// Whether a retirement is that of another shard's key, whose claims to resources are here. It names no epoch of this
    /// shard: the floor may stand still, and the key's next retirement would then be taken for a repetition.
    fn only_withdraws(&self, key: &Key, epoch: Epoch) -> bool {
        epoch == Epoch::MAX
            && self.version >= ClusterVersion::LIMITS
            && self.locks.find(key.as_bytes()).is_none()
            && self.resources.is_claimant(key)
    }

    /// Forgets a free key whose last grant has this epoch, with its note, its slots and its claims to resources. A key
    /// whose record was reclaimed may have claims all the same: they go if the epoch is the floor.
    fn retire(&mut self, at: Applied, key: &Key, epoch: Epoch) -> Result<LogIndex, Refusal> {
        let found = self.locks.find(key.as_bytes());
        let last = found.map_or(self.locks.epoch_floor, |slot| self.locks.records[slot].epoch);
        let Some(slot) = found.filter(|_| last == epoch) else {
            let act = OperatorAct::Retire { key: key.clone(), epoch };
            if let Some(action) = self.acts.before(&act) {
                return Ok(action);
            }
            if found.is_none() && last == epoch && self.withdraw_claims(key) {
                return Ok(at.index);
            }
            return Err(Refusal::NotAtEpoch { asked: epoch, last });
        };
        if self.is_in_use(slot) {
            return Err(Refusal::InUse);
        }
        let floor = self.locks.epoch_floor;
        self.tell_retired(key, self.locks.records[slot].epoch);
        self.forget_key(slot, key);
        self.withdraw_claims(key);
        if self.mutants.has(Mutant::RetiredKeyReusesEpoch) {
            self.locks.epoch_floor = floor;
        }
        Ok(at.index)
    }

    fn is_in_use(&self, slot: Slot) -> bool {
        self.shown_holding(slot) > 0 || self.locks.records[slot].queue.len > 0
    }

    /// Removes the record of a free key, with its note, its slots and its pause, or its size and its drained places.
    pub(crate) fn forget_key(&mut self, slot: Slot, key: &Key) {
        self.unmark_all(slot, key);
        self.write_note(slot, None, &[]);
        self.jobs.forget(key);
        self.pools.sizes.remove(key);
        self.access.count(None, key, Use::Kept, -i32::from(self.locks.records[slot].role != Role::Lock));
        self.locks.reclaim(slot);
    }

    /// Whether an action would end a session or free or forget a key, if it were applied to this state.
    pub fn frees(&self, act: &OperatorAct) -> bool {
        let find = |key: &Key| self.locks.find(key.as_bytes());
        match act {
            OperatorAct::ReportDead { session } => self.ends_of(*session).is_some(),
            OperatorAct::Evict { session } => self.find_session(*session).is_some(),
            OperatorAct::ForceRelease { key, epoch } => {
                find(key).is_some_and(|slot| self.holder_at(slot, *epoch).is_some())
            }
            OperatorAct::Transfer { .. }
            | OperatorAct::Restore { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => false,
            OperatorAct::Retire { key, epoch } if self.only_withdraws(key, *epoch) => true,
            OperatorAct::Retire { key, epoch } => match find(key) {
                Some(slot) => self.locks.records[slot].epoch == *epoch && !self.is_in_use(slot),
                None => self.locks.epoch_floor == *epoch && self.resources.is_claimant(key),
            },
        }
    }

    /// Whether an action is on record.
    pub fn has_act(&self, act: &OperatorAct) -> bool {
        self.repeats(act).is_some()
    }

    /// The record that an action only repeats. A move back to an earlier address equals an earlier action, but is a
    /// new one. Builds before [`ClusterVersion::NOTES`] take it for a repetition, and replicas must agree.
    fn repeats(&self, act: &OperatorAct) -> Option<LogIndex> {
        let placed = |act: &OperatorAct| {
            if let OperatorAct::AddMember { node, .. } = act { Some(*node) } else { None }
        };
        if placed(act).is_none() || self.version < ClusterVersion::NOTES {
            return self.acts.before(act);
        }
        let newest = self.acts.0.iter().rfind(|record| placed(&record.act) == placed(act))?;
        (newest.act == *act).then_some(newest.revision)
    }

    /// The action on record at this revision.
    pub fn act_at(&self, revision: LogIndex) -> Option<&OperatorAct> {
        self.acts.at(revision).map(|record| &record.act)
    }

    /// The session that a death report would find: a live one, or one with keys in quarantine.
    pub(crate) fn ends_of(&self, session: SessionId) -> Option<Slot> {
        let is_here = session.shard == self.shard;
        let closed = || self.sessions.find_quarantined(session.opened).filter(|_| is_here);
        self.find_session(session).or_else(closed)
    }

    /// How many keys the end of a session would free, or a report of its death.
    pub fn keys_to_free(&self, session: SessionId) -> u32 {
        let record = self.ends_of(session).map(|slot| &self.sessions.records[slot]);
        record.map_or(0, |session| session.open.held + session.values())
    }

    /// A page of the actions on record from behind a revision, oldest first, of at most
    /// [`PAGE_ROWS_MAX`] rows; and whether more follow.
    pub fn list_operator_acts(&self, after: LogIndex, rows: u32, clock_ms: u64) -> (Vec<OperatorRow>, bool) {
        let all = &self.acts.0;
        let from = all.partition_point(|record| record.revision <= after);
        let rows = rows.min(PAGE_ROWS_MAX) as usize;
        let page = all.iter().skip(from).take(rows).map(|record| OperatorRow {
            revision: record.revision,
            act: record.act.clone(),
            by: record.by.clone(),
            reason: record.reason.clone(),
            ago_ms: self.calendar.ago(clock_ms, record.clock_ms),
        });
        (page.collect(), all.len() - from > rows)
    }
}
