//! Tells the cluster what the caller of a long wait holds. The cluster sees only sessions, so it could not otherwise tell a
//! deadlock from two tasks that share a session (`docs/internals/deadlocks.md`).

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use palisade_client_core::waits::explanation;
use palisade_client_core::{ClaimId, SessionHandle};
use palisade_types::waits::{GrantId, HeldGrants};
use palisade_types::{Fence, Time};

use super::claims::ClaimEntry;
use super::{Driver, Map};
use crate::caller::{CallerId, HOLDING_VARIABLE};

/// A shorter wait is not explained, so that ordinary contention costs no request.
const AFTER: Duration = Duration::from_secs(1);
/// Waits are explained together at multiples of this time, because that needs a look at all grants.
const STEP: Duration = Duration::from_millis(250);
/// Long waits are reviewed this often, because the client's grants change.
const REVIEW_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Explanations {
    /// Queued claims, in the order in which they are due.
    due: VecDeque<(Time, ClaimId)>,
    /// The waits that have been due, and what the cluster was told about each.
    told: BTreeMap<ClaimId, Option<HeldGrants>>,
    review_at: Time,
    parents: Vec<String>,
    /// The grants of the `palisade` commands that run this process, innermost first.
    inherited: Vec<GrantId>,
    /// A nested command has one wait, which is explained immediately.
    is_first_nested: bool,
}

impl Explanations {
    pub(super) fn new(parents: Vec<String>) -> Explanations {
        let fences = std::env::var(HOLDING_VARIABLE).unwrap_or_default();
        let fences = fences.lines().rev().filter_map(|line| line.parse::<Fence>().ok());
        let inherited: Vec<GrantId> = fences.map(|fence| GrantId::from(&fence)).collect();
        Explanations {
            due: VecDeque::new(),
            told: BTreeMap::new(),
            review_at: Time::FAR,
            parents,
            is_first_nested: !inherited.is_empty(),
            inherited,
        }
    }

    pub(super) fn next(&self) -> Time {
        self.due.front().map_or(Time::FAR, |(at, _)| *at).min(self.review_at)
    }

    pub(super) fn add(&mut self, now: Time, claim: ClaimId) {
        let at = Time((now + AFTER).0.next_multiple_of((Time::ZERO + STEP).0));
        self.due.push_back((if std::mem::take(&mut self.is_first_nested) { now } else { at }, claim));
    }

    /// The waits to look at now. Forgets those that are over.
    fn take_due(&mut self, now: Time, waits: impl Fn(&ClaimId) -> bool) -> Vec<ClaimId> {
        let mut due = Vec::new();
        while let Some(&(_, claim)) = self.due.front().filter(|(at, claim)| *at <= now || !waits(claim)) {
            self.due.pop_front();
            if waits(&claim) {
                self.told.insert(claim, None);
                due.push(claim);
            }
        }
        if self.review_at <= now {
            self.told.retain(|claim, _| waits(claim));
            (due, self.review_at) = (self.told.keys().copied().collect(), Time::FAR);
        }
        if !due.is_empty() {
            self.review_at = self.review_at.min(now + REVIEW_EVERY);
        }
        due
    }

    /// What to tell the cluster about a wait, if that has changed.
    fn revise(&mut self, claim: ClaimId, grants: &Grants<'_>) -> Option<HeldGrants> {
        let (wait, told) = (grants.claims.get(&claim)?, self.told.get_mut(&claim)?);
        let caller = &wait.reporter.caller;
        // A blocking closure may drive a runtime, whose other tasks are not part of the closure.
        let around = (caller.enclosing.iter().rev().filter_map(|claim| grants.claims.get(claim)))
            .filter(|entry| entry.reporter.caller.id == caller.id);
        let own = around.clone().filter_map(|entry| entry.fence.as_ref()).map(GrantId::from);
        let held: Vec<GrantId> = own.chain(self.inherited.iter().copied()).collect();
        // Other guards than those of an unfinished set may still be with the caller, or may have gone to a worker.
        let in_set = around.filter(|entry| !entry.reporter.caller.has_closure()).count();
        let is_complete = grants.guards.get(&caller.id).is_none_or(|guards| *guards <= in_set);
        let holding = explanation(&held, is_complete, &self.parents);
        let is_useful = !held.is_empty()
            || !self.parents.is_empty()
            || (is_complete && grants.sessions.contains(&wait.session));
        told.as_ref().map_or(is_useful, |told| *told != holding).then(|| told.insert(holding).clone())
    }
}

/// A summary of the client's grants.
struct Grants<'a> {
    claims: &'a Map<ClaimId, ClaimEntry>,
    /// The sessions that have grants.
    sessions: HashSet<SessionHandle>,
    /// How many of the grants that each caller acquired are not tied to a closure.
    guards: Map<CallerId, usize>,
}

impl Grants<'_> {
    fn new(claims: &Map<ClaimId, ClaimEntry>) -> Grants<'_> {
        let mut all = Grants { claims, sessions: HashSet::new(), guards: Map::default() };
        for entry in claims.values().filter(|entry| entry.is_granted()) {
            let caller = &entry.reporter.caller;
            all.sessions.insert(entry.session);
            *all.guards.entry(caller.id).or_default() += usize::from(!caller.has_closure());
        }
        all
    }
}

impl Driver {
    /// Explains the waits that are due. Returns whether the router has new work.
    pub(super) fn explain_waits(&mut self, now: Time) -> bool {
        let waits = |claim: &ClaimId| self.claims.get(claim).is_some_and(|entry| !entry.is_granted());
        let due = self.explanations.take_due(now, waits);
        if due.is_empty() {
            return false;
        }
        let grants = Grants::new(&self.claims);
        let revise = |claim| Some((claim, self.explanations.revise(claim, &grants)?));
        let changes: Vec<_> = due.into_iter().filter_map(revise).collect();
        let has_work = !changes.is_empty();
        for (claim, holding) in changes {
            let Some(entry) = self.claims.get_mut(&claim) else { continue };
            let call = self.router.explain_wait(now, claim, holding);
            std::mem::replace(&mut entry.explaining, call).inspect(|earlier| self.router.drop_call(*earlier));
        }
        has_work
    }
}
