//! Tells the cluster what the caller of a long wait holds. The cluster sees only sessions, so it could not otherwise tell a
//! deadlock from two tasks that share a session (`docs/internals/deadlocks.md`).

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::time::Duration;

use palisade_client_core::waits::explanation;
use palisade_client_core::{ClaimId, SessionHandle};
use palisade_types::waits::{GrantId, HOLDING_MAX, HeldGrants};
use palisade_types::{Fence, Time};

use super::claims::ClaimEntry;
use super::{Driver, Map};
use crate::caller::CallerId;

/// A shorter wait is not explained, so that ordinary contention costs no request.
const AFTER: Duration = Duration::from_secs(1);
/// Waits are explained together at multiples of this time, because that needs a look at all grants.
const STEP: Duration = Duration::from_millis(250);
/// Long waits are reviewed this often, because a guard may have gone to another task.
const REVIEW_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Explanations {
    /// Queued claims, in the order in which they are due.
    due: VecDeque<(Time, ClaimId)>,
    /// The waits that have been due, and what the cluster was told about each.
    told: BTreeMap<ClaimId, Option<HeldGrants>>,
    review_at: Time,
    sequence: u64,
    parents: Vec<String>,
    /// The grants of the `palisade` commands that run this process, innermost first.
    inherited: Vec<GrantId>,
    /// A nested command has one wait, which is explained immediately.
    is_first_nested: bool,
}

impl Explanations {
    pub(super) fn new(parents: Vec<String>) -> Explanations {
        let fences = std::env::var(crate::HOLDING_VARIABLE).unwrap_or_default();
        let fences = fences.lines().rev().filter_map(|line| line.parse::<Fence>().ok());
        let inherited: Vec<GrantId> = fences.map(|fence| GrantId::from(&fence)).collect();
        Explanations {
            due: VecDeque::new(),
            told: BTreeMap::new(),
            review_at: Time::FAR,
            sequence: 0,
            parents,
            is_first_nested: !inherited.is_empty(),
            inherited,
        }
    }

    pub(super) fn next(&self) -> Time {
        self.due.front().map_or(Time::FAR, |(at, _)| *at).min(self.review_at)
    }

    pub(super) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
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
        let guards = grants.guards_of(wait);
        let own = grants.closures_around(wait).chain(guards.iter().rev().map(|(_, fence)| *fence));
        let held: Vec<GrantId> =
            own.map(GrantId::from).chain(self.inherited.iter().copied()).take(HOLDING_MAX).collect();
        let holding = explanation(&held, guards.is_empty(), &self.parents);
        // An empty list says that the caller holds nothing, which is in doubt if its task has any guard.
        let is_useful = !holding.ids().is_empty()
            || (grants.sessions.contains(&wait.session) && !grants.users.contains(&wait.reporter.caller.id));
        told.as_ref().map_or(is_useful, |told| *told != holding).then(|| told.insert(holding).clone())
    }
}

/// A guard's fence, after the sequence number of its grant.
type Granted<'a> = (u64, &'a Fence);

/// The client's grants, by who has them.
struct Grants<'a> {
    claims: &'a Map<ClaimId, ClaimEntry>,
    sessions: HashSet<SessionHandle>,
    /// The tasks and threads that have guards.
    users: HashSet<CallerId>,
    /// The guards that are not known to have left their caller and its branch, oldest first.
    guards: Map<(CallerId, usize), Vec<Granted<'a>>>,
}

impl<'a> Grants<'a> {
    fn new(claims: &'a Map<ClaimId, ClaimEntry>) -> Grants<'a> {
        let (sessions, users, guards) = Default::default();
        let mut all = Grants { claims, sessions, users, guards };
        for entry in claims.values() {
            let Some(fence) = &entry.fence else { continue };
            all.sessions.insert(entry.session);
            let caller = &entry.reporter.caller;
            if caller.has_closure() {
                continue;
            }
            let passed_to = caller.passed_to();
            all.users.insert(passed_to.unwrap_or(caller.id));
            if passed_to.is_none() {
                all.guards.entry((caller.id, caller.branch)).or_default().push((entry.sequence, fence));
            }
        }
        all.guards.values_mut().for_each(|guards| guards.sort_unstable_by_key(|(sequence, _)| *sequence));
        all
    }

    /// The guards that the caller had when it began to wait. A later grant went to another future of the same task.
    fn guards_of(&self, wait: &ClaimEntry) -> &[Granted<'a>] {
        let caller = &wait.reporter.caller;
        let guards = self.guards.get(&(caller.id, caller.branch)).map_or(&[][..], Vec::as_slice);
        &guards[..guards.partition_point(|(sequence, _)| *sequence < wait.sequence)]
    }

    /// Innermost first. A blocking closure may drive a runtime, whose other tasks are not part of the closure.
    fn closures_around(&self, wait: &ClaimEntry) -> impl Iterator<Item = &'a Fence> {
        let caller = &wait.reporter.caller;
        let around = caller.enclosing.iter().rev().filter_map(|claim| self.claims.get(claim));
        around.filter(|entry| entry.reporter.caller.id == caller.id).filter_map(|entry| entry.fence.as_ref())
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
