//! Tells the cluster what the caller of a long wait holds. The cluster sees only sessions, so it could not otherwise tell a
//! deadlock from two tasks that share a session (`docs/internals/deadlocks.md`).

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use palisade_client_core::waits::explanation;
use palisade_client_core::{ClaimId, SessionHandle};
use palisade_types::waits::{GrantId, HOLDING_MAX, HeldGrants};
use palisade_types::{Fence, Time};

use super::claims::ClaimEntry;
use super::queues::{QueueId, Queues};
use super::{Driver, Map};
use crate::state::caller::{Caller, CallerId, HOLDING_VARIABLE};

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
    fn revise(&mut self, claim: ClaimId, grants: &mut Grants<'_>) -> Option<HeldGrants> {
        let (wait, told) = (grants.claims.get(&claim)?, self.told.get_mut(&claim)?);
        let mut blocked: Vec<ClaimId> = grants.around(&wait.reporter.caller).take(HOLDING_MAX).collect();
        add_new(&mut blocked, grants.around_parked(&wait.queue).iter().copied());
        let blocked = blocked.iter().map(|claim| &grants.claims[claim]);
        let own = blocked.clone().filter_map(|entry| entry.fence.as_ref()).map(GrantId::from);
        let held: Vec<GrantId> = own.chain(self.inherited.iter().copied()).collect();
        // The holder of any other grant may be waiting for this caller, for example for a task that it has spawned.
        let named = blocked.filter(|entry| entry.queue.session == wait.queue.session).count();
        let is_complete = grants.counts.get(&wait.queue.session).is_none_or(|all| *all == named);
        let own_guard =
            grants.guards.get(&(wait.reporter.caller.id, &wait.queue)).filter(|_| held.is_empty());
        let mut holding = explanation(&held, is_complete, &self.parents);
        if let Some(guard) = own_guard {
            // The guard may have gone to a worker. Naming it only once makes the deadlock possible, and not certain.
            let ids = [guard].into_iter().chain(holding.ids()).take(HOLDING_MAX);
            holding = HeldGrants::new(ids.copied().collect::<Vec<_>>());
        }
        let is_useful = !held.is_empty() || !self.parents.is_empty() || own_guard.is_some();
        told.as_ref().map_or(is_useful, |told| *told != holding).then(|| told.insert(holding).clone())
    }
}

/// Adds the claims that are not in the list yet, until it would fill an explanation.
fn add_new(list: &mut Vec<ClaimId>, mut claims: impl Iterator<Item = ClaimId>) {
    while list.len() < HOLDING_MAX
        && let Some(claim) = claims.find(|claim| !list.contains(claim))
    {
        list.push(claim);
    }
}

/// A summary of the client's grants.
struct Grants<'a> {
    claims: &'a Map<ClaimId, ClaimEntry>,
    queues: &'a Queues,
    /// The number of grants of each session.
    counts: Map<SessionHandle, usize>,
    /// A grant that a caller has acquired as a guard, for each caller and key.
    guards: HashMap<(CallerId, &'a QueueId), GrantId>,
    /// The results of [`Grants::around_parked`].
    parked: HashMap<&'a QueueId, Vec<ClaimId>>,
}

impl<'a> Grants<'a> {
    fn new(claims: &'a Map<ClaimId, ClaimEntry>, queues: &'a Queues) -> Grants<'a> {
        let (counts, guards, parked) = Default::default();
        let mut all = Grants { claims, queues, counts, guards, parked };
        for (entry, fence) in claims.values().filter_map(|entry| Some((entry, entry.fence.as_ref()?))) {
            *all.counts.entry(entry.queue.session).or_default() += 1;
            if !entry.reporter.caller.has_closure {
                all.guards.insert((entry.reporter.caller.id, &entry.queue), fence.into());
            }
        }
        all
    }

    /// The grants that stay held until this caller's wait ends, innermost first.
    fn around(&self, caller: &'a Caller) -> impl Iterator<Item = ClaimId> {
        // A blocking closure may drive a runtime, whose other tasks are not part of the closure.
        let is_own =
            |claim: &ClaimId| self.claims.get(claim).is_some_and(|it| it.reporter.caller.id == caller.id);
        caller.enclosing.iter().rev().copied().filter(is_own)
    }

    /// The same for the callers in the client's own queue, for which the claims in the cluster speak.
    fn around_parked(&mut self, queue: &'a QueueId) -> &[ClaimId] {
        if !self.parked.contains_key(queue) {
            let mut all = Vec::new();
            add_new(&mut all, self.queues.parked_callers(queue).flat_map(|caller| self.around(caller)));
            self.parked.insert(queue, all);
        }
        &self.parked[queue]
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
        let mut grants = Grants::new(&self.claims, &self.queues);
        let revise = |claim| Some((claim, self.explanations.revise(claim, &mut grants)?));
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
