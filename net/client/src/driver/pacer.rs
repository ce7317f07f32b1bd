//! Starts a crowd of granted readers in rounds. If all started together and took further keys, each could get some of
//! its keys, and none the rest. A reader that has not started counts as waiting, so it can give way to those keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_client_core::ClaimId;
use palisade_types::{Fence, Time};

use super::Driver;

/// How many readers of a session may wait behind another claim of their key, and still start without a round.
const UNPACED_MAX: usize = 64;
/// A reader that ends within its round is replaced immediately.
const ROUND_SIZE: usize = 16;
/// How long the readers have to ask for further keys. The round then lasts until the cluster has answered.
const TICK: Duration = Duration::from_millis(20);
const TICKS_MAX: u32 = 50;

/// What a claim that is being sent means to the pacer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    Ignored,
    NewKey,
    /// A reader among the first few of its key. It is paced only if the session has too many such readers.
    Early,
    Paced,
}

struct Round {
    readers: BTreeSet<ClaimId>,
    next_tick: Time,
    ticks: u32,
    /// The claims that were asking at the first tick, and still are.
    awaited: Option<BTreeSet<ClaimId>>,
}

impl Round {
    fn new(now: Time) -> Round {
        Round { readers: BTreeSet::new(), next_tick: now + TICK, ticks: 0, awaited: None }
    }

    /// Returns whether the round is over.
    fn tick(&mut self, now: Time, asking: &BTreeSet<ClaimId>) -> bool {
        (self.next_tick, self.ticks) = (now + TICK, self.ticks + 1);
        let awaited = self.awaited.get_or_insert_with(|| asking.clone());
        awaited.retain(|claim| asking.contains(claim));
        awaited.is_empty() || self.ticks >= TICKS_MAX
    }
}

#[derive(Default)]
pub(super) struct Pacer {
    /// The first claims of their keys that the cluster has neither queued nor granted yet.
    asking: BTreeSet<ClaimId>,
    unpaced: BTreeSet<ClaimId>,
    pub(super) held_back: BTreeMap<ClaimId, Fence>,
    round: Option<Round>,
}

impl Pacer {
    /// Returns whether the claim has to wait for a round after its grant.
    pub(super) fn note_sent(&mut self, claim: ClaimId, pace: Pace) -> bool {
        match pace {
            Pace::Ignored => {}
            Pace::NewKey => _ = self.asking.insert(claim),
            Pace::Early if self.unpaced.len() < UNPACED_MAX => _ = self.unpaced.insert(claim),
            Pace::Early | Pace::Paced => return true,
        }
        false
    }

    pub(super) fn note_queued(&mut self, claim: ClaimId) {
        self.asking.remove(&claim);
    }

    /// The claim is released, has ended, or starts without a round.
    pub(super) fn forget(&mut self, claim: ClaimId) {
        self.asking.remove(&claim);
        self.unpaced.remove(&claim);
        self.held_back.remove(&claim);
        if let Some(round) = &mut self.round {
            round.readers.remove(&claim);
        }
    }

    fn next_to_start(&mut self, now: Time) -> Option<(ClaimId, Fence)> {
        self.round.take_if(|round| round.next_tick <= now && round.tick(now, &self.asking));
        let first = self.held_back.first_entry()?;
        let readers = &mut self.round.get_or_insert_with(|| Round::new(now)).readers;
        (readers.len() < ROUND_SIZE).then(|| {
            readers.insert(*first.key());
            first.remove_entry()
        })
    }
}

impl Driver {
    pub(super) fn pacer_of(&mut self, claim: ClaimId) -> Option<&mut Pacer> {
        Some(&mut self.rooms.get_mut(&self.claims.get(&claim)?.queue.session)?.pacer)
    }

    pub(super) fn next_round_tick(&self) -> Time {
        let rounds = self.pacing.iter().filter_map(|session| self.rooms.get(session)?.pacer.round.as_ref());
        rounds.map(|round| round.next_tick).min().unwrap_or(Time::FAR)
    }

    /// Starts the readers whose round has come. Returns whether there were any.
    pub(super) fn advance_rounds(&mut self, now: Time) -> bool {
        let mut due = Vec::new();
        self.pacing.retain(|session| {
            let Some(room) = self.rooms.get_mut(session) else { return false };
            due.extend(std::iter::from_fn(|| room.pacer.next_to_start(now)));
            room.pacer.round.is_some()
        });
        let has_started = !due.is_empty();
        due.into_iter().for_each(|(claim, fence)| self.report_grant(claim, fence));
        has_started
    }
}
