//! The rules of slots, judged by what nodes say to clients. O1: no slot is granted after its acknowledged success.
//! O2: no slot starts more often than the asker allows, but for stops within their bound. An offer is no start.
//! O3: a slot is called done only if a run reported success.

use std::collections::{BTreeMap, BTreeSet};

use palisade_machine::Command;
use palisade_machine::model::Model;
use palisade_types::limits::STOPS_MAX;
use palisade_types::{Epoch, Fence, Key, Name, Reply, RunState, SessionId, SlotRun, Ticket};
use palisade_wire::Query;

use super::notes::{is_listed, is_page};
use super::{Checked, demand};

type Claim = (SessionId, Ticket);

/// What was asked and said about slots.
#[derive(Debug, Default)]
pub struct SlotsCheck {
    /// The job, the slot and the limit of tries of each request in the log.
    bids: BTreeMap<Claim, (Key, Name, u16)>,
    /// The grants that nodes have reported, by job and slot.
    runs: BTreeMap<(Key, Name), BTreeMap<Epoch, Claim>>,
    /// Runs whose report of a success is in the log.
    reported: BTreeSet<Claim>,
    acknowledged: BTreeSet<Claim>,
    /// Runs that the log says were stopped from outside.
    stopped: BTreeSet<Claim>,
    /// The epochs at which keys were retired. A retired job forgets its slots.
    retired: BTreeSet<(Key, Epoch)>,
}

impl SlotsCheck {
    /// A command is committed.
    pub fn on_command(&mut self, command: &Command) {
        match command {
            Command::Once { session, ticket, key, slot, tries, .. } => {
                self.bids.insert((*session, *ticket), (key.clone(), slot.clone(), tries.get()));
            }
            Command::FinishRun { session, holds, status: 0, .. } => {
                self.reported.insert((*session, *holds));
            }
            Command::FinishRun { session, holds, stopped: true, .. } => {
                self.stopped.insert((*session, *holds));
            }
            _ => {}
        }
    }

    /// The job that a claim asks for.
    pub fn job_of(&self, session: SessionId, ticket: Ticket) -> Option<&Key> {
        self.bids.get(&(session, ticket)).map(|(job, ..)| job)
    }

    /// The log retires a key.
    pub fn on_retired(&mut self, key: &Key, epoch: Epoch) {
        self.retired.insert((key.clone(), epoch));
    }

    /// A node acknowledges the success of a run.
    pub fn on_success(&mut self, session: SessionId, holds: Ticket) {
        self.acknowledged.insert((session, holds));
    }

    /// A node reports a grant.
    ///
    /// # Errors
    /// O1, O2.
    pub fn on_granted(&mut self, session: SessionId, ticket: Ticket, fence: &Fence) -> Checked {
        let Some((_, slot, tries)) = self.bids.get(&(session, ticket)) else { return Ok(()) };
        let (key, epoch) = (fence.key(), fence.epoch());
        let retired = self.retired.range((key.clone(), Epoch(0))..(key.clone(), epoch)).next_back();
        let first = Epoch(retired.map_or(0, |(_, last)| last.0 + 1));
        let runs = self.runs.entry((key.clone(), slot.clone())).or_default();
        runs.insert(epoch, (session, ticket));
        let success = runs.range(first..epoch).find(|(_, claim)| self.acknowledged.contains(claim));
        demand(success.is_none(), "O1", || {
            format!("{slot} is granted as {fence} after the success of {success:?}")
        })?;
        let stops = runs.range(first..epoch).filter(|(_, claim)| self.stopped.contains(claim)).count();
        let tried = runs.range(first..=epoch).count() - stops.min(STOPS_MAX.into());
        demand(tried <= usize::from(*tries), "O2", || {
            format!("{fence} is try {tried} of {slot}, and its asker allows {tries}")
        })
    }

    /// A node says that a slot is not to run.
    ///
    /// # Errors
    /// O3.
    pub fn on_over(&self, run: &SlotRun) -> Checked {
        let claim = self.runs.get(&(run.key.clone(), run.slot.clone())).and_then(|runs| runs.get(&run.epoch));
        let succeeded = claim.is_some_and(|claim| self.reported.contains(claim));
        demand(run.state != RunState::Done || succeeded, "O3", || {
            format!("no success was reported for {run:?}")
        })
    }
}

/// Whether a read of slots or jobs shows what the model has, but for times.
pub(super) fn shows(model: &Model, query: &Query, reply: &Reply) -> bool {
    let Reply::Runs { rows: shown, more, .. } = reply else { return false };
    let shown: Vec<SlotRun> = shown.iter().map(|run| SlotRun { ago_ms: 0, ..run.clone() }).collect();
    match query {
        Query::ListRuns { key, before, rows } => {
            let runs =
                model.runs(key, 0).into_iter().filter(|run| before.is_none_or(|before| run.epoch < before));
            is_page(runs, *rows, &shown, *more)
        }
        Query::ListJobs { prefix, after, rows } => {
            let newest = crate::workloads::kept::jobs()
                .into_iter()
                .filter_map(|key| model.runs(&key, 0).into_iter().next());
            is_page(
                newest.filter(|run| is_listed(&run.key, prefix.as_deref(), after.as_deref())),
                *rows,
                &shown,
                *more,
            )
        }
        _ => false,
    }
}
