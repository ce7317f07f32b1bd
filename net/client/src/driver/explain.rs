//! Tells the cluster what the caller of a long wait holds. The cluster sees only sessions, so it could not otherwise tell a
//! deadlock from two tasks that share a session (`docs/internals/deadlocks.md`).

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use palisade_client_core::ClaimId;
use palisade_types::waits::{GrantId, HeldGrants};
use palisade_types::{Fence, Time};

use super::{Driver, Map};
use crate::claim::CallerId;

/// A shorter wait is not explained, so that ordinary contention costs no request.
const AFTER: Duration = Duration::from_secs(1);
/// Waits are explained together at multiples of this time, because that needs a look at all grants.
const STEP: Duration = Duration::from_millis(250);

pub(super) struct Explanations {
    /// Queued claims, in the order in which they are due.
    due: VecDeque<(Time, ClaimId)>,
    /// The grants of the `palisade` commands that run this process, innermost first.
    inherited: Vec<GrantId>,
    /// A nested command has one wait, which is explained immediately.
    is_first_nested: bool,
}

impl Explanations {
    pub(super) fn new() -> Explanations {
        let fences = std::env::var(crate::HOLDING_VARIABLE).unwrap_or_default();
        let fences = fences.lines().rev().filter_map(|line| line.parse::<Fence>().ok());
        let inherited: Vec<GrantId> = fences.map(|fence| GrantId::from(&fence)).collect();
        Explanations { due: VecDeque::new(), is_first_nested: !inherited.is_empty(), inherited }
    }

    pub(super) fn next(&self) -> Time {
        self.due.front().map_or(Time::FAR, |(at, _)| *at)
    }

    pub(super) fn add(&mut self, now: Time, claim: ClaimId) {
        let at = Time((now + AFTER).0.next_multiple_of((Time::ZERO + STEP).0));
        self.due.push_back((if std::mem::take(&mut self.is_first_nested) { now } else { at }, claim));
    }
}

impl Driver {
    /// Explains the waits that are due, and forgets those that are over. Returns whether the router has new work.
    pub(super) fn explain_waits(&mut self, now: Time) -> bool {
        let mut due = Vec::new();
        while let Some(&(at, claim)) = self.explanations.due.front() {
            let waits = self.claims.get(&claim).is_some_and(|entry| !entry.is_granted());
            if waits && at > now {
                break;
            }
            self.explanations.due.pop_front();
            due.extend(waits.then_some(claim));
        }
        if due.is_empty() {
            return false;
        }
        let mut of_caller: Map<CallerId, Vec<(ClaimId, &Fence)>> =
            due.iter().map(|claim| (self.claims[claim].reporter.caller, Vec::new())).collect();
        let mut sessions_with_grants = HashSet::new();
        for (claim, entry) in &self.claims {
            let Some(fence) = &entry.fence else { continue };
            sessions_with_grants.insert(entry.session);
            of_caller.entry(entry.reporter.caller).and_modify(|grants| grants.push((*claim, fence)));
        }
        let inherited = &self.explanations.inherited;
        let of_caller: Map<CallerId, HeldGrants> = (of_caller.into_iter())
            .map(|(caller, mut grants)| {
                grants.sort_unstable_by_key(|(claim, _)| std::cmp::Reverse(*claim));
                let own = grants.into_iter().map(|(_, fence)| GrantId::from(fence));
                (caller, HeldGrants::new(own.chain(inherited.iter().copied())))
            })
            .collect();
        for claim in due {
            let Some(entry) = self.claims.get_mut(&claim) else { continue };
            let holding = of_caller[&entry.reporter.caller].clone();
            if !holding.ids().is_empty() || sessions_with_grants.contains(&entry.session) {
                let call = self.router.explain_wait(now, claim, holding);
                std::mem::replace(&mut entry.explaining, call)
                    .inspect(|earlier| self.router.drop_call(*earlier));
            }
        }
        true
    }
}
