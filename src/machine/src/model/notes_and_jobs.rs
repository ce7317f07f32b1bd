//! Notes and jobs that run once, as plainly as the rest of the model.

use super::*;
use crate::records::past::When;
use palisade_types::{NoteRow, RunState};

pub(super) fn quota(what: &str, limit: u64) -> Refusal {
    Refusal::QuotaExceeded { what: what.to_string(), limit }
}

/// Whether a request that allows so many tries is too late for a slot with this last run, and its ticket's end if so.
fn too_late(run: &SlotRun, tries: u16) -> Option<Outcome> {
    match run.state {
        RunState::Running => None,
        RunState::Done => Some(Outcome::Done),
        _ => (run.tries >= tries).then_some(Outcome::Refused),
    }
}

pub(super) fn aged(run: &SlotRun, clock_ms: u64) -> SlotRun {
    SlotRun { ago_ms: clock_ms.saturating_sub(run.ago_ms), ..run.clone() }
}

impl Lock {
    pub(super) fn note_cost(&self) -> u64 {
        self.note.as_ref().map_or(0, |note| 96 + note.value.len() as u64)
    }

    pub(super) fn job_cost(&self) -> u64 {
        let runs = self.runs.iter().map(|run| 224 + run.slot.len() as u64 + len(&run.owner));
        if self.runs.is_empty() { 0 } else { 640 + runs.sum::<u64>() + 96 * self.forgotten.len() as u64 }
    }

    /// Whether its holder is that of a job, and has not started.
    pub(super) fn is_offered(&self) -> bool {
        let has_started = |claim: &Claim| self.runs.iter().any(|run| run.epoch.0 == claim.epoch);
        self.holders.iter().any(|claim| claim.once.is_some() && !has_started(claim))
    }

    /// Counts a try, if that is so.
    pub(super) fn start_run(&mut self, at: When, key: &Key, version: ClusterVersion) {
        let Some(claim) = self.holders.first().filter(|_| self.is_offered()).cloned() else { return };
        let Some((slot, _)) = claim.once.clone() else { return };
        let tries = 1 + self.runs.iter().find(|run| run.slot == slot).map_or(0, |run| run.tries);
        if version.0 < 7 || self.runs.iter().all(|run| run.slot != slot) {
            self.first_epochs.insert(slot.clone(), Epoch(claim.epoch));
        }
        if self.first_runs.iter().all(|first| first.0 != slot) {
            self.first_runs.push((slot.clone(), at.clock_ms));
        }
        self.runs.retain(|run| run.slot != slot);
        let (epoch, owner, ago_ms) = (Epoch(claim.epoch), claim.owner.clone(), at.clock_ms);
        self.runs.push(SlotRun {
            key: key.clone(),
            slot,
            state: RunState::Running,
            tries,
            epoch,
            owner,
            ago_ms,
        });
        self.forget_old_runs();
    }

    fn settle(&mut self, at: When, state: RunState) {
        if let Some(run) = self.runs.last_mut().filter(|run| run.state == RunState::Running) {
            (run.state, run.ago_ms) = (state, at.clock_ms);
        }
        self.forget_old_runs();
    }

    fn forget_old_runs(&mut self) {
        for is_done in [true, false] {
            let alike = |run: &SlotRun| (run.state == RunState::Done) == is_done;
            if self.runs.iter().filter(|run| alike(run)).count() > 1_000 {
                self.stops.remove(&self.runs.remove(self.runs.iter().position(alike).expect("counted")).slot);
            }
        }
    }
}

impl Model {
    /// How many keys cost something by this measure, and how much with their records.
    fn kept(&self, cost: fn(&Lock) -> u64) -> (usize, u64) {
        let kept = self.locks.iter().filter(|(_, lock)| cost(lock) > 0);
        (kept.clone().count(), kept.map(|(key, lock)| 448 + key.len() as u64 + cost(lock)).sum())
    }

    /// Answers a holder's command. Gives the key and the claim if it is to be carried out.
    fn as_holder(
        &mut self,
        (session, ticket, holds): (SessionId, Ticket, Ticket),
        objection: impl Fn(&Model, &Key, &Claim) -> Option<Refusal>,
        effects: &mut Vec<Effect>,
    ) -> Option<(Key, Claim)> {
        if let Some(reply) = self.not_new(session, ticket) {
            effects.push(Effect::Reply(reply));
            return None;
        }
        let held = match holds == ticket {
            true => Err(Refusal::TicketFinished { ticket, outcome: Outcome::Refused }),
            false => self.held_claim(session, holds),
        };
        let refusal =
            held.as_ref().map_or_else(|e| Some(e.clone()), |(key, claim)| objection(self, key, claim));
        let outcome = if refusal.is_some() { Outcome::Refused } else { Outcome::Done };
        self.finish(session, ticket, outcome);
        effects.push(Effect::Reply(
            refusal.map_or(Reply::Finished { session, ticket, outcome }, Reply::Refused),
        ));
        held.ok().filter(|_| outcome == Outcome::Done)
    }

    fn let_go(&mut self, at: When, key: &Key, claim: &Claim, effects: &mut Vec<Effect>) {
        self.finish(claim.session, claim.ticket, Outcome::Released);
        self.free(at, key, claim.epoch, TransitionKind::Released, effects);
    }

    pub(super) fn set_note(
        &mut self,
        at: When,
        by: (SessionId, Ticket, Ticket),
        value: Value,
        release: bool,
        effects: &mut Vec<Effect>,
    ) {
        let objection = |model: &Model, key: &Key, claim: &Claim| {
            if claim.mode == Mode::Shared {
                return Some(Refusal::bad_request("only an exclusive holder can write the note"));
            }
            let (before, after) = (model.locks[key].note_cost(), 96 + value.len() as u64);
            let ((notes, bytes), share) = (model.kept(Lock::note_cost), model.limits.state_bytes / 4);
            let record = if before == 0 { 448 + key.len() as u64 } else { 0 };
            if value.is_empty() || after <= before {
                None
            } else if before == 0 && notes == 100_000 {
                Some(quota("the number of notes", 100_000))
            } else if let Some(refusal) = model.too_many_kept(key, &[]).filter(|_| before == 0) {
                Some(refusal)
            } else if bytes + record + after - before > share {
                Some(quota("the size of all notes in bytes", share))
            } else if model.version.0 >= 9 && before > 0 && value.len() <= 512 {
                None
            } else {
                let charge = (key.clone(), record + after - before, None);
                model.over_quota(after - before).or_else(|| model.too_many_bytes(&charge, &[]))
            }
        };
        let Some((key, claim)) = self.as_holder(by, objection, effects) else { return };
        self.change_note(&key, claim.session, claim.owner.clone(), value);
        if release {
            self.let_go(at, &key, &claim, effects);
        }
    }

    pub(super) fn change_note(&mut self, key: &Key, session: SessionId, owner: Option<Name>, value: Value) {
        let lock = self.locks.get_mut(key).expect("a record");
        let note = Note { value, epoch: Epoch(lock.epoch) };
        if lock.note.is_some() || !note.value.is_empty() {
            lock.note = Some(note.clone()).filter(|note| !note.value.is_empty());
            self.noted.push(NoteEvent {
                revision: self.now,
                key: key.clone(),
                session,
                owner,
                note,
                is_present: false,
            });
        }
    }

    /// Forgets old slots while a quota lacks room for the slot of this claim. True if the slot then adds nothing.
    pub(super) fn make_room(&mut self, key: &Key, claim: &Claim) -> bool {
        let Some((slot, _)) = &claim.once else { return false };
        let (runs, forgotten) =
            self.locks.get(key).map_or((&[][..], &[][..]), |it| (&it.runs, &it.forgotten));
        if runs.iter().any(|run| run.slot == *slot) || forgotten.contains(slot) {
            return true;
        }
        if self.version.0 < 12 {
            return runs.iter().filter(|run| run.state == RunState::Done).count() == 1_000;
        }
        let cost = 224 + slot.len() as u64 + if runs.is_empty() { 640 + 448 + key.len() as u64 } else { 0 };
        let before = self.kept(Lock::job_cost).1;
        loop {
            let (bytes, full) = (self.kept(Lock::job_cost).1, self.full_prefixes(key, cost));
            if bytes + cost <= before {
                return true;
            }
            let is_full = !full.is_empty() || bytes + cost > self.limits.state_bytes / 4;
            let helps = |job: &Key| is_full && full.iter().all(|prefix| self.is_charged(prefix, job));
            let jobs = self.locks.iter().filter(|(job, lock)| lock.runs.len() > 1 && helps(job));
            let Some((_, job)) = jobs.map(|(job, lock)| (lock.runs.len(), job.clone())).max() else {
                return false;
            };
            let lock = self.locks.get_mut(&job).expect("a job");
            let oldest = lock.runs.remove(0).slot;
            lock.first_runs.retain(|first| first.0 != oldest);
            lock.forgotten.push(oldest);
        }
    }

    /// The answer to a request for a slot that makes no claim, for a reason that only jobs have.
    pub(super) fn no_run(&self, at: When, key: &Key, claim: &Claim) -> Option<(Outcome, Reply)> {
        let (slot, tries) = claim.once.as_ref()?;
        let refuse = |refusal| Some((Outcome::Refused, Reply::Refused(refusal)));
        let ((jobs, mut bytes), share) = (self.kept(Lock::job_cost), self.limits.state_bytes / 4);
        match self.locks.get(key) {
            None if jobs == 100_000 => return refuse(quota("the number of jobs", 100_000)),
            None => bytes += 640 + 448 + key.len() as u64,
            Some(lock) if lock.runs.is_empty() => return refuse(Refusal::ClassMismatch { has: lock.class }),
            Some(lock) if lock.forgotten.contains(slot) => {
                return refuse(crate::handlers::forgetting::slot_is_forgotten(slot));
            }
            Some(lock) => {
                let is_over = |run: &SlotRun| run.slot == *slot && too_late(run, *tries).is_some();
                if let Some(refusal) = self.paused(key).filter(|_| !lock.runs.iter().any(is_over)) {
                    return refuse(refusal);
                }
                if let Some(run) = lock.runs.iter().find(|run| run.slot == *slot) {
                    let (outcome, run) = (too_late(run, *tries)?, Box::new(aged(run, at.clock_ms)));
                    return Some((
                        outcome,
                        Reply::SlotOver { session: claim.session, ticket: claim.ticket, run },
                    ));
                }
            }
        }
        refuse(quota("the size of all jobs in bytes", share))
            .filter(|_| !claim.has_room && bytes + 224 + slot.len() as u64 > share)
    }

    pub(super) fn finish_run(
        &mut self,
        at: When,
        by: (SessionId, Ticket, Ticket),
        (status, stopped): (u8, bool),
        effects: &mut Vec<Effect>,
    ) {
        let objection = |model: &Model, key: &Key, claim: &Claim| {
            claim.once.is_none().then(|| Refusal::ClassMismatch { has: model.locks[key].class })
        };
        let Some((key, claim)) = self.as_holder(by, objection, effects) else { return };
        let lock = self.locks.get_mut(&key).expect("held");
        lock.start_run(at, &key, self.version);
        let run = lock.runs.last_mut().expect("it has started");
        let stops = lock.stops.entry(run.slot.clone()).or_default();
        if stopped && status != 0 && *stops < 10 {
            (*stops, run.tries) = (*stops + 1, run.tries - 1);
        }
        lock.settle(at, RunState::of_status(status));
        self.let_go(at, &key, &claim, effects);
    }

    /// A holder has left a key. If it ran a slot, those that are too late for the slot now leave the queue.
    pub(super) fn end_run(&mut self, at: When, key: &Key, effects: &mut Vec<Effect>) {
        let lock = self.locks.get_mut(key).expect("it was held");
        lock.settle(at, RunState::Lost);
        let Some(run) = lock.runs.last().map(|run| aged(run, at.clock_ms)) else { return };
        let end_of = |claim: &Claim| too_late(&run, claim.once.as_ref().filter(|once| once.0 == run.slot)?.1);
        let mut late: Vec<_> =
            lock.queue.iter().filter_map(|claim| Some((claim.clone(), end_of(claim)?))).collect();
        lock.queue.retain(|claim| end_of(claim).is_none());
        late.sort_by_key(|(claim, _)| claim.once.clone());
        for (Claim { session, ticket, .. }, outcome) in late {
            self.finish(session, ticket, outcome);
            self.remember(
                (session, ticket),
                outcome,
                Some(repeats::Asked::Slot(key.clone(), run.slot.clone())),
            );
            effects.push(Effect::SlotOver { session, ticket, run: Box::new(run.clone()) });
        }
    }

    /// See `Machine::noted`.
    pub fn noted(&self) -> &[NoteEvent] {
        &self.noted
    }

    /// All notes, in the order of their keys.
    pub fn notes(&self) -> Vec<NoteRow> {
        self.locks
            .iter()
            .filter_map(|(key, lock)| Some(NoteRow { key: key.clone(), note: lock.note.clone()? }))
            .collect()
    }

    /// All slots of a job, newest run first.
    pub fn runs(&self, key: &Key, clock_ms: u64) -> Vec<SlotRun> {
        self.locks
            .get(key)
            .iter()
            .flat_map(|lock| lock.runs.iter().rev())
            .map(|run| aged(run, clock_ms))
            .collect()
    }
}
