//! What operators do, as plainly as the rest of the model.

use super::*;
use crate::records::past::When;

impl Model {
    pub(super) fn order(&mut self, at: When, mut row: OperatorRow, now: u32, effects: &mut Vec<Effect>) {
        let place = effects.len();
        let done = match &mut row.act {
            OperatorAct::Retire { key, epoch: epoch @ Epoch::MAX }
                if self.version.0 >= 6 && !self.locks.contains_key(key) && self.has_leftovers(key) =>
            {
                *epoch = Epoch(self.epoch_floor);
                self.retire_leftovers(key).map(|()| at.revision)
            }
            act => self.operate(at, act, now, effects),
        };
        self.operators.extend((done == Ok(at.revision)).then_some(row));
        effects.insert(
            place,
            Effect::Reply(done.map_or_else(Reply::Refused, |action| Reply::OperatorDone { action })),
        );
    }

    fn operate(
        &mut self,
        at: When,
        act: &OperatorAct,
        now: u32,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        let action = at.revision;
        match act {
            OperatorAct::AddMember { node, .. } if self.version.0 >= 4 => {
                let of_node = |row: &&OperatorRow| matches!(row.act, OperatorAct::AddMember { node: n, .. } if n == *node);
                let newest = self.operators.iter().rev().take(1_000).find(of_node);
                Ok(newest.filter(|row| row.act == *act).map_or(action, |row| row.revision))
            }
            OperatorAct::Transfer { .. }
            | OperatorAct::AddMember { .. }
            | OperatorAct::ChangeVoters { .. } => Ok(self.done_before(act).unwrap_or(action)),
            OperatorAct::Restore { .. } => Err(crate::handlers::operate::not_by_order()),
            OperatorAct::ReportDead { session } | OperatorAct::Evict { session } => {
                let session = *session;
                if let Some(place) = self.sessions.iter().position(|s| s.id == session) {
                    let cause = match act {
                        OperatorAct::Evict { .. } => Cause::Evicted { action },
                        _ => Cause::ReportedDead { action },
                    };
                    self.end_session_at(at, place, cause, now, effects);
                    return Ok(action);
                }
                let is_report = matches!(act, OperatorAct::ReportDead { .. });
                if is_report && let Some(place) = self.quarantined.iter().position(|s| s.id == session) {
                    self.quarantined.remove(place);
                    let holders = self.locks.values_mut().flat_map(|l| &mut l.holders);
                    for claim in holders.filter(|c| c.session == session) {
                        if claim.standing == Standing::Quarantined {
                            claim.standing = Standing::Live;
                        }
                    }
                    let cause = Cause::ReportedDead { action };
                    self.wanted.iter_mut().chain(&mut self.unwanted).for_each(|left| {
                        let mut holders = self.locks[&left.key].holders.iter();
                        if holders.any(|c| c.epoch == left.epoch && c.session == session) {
                            left.cause = cause;
                        }
                    });
                    self.release_some(at, session, cause, now, effects);
                    return Ok(action);
                }
                if is_report && let Some(action) = self.done_before(act) {
                    return Ok(action);
                }
                match self.ended(session) {
                    Some(Cause::ReportedDead { action } | Cause::Evicted { action }) => Ok(action),
                    Some(cause) => Err(Refusal::SessionEnded { session, cause }),
                    None => Err(Refusal::SessionEnded { session, cause: Cause::Forgotten }),
                }
            }
            OperatorAct::ForceRelease { key, epoch }
                if self.reservation(key, 0).is_some_and(|it| it.epoch == *epoch) =>
            {
                self.end_reservation(at, key, TransitionKind::Forced, effects);
                Ok(action)
            }
            OperatorAct::ForceRelease { key, epoch } => {
                let last = Epoch(self.locks.get(key).map_or(self.epoch_floor, |lock| lock.epoch));
                let refusal = Refusal::NotHeld { asked: *epoch, last };
                let Some(lock) = self.locks.get(key) else { return Err(refusal) };
                if let Some(action) = self.done_before(act).filter(|_| lock.size.is_some()) {
                    return Ok(action);
                }
                let own = lock.holders.iter().map(|claim| (key, claim));
                let found = self
                    .holders(key)
                    .into_iter()
                    .chain(own)
                    .find(|(_, c)| c.epoch == epoch.0 && !c.is_reserved);
                let Some((key, holder)) = &found.map(|(key, claim)| (key.clone(), claim.clone())) else {
                    let forced = |t: &&Tenure| t.how == TransitionKind::Forced && t.epoch == epoch.0;
                    return lock.tenures.iter().find(forced).map(|t| t.ended.0).ok_or(refusal);
                };
                if self.live(holder.session).is_some() {
                    let (session, ticket) = (holder.session, holder.ticket);
                    self.finish(session, ticket, Outcome::Forced);
                    effects.push(Effect::Forced { session, ticket });
                }
                self.wanted.retain(|left| (&left.key, left.epoch) != (key, epoch.0));
                self.unwanted.retain(|left| (&left.key, left.epoch) != (key, epoch.0));
                self.free(at, key, epoch.0, TransitionKind::Forced, effects);
                let closed = |s: &Session| {
                    let mut holders = self.locks.values().flat_map(|l| &l.holders);
                    holders.any(|c| c.session == s.id && c.standing == Standing::Quarantined)
                };
                let kept = self.quarantined.iter().filter(|s| closed(s)).cloned().collect();
                self.quarantined = kept;
                Ok(action)
            }
            OperatorAct::Retire { key, epoch } => self.retire(action, act, key, *epoch),
        }
    }

    fn retire(
        &mut self,
        action: Revision,
        act: &OperatorAct,
        key: &Key,
        epoch: Epoch,
    ) -> Result<Revision, Refusal> {
        let last = self.locks.get(key).map_or(self.epoch_floor, |lock| lock.epoch);
        let Some(lock) = self.locks.get(key).filter(|lock| lock.epoch == epoch.0) else {
            let refusal = Refusal::NotAtEpoch { asked: epoch, last: Epoch(last) };
            let known = self.locks.contains_key(key);
            if let Some(action) = self.done_before(act) {
                return Ok(action);
            }
            if !known && last == epoch.0 && self.has_leftovers(key) {
                return self.retire_leftovers(key).map(|()| action);
            }
            return Err(refusal);
        };
        if !self.holders(key).is_empty()
            || !lock.holders.is_empty()
            || !lock.queue.is_empty()
            || lock.reservation.is_some()
        {
            return Err(Refusal::InUse);
        }
        if !lock.out.is_empty() {
            self.returned = action;
        }
        if self.locks[key].size.is_some() {
            self.retire_places(key)?;
        }
        self.retire_record(key);
        Ok(action)
    }

    fn has_leftovers(&self, key: &Key) -> bool {
        self.registry().any(|(_, claimant)| claimant == key) || self.noted_place(key).is_some()
    }

    fn retire_leftovers(&mut self, key: &Key) -> Result<(), Refusal> {
        if self.noted_place(key).is_some() {
            self.retire_places(key)?;
        }
        self.retain_claims(|(_, claimant)| claimant != key);
        Ok(())
    }

    fn retire_places(&mut self, pool: &Key) -> Result<(), Refusal> {
        let places: Vec<Key> = self.places(pool).into_iter().cloned().collect();
        if places.iter().any(|place| !self.holders(place).is_empty() || self.reservation(place, 0).is_some())
        {
            return Err(Refusal::InUse);
        }
        places.iter().for_each(|place| self.retire_record(place));
        Ok(())
    }

    fn retire_record(&mut self, key: &Key) {
        let (session, epoch) = (SessionId::default(), Epoch(self.locks[key].epoch));
        self.epoch_floor = self.epoch_floor.max(epoch.0);
        self.tell(Some(key), session, None, Happened::Retired { epoch });
        self.change_note(key, session, None, Value::from([]));
        self.locks.remove(key);
        self.idle.retain(|k| k != key);
        self.retain_claims(|(_, claimant)| claimant != key);
    }

    /// The revision of the same action, if it is on record.
    fn done_before(&self, act: &OperatorAct) -> Option<Revision> {
        self.operators.iter().rev().take(1_000).find(|row| row.act == *act).map(|row| row.revision)
    }

    /// See `Machine::list_operator_acts`.
    pub fn list_operator_acts(&self, after: Revision, rows: u32, clock_ms: u64) -> (Vec<OperatorRow>, bool) {
        let kept = self.operators.iter().rev().take(1_000).rev();
        let mut all: Vec<OperatorRow> = kept.filter(|row| row.revision > after).cloned().collect();
        all.iter_mut().for_each(|row| row.ago_ms = clock_ms.saturating_sub(row.ago_ms));
        let rows = rows.min(1_000) as usize;
        let more = all.len() > rows;
        all.truncate(rows);
        (all, more)
    }
}
