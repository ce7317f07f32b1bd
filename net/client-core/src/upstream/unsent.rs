//! The calls that wait to be sent to one shard, and which of them is next.
//!
//! While the connection has room, calls leave by rank and then in order of arrival. Calls that find no room form a
//! *backlog* for each rank. In a backlog the callers take turns, and so do the sessions of each caller. The calls of one
//! session keep their order.

use ::core::ops::Bound::{Excluded, Unbounded};
use alloc::collections::{BTreeMap, BTreeSet};
use palisade_types::SessionToken;
use palisade_types::hash::hash128;

use super::types::{CallId, CallerId};

/// Once so many calls wait, a caller may have only an even share of this number, and all callers twice this number.
const UNSENT_MAX: usize = 65_536;
/// So many calls of earlier ranks may overtake a backlog in a row.
const OVERTAKEN_MAX: u32 = 64;
/// After that, the backlog sends one call for so many of the earlier ranks.
const OVERTAKEN_PER_CALL: u32 = 4;

/// Which calls are sent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// Any node answers it, so it must not wait behind those that need a leader.
    AnyNode,
    Frees,
    /// A command that has had its turn, and was refused by a busy leader.
    Retry,
    Command,
    /// It needs the leader, but no room in the log.
    Read,
}

const RANKS: [Rank; 5] = [Rank::AnyNode, Rank::Frees, Rank::Retry, Rank::Command, Rank::Read];

/// Whose call it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) caller: CallerId,
    pub(super) session: Option<SessionToken>,
}

impl Sender {
    /// The session's position in a round. Callers may count their tokens up, and then a round would never end.
    fn position(self) -> u64 {
        self.session.map_or(0, |token| hash128(&token.0.to_le_bytes()) as u64)
    }
}

/// The calls of one caller, by the positions of their sessions. Never empty.
#[derive(Debug, Default)]
struct Lane {
    calls: BTreeSet<(u64, CallId)>,
    /// The session that had the last turn.
    served: u64,
}

#[derive(Debug, Default)]
struct Backlog {
    lanes: BTreeMap<CallerId, Lane>,
    /// The caller that had the last turn.
    served: CallerId,
    overtaken: u32,
}

impl Backlog {
    fn pop(&mut self) -> Option<CallId> {
        self.served = *self.lanes.range((Excluded(self.served), Unbounded)).chain(&self.lanes).next()?.0;
        let lane = self.lanes.get_mut(&self.served)?;
        let later = lane.calls.range((Excluded((lane.served, CallId(u64::MAX))), Unbounded));
        let &(session, id) = later.chain(&lane.calls).next()?;
        lane.served = session;
        self.overtaken = self.overtaken.saturating_sub(OVERTAKEN_PER_CALL);
        self.remove(self.served, session, id);
        Some(id)
    }

    fn remove(&mut self, caller: CallerId, session: u64, id: CallId) -> bool {
        let Some(lane) = self.lanes.get_mut(&caller) else { return false };
        let was_there = lane.calls.remove(&(session, id));
        if lane.calls.is_empty() {
            self.lanes.remove(&caller);
        }
        was_there
    }
}

#[derive(Debug, Default)]
pub(super) struct Unsent {
    /// Calls that have not had to wait for room. Empty while there is a backlog.
    fresh: BTreeMap<(Rank, CallId), Sender>,
    backlogs: [Backlog; RANKS.len()],
    /// The number of calls in all backlogs.
    backlogged: usize,
}

impl Unsent {
    /// Whether a new call may wait. A call that frees something always may.
    pub(super) fn admits(&mut self, rank: Rank, caller: CallerId) -> bool {
        if self.fresh.len() + self.backlogged < UNSENT_MAX || rank == Rank::Frees {
            return true;
        }
        self.hold_back();
        let lanes = &self.backlogs[rank as usize].lanes;
        let own = lanes.get(&caller).map_or(0, |lane| lane.calls.len());
        own <= UNSENT_MAX / (lanes.len() + 1) && self.backlogged < 2 * UNSENT_MAX
    }

    pub(super) fn insert(&mut self, rank: Rank, id: CallId, sender: Sender) {
        self.fresh.insert((rank, id), sender);
        if self.backlogged > 0 {
            self.hold_back();
        }
    }

    pub(super) fn remove(&mut self, rank: Rank, id: CallId, sender: Sender) {
        if self.backlogged == 0 {
            self.fresh.remove(&(rank, id));
        } else if self.backlogs[rank as usize].remove(sender.caller, sender.position(), id) {
            self.backlogged -= 1;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fresh.is_empty() && self.backlogged == 0
    }

    /// There is no room for the calls that are left, so they take turns from now on.
    pub(super) fn hold_back(&mut self) {
        while let Some(((rank, id), sender)) = self.fresh.pop_first() {
            let lane = self.backlogs[rank as usize].lanes.entry(sender.caller).or_default();
            self.backlogged += usize::from(lane.calls.insert((sender.position(), id)));
        }
    }

    /// Takes the next call of the ranks that can be sent now.
    pub(super) fn pop(&mut self, can_send: impl Fn(Rank) -> bool) -> Option<CallId> {
        if let Some(first) = self.fresh.first_entry() {
            return can_send(first.key().0).then(|| first.remove_entry().0.1);
        }
        let waits = RANKS.map(|rank| can_send(rank) && !self.backlogs[rank as usize].lanes.is_empty());
        let waiting = || (0..RANKS.len()).filter(|at| waits[*at]);
        let overdue = waiting().rfind(|at| self.backlogs[*at].overtaken >= OVERTAKEN_MAX);
        let next = overdue.or_else(|| waiting().next())?;
        waiting().filter(|at| *at > next).for_each(|at| self.backlogs[at].overtaken += 1);
        self.backlogged -= 1;
        self.backlogs[next].pop()
    }
}
