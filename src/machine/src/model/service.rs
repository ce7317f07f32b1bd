//! Drained places, paused jobs and the health of jobs, as plainly as the rest of the model.

use palisade_types::access::Verb;
use palisade_types::findings::JobResult;
use palisade_types::{RunState, ServiceOrder};

use super::notes_and_jobs::{aged, quota};
use super::*;
use crate::handlers::service::{no_such_place, no_target};
use crate::records::past::When;

fn since((_, out): &(Revision, OutOfService), clock_ms: u64) -> OutOfService {
    OutOfService::new(out.by.clone(), out.reason.clone(), clock_ms.saturating_sub(out.ago_ms))
}

impl Lock {
    pub(super) fn service_cost(&self) -> u64 {
        self.out.values().map(|(_, out)| 256 + (out.by.len() + out.reason.len()) as u64).sum()
    }

    fn is_older(&self, slot: &Name, other: &Name) -> bool {
        let is_date = |name: &str| {
            name.split_once('-')
                .is_some_and(|(year, _)| year.len() == 4 && year.chars().all(|c| c.is_ascii_digit()))
        };
        if is_date(slot) && is_date(other) && slot.len() == other.len() {
            return slot < other;
        }
        self.first_epochs[slot] < self.first_epochs[other]
    }

    fn failure(&self) -> Option<&SlotRun> {
        let has_failed = |run: &SlotRun| match run.state {
            RunState::Running => run.tries >= 3,
            state => state != RunState::Done,
        };
        let is_made_good = |run: &SlotRun| {
            let mut later = self.runs.iter().filter(|later| later.epoch > run.epoch);
            later.any(|later| later.state == RunState::Done && !self.is_older(&later.slot, &run.slot))
        };
        self.runs.iter().rfind(|run| has_failed(run) && !is_made_good(run))
    }
}

impl Model {
    pub(super) fn set_service(
        &mut self,
        at: When,
        caller: &Caller,
        order: ServiceOrder,
        effects: &mut Vec<Effect>,
    ) -> Result<Revision, Refusal> {
        let ServiceOrder { key, place, in_service, as_of, by, reason } = order;
        if let Some(refusal) = self.lacks(caller, Need::Key(Verb::Operate, &key)) {
            return Err(refusal);
        }
        let action = Action::Service { key: key.clone(), place, in_service };
        let row = ActionRow {
            revision: at.revision,
            action,
            by: by.clone(),
            reason: reason.clone(),
            ago_ms: at.clock_ms,
        };
        let row = (self.version >= ClusterVersion::DETAILS).then_some(row);
        let drained = self.locks.values().flat_map(|lock| lock.out.keys().flatten()).count();
        let fits =
            |lock: &&mut Lock| if place.is_some() { lock.size.is_some() } else { !lock.runs.is_empty() };
        let lock = self.locks.get_mut(&key).filter(fits).ok_or_else(|| no_target(place))?;
        if let Some(&(revision, _)) = lock.out.get(&place) {
            if !in_service {
                return Ok(revision);
            }
            if revision > as_of {
                return Err(ServiceOrder::overtaken());
            }
            lock.out.remove(&place);
            self.returned = at.revision;
            self.service_acts.extend(row);
            self.admit(at, &key, effects);
            return Ok(at.revision);
        }
        match place.zip(lock.size) {
            Some((place, size)) if place >= size => return Err(no_such_place(place, size)),
            _ if in_service => return Ok(at.revision),
            _ if self.returned > as_of => return Err(ServiceOrder::overtaken()),
            Some(_) if drained == 1_000 => return Err(quota("the number of drained places", 1_000)),
            _ => lock.out.insert(place, (at.revision, OutOfService::new(by, reason, at.clock_ms))),
        };
        self.service_acts.extend(row);
        match place {
            Some(place) => self.withdraw_places(at, &key, |it| it == place, effects),
            None => self.dismiss_unstarted(at, &key, effects),
        }
        Ok(at.revision)
    }

    fn dismiss_unstarted(&mut self, at: When, key: &Key, effects: &mut Vec<Effect>) {
        let lock = self.locks.get_mut(key).expect("a job");
        let offer =
            lock.holders.first().filter(|it| lock.is_offered() && it.standing == Standing::Live).cloned();
        for Claim { session, ticket, .. } in core::mem::take(&mut lock.queue).into_iter().chain(offer.clone())
        {
            self.finish(session, ticket, Outcome::Refused);
            effects.push(Effect::Dismissed { session, ticket });
        }
        self.sort_backlog();
        if let Some(offer) = offer {
            self.free(at, key, offer.epoch, TransitionKind::Released, effects);
        }
    }

    /// All that `Machine::list_all_actions` lists.
    pub fn actions(&self, clock_ms: u64) -> Vec<ActionRow> {
        let aged = |row: &ActionRow| ActionRow { ago_ms: clock_ms.saturating_sub(row.ago_ms), ..row.clone() };
        let mut all: Vec<ActionRow> = self.service_acts.iter().rev().take(1_000).map(aged).collect();
        all.extend(self.changes.iter().rev().take(1_000).map(aged));
        all.extend(self.list_operator_acts(Revision(0), 1_000, clock_ms).0.into_iter().map(ActionRow::from));
        all.sort_by_key(|row| row.revision);
        all
    }

    /// The refusal of a claim to a job that is paused.
    pub(super) fn paused(&self, key: &Key) -> Option<Refusal> {
        self.locks.get(key)?.out.get(&None).map(|(_, out)| Refusal::paused(&out.by, &out.reason))
    }

    /// The drained places of a pool, in order.
    pub fn drained(&self, key: &Key, clock_ms: u64) -> Vec<(u16, OutOfService)> {
        let all = self.locks[key].out.iter();
        all.filter_map(|(place, out)| Some(((*place)?, since(out, clock_ms)))).collect()
    }

    /// All jobs, in the order of their keys.
    pub fn job_results(&self, clock_ms: u64) -> Vec<JobResult> {
        let row = |run: &SlotRun| aged(run, clock_ms);
        let result = |lock: &Lock| {
            let success = lock.runs.iter().rfind(|run| run.state == RunState::Done);
            let mut result =
                JobResult::new(row(lock.runs.last()?), success.map(row), lock.queue.len() as u32);
            result.failure = lock.failure().map(row);
            result.paused = lock.out.get(&None).map(|out| since(out, clock_ms));
            result.first_run_ago_ms =
                lock.first_runs.first().filter(|_| success.is_none()).map(|it| clock_ms.saturating_sub(it.1));
            Some(result)
        };
        self.locks.values().filter_map(result).collect()
    }
}
