//! Whether replicas come to the same state: each tells all others hashes of what it came
//! to, and judges itself by theirs. Damaged memory and commands that do not do the same everywhere show here.
//!
//! Two things are compared, each at places that follow from the log alone:
//! - the *effects* of every stretch of the log: what apply answered to its commands, and what else came of
//!   them. They are hashed as they come, block by block, which costs next to nothing and is independent of
//!   the size of the state. A record that has changed shows as soon as anything depends on it.
//! - the *snapshots*: their digests are over the whole state, and every replica takes them anyway.
//!
//! Who differs from what a quorum has stops at once, and is made whole from the others at its next start
//! (`palisade_wal::reseed_steps`). Where nothing can have a quorum any more, all stop and say who had what.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use palisade_machine::Effect;
use palisade_raft::{Membership, Tally};
use palisade_types::hash::hash128;
use palisade_types::{Block, LogIndex, Mutant, NodeId, Outcome, Reply, SessionId, SnapshotId, Ticket};

use crate::action::{Actions, Stop};
use crate::replica::Replica;

/// Places of which hashes are kept until there are enough of them: more than a node in step ever needs.
const PLACES_MAX: usize = 64;

/// What a hash is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compared {
    /// The effects of the stretch of the log that ends there.
    Effects,
    /// The snapshot of the state there.
    Snapshot,
}

/// What a replica has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateReport {
    /// Where in the log.
    pub index: LogIndex,
    /// What is hashed.
    pub what: Compared,
    pub hash: u128,
}

/// The hash of the present stretch, and what is known of the others' hashes.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// The hash of the stretch up to the last block, and behind it what the present block has come to.
    words: Vec<u8>,
    /// This replica has applied the stretch from its beginning.
    is_whole: bool,
    /// By place, who had which.
    told: BTreeMap<(LogIndex, Compared), Vec<(NodeId, u128)>>,
}

/// What the hashes of one place come to, for one of the replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    /// Too few are known.
    Open,
    /// It has what a quorum has.
    Agrees,
    /// A quorum has this instead.
    Differs(u128),
    /// Nothing can have a quorum any more.
    Split,
}

/// Judges the replica with the hash `own`.
fn judge(members: &Membership, told: &[(NodeId, u128)], own: u128) -> Comparison {
    let of = |node| told.iter().find(|(from, _)| *from == node).map(|(_, hash)| *hash);
    // A new node may apply much of the log before it reads who the voters are.
    let mut is_open = members.voters().is_empty();
    for &(_, hash) in told {
        match members.tally(|node| of(node).map(|other| other == hash)) {
            Tally::Won if hash == own => return Comparison::Agrees,
            Tally::Won => return Comparison::Differs(hash),
            Tally::Open => is_open = true,
            Tally::Lost => {}
        }
    }
    if is_open || told.is_empty() { Comparison::Open } else { Comparison::Split }
}

/// An effect in numbers, the same in every build: nodes of two builds compare them.
#[inline]
fn numbers(effect: &Effect) -> [u64; 5] {
    let of_claim = |code: u64, session: &SessionId, ticket: &Ticket, more: [u64; 2]| {
        [code, session.opened.0, ticket.0, more[0], more[1]]
    };
    match effect {
        Effect::Reply(Reply::Granted { session, ticket, fence }) => {
            of_claim(1, session, ticket, [fence.epoch().0, fence.barrier().0])
        }
        Effect::Reply(Reply::Finished { session, ticket, outcome }) => {
            of_claim(2, session, ticket, [u64::from(*outcome == Outcome::Released), 0])
        }
        Effect::Reply(Reply::Queued { session, ticket, place, holder }) => {
            of_claim(3, session, ticket, [u64::from(*place), holder.epoch.0])
        }
        Effect::Reply(Reply::Denied { session, ticket, waiting, holder }) => {
            of_claim(4, session, ticket, [u64::from(*waiting), holder.epoch.0])
        }
        Effect::Reply(Reply::PutDone { session, ticket, revision }) => {
            of_claim(5, session, ticket, [revision.0, 0])
        }
        Effect::Reply(Reply::Deleted { session, ticket, existed }) => {
            of_claim(6, session, ticket, [u64::from(*existed), 0])
        }
        Effect::Reply(Reply::Opened { session, ttl_ms, .. }) => {
            [7, session.opened.0, u64::from(*ttl_ms), 0, 0]
        }
        Effect::Reply(Reply::SessionClosed { session }) => [8, session.opened.0, 0, 0, 0],
        Effect::Reply(Reply::OperatorDone { action }) => [9, action.0, 0, 0, 0],
        Effect::Reply(Reply::ResourceClaimed { revision, keys, .. }) => {
            [10, revision.0, u64::from(*keys), 0, 0]
        }
        Effect::Reply(Reply::SlotOver { session, ticket, run })
        | Effect::SlotOver { session, ticket, run } => {
            of_claim(20, session, ticket, [run.epoch.0, u64::from(run.state.number())])
        }
        Effect::Reply(Reply::Written { session, ticket, revision }) => {
            of_claim(40, session, ticket, [revision.0, 0])
        }
        Effect::Reply(Reply::GuardFailed { session, ticket, failed }) => {
            of_claim(41, session, ticket, [failed.guard.into(), failed.modified.0])
        }
        // Refusals, for the most part: that one was refused is said, not why.
        Effect::Reply(_) => [11, 0, 0, 0, 0],
        Effect::Offered { session, ticket } => of_claim(30, session, ticket, [0, 0]),
        Effect::Granted { session, ticket, fence } => {
            of_claim(12, session, ticket, [fence.epoch().0, fence.barrier().0])
        }
        Effect::Forced { session, ticket } => of_claim(13, session, ticket, [0, 0]),
        Effect::SessionOpened { session, ttl_ms } => [14, session.opened.0, u64::from(*ttl_ms), 0, 0],
        Effect::SessionEnded { session, .. } => [15, session.opened.0, 0, 0, 0],
        Effect::Dismissed { session, ticket } => of_claim(21, session, ticket, [0, 0]),
        Effect::Leaderships => [16, 0, 0, 0, 0],
    }
}

impl Agreement {
    /// Takes what came of a command into the hash of its block.
    #[inline]
    pub(crate) fn note(&mut self, effect: &Effect) {
        let mut bytes = [0; 40];
        for (to, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(numbers(effect)) {
            to.copy_from_slice(&number.to_le_bytes());
        }
        self.words.extend_from_slice(&bytes);
    }

    /// A block was applied. Gives the hash of the stretch that ended with it, if one did that this replica has
    /// applied as a whole.
    pub(crate) fn end_block(&mut self, block: &Block, every: u64) -> Option<StateReport> {
        let hash = hash128(&self.words);
        self.words.clear();
        if block.last().0 / every == block.first().prev().0 / every {
            self.words.extend_from_slice(&hash.to_le_bytes());
            return None;
        }
        let was_whole = core::mem::replace(&mut self.is_whole, true);
        was_whole.then_some(StateReport { index: block.last(), what: Compared::Effects, hash })
    }

    /// The state was exchanged: the stretch is not applied as a whole.
    pub(crate) fn restart(&mut self) {
        self.words.clear();
        self.is_whole = false;
    }

    /// Takes a hash of a replica; the later one counts where it tells two, as after a restart.
    fn tell(&mut self, from: NodeId, report: StateReport) {
        let told = self.told.entry((report.index, report.what)).or_default();
        told.retain(|(node, _)| *node != from);
        told.push((from, report.hash));
        while self.told.len() > PLACES_MAX {
            self.told.pop_first();
        }
    }
}

impl Replica {
    /// Another replica has told what it came to.
    pub(crate) fn on_report(&mut self, from: NodeId, report: StateReport, out: &mut Actions) {
        self.agreement.tell(from, report);
        self.compare(report, out);
    }

    /// This replica has come to something that the others have as well, or should.
    pub(crate) fn report(&mut self, report: StateReport, out: &mut Actions) {
        let own = self.config.node;
        // Learners too: they are judged by the voters before they are one of them.
        out.reports.extend(self.raft.others().map(|node| (node, report)));
        self.agreement.tell(own, report);
        self.compare(report, out);
    }

    /// A snapshot of the own state is durable.
    pub(crate) fn report_snapshot(&mut self, id: SnapshotId, out: &mut Actions) {
        self.report(StateReport { index: id.last, what: Compared::Snapshot, hash: id.digest }, out);
    }

    fn compare(&mut self, report: StateReport, out: &mut Actions) {
        let (index, place) = (report.index, (report.index, report.what));
        let Some(told) = self.agreement.told.get(&place) else { return };
        let own = told.iter().find(|(node, _)| *node == self.config.node);
        let Some(&(_, own)) = own.filter(|_| !self.config.mutants.has(Mutant::DivergedReplicaGoesOn)) else {
            return;
        };
        let voters = self.raft.membership();
        let is_early = self.config.mutants.has(Mutant::NewcomerJudgedEarly) && voters.voters().is_empty();
        match if is_early { Comparison::Split } else { judge(voters, told, own) } {
            Comparison::Open => {}
            Comparison::Agrees => {
                self.counters.states_agreed += 1;
                self.agreement.told.remove(&place);
            }
            Comparison::Differs(agreed) => {
                out.stop.get_or_insert(Stop::Differs { index, own, agreed });
            }
            Comparison::Split => {
                let told = told.clone();
                out.stop.get_or_insert(Stop::Split { index, told });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(voters: u32, told: &[u128], own: u128) -> Comparison {
        let members = Membership::new((1..=voters).map(NodeId).collect());
        let told: Vec<_> = told.iter().zip(1..).map(|(hash, node)| (NodeId(node), *hash)).collect();
        judge(&members, &told, own)
    }

    #[test]
    fn who_differs_from_a_quorum_is_told_from_those_who_are_it() {
        assert_eq!(judged(3, &[7, 7], 7), Comparison::Agrees);
        assert_eq!(judged(3, &[7, 7, 8], 8), Comparison::Differs(7));
        assert_eq!(judged(3, &[8, 7, 7], 7), Comparison::Agrees);
        assert_eq!(judged(5, &[7, 8, 7, 8, 7], 8), Comparison::Differs(7));
        assert_eq!(judged(1, &[7], 7), Comparison::Agrees);
    }

    #[test]
    fn nobody_is_judged_before_a_quorum_can_be_seen_or_ruled_out() {
        assert_eq!(judged(3, &[], 7), Comparison::Open);
        assert_eq!(judged(3, &[7], 7), Comparison::Open);
        assert_eq!(judged(0, &[7, 8], 7), Comparison::Open, "the voters are not known yet");
        assert_eq!(judged(3, &[7, 8], 7), Comparison::Open, "the third decides");
        assert_eq!(judged(5, &[7, 8, 7, 8], 7), Comparison::Open);
        assert_eq!(judged(3, &[7, 8, 9], 7), Comparison::Split);
        assert_eq!(judged(2, &[7, 8], 7), Comparison::Split);
        assert_eq!(judged(5, &[7, 7, 8, 8, 9], 7), Comparison::Split);
    }

    #[test]
    fn a_hash_that_is_told_by_no_voter_counts_for_nothing() {
        let members = Membership::new((1..=3).map(NodeId).collect());
        let told = [(NodeId(9), 8), (NodeId(1), 7), (NodeId(2), 7)];
        assert_eq!(judge(&members, &told, 8), Comparison::Differs(7), "a learner is judged by the voters");
    }

    #[test]
    fn only_the_newest_places_are_kept() {
        let mut agreement = Agreement::default();
        for index in 1..=2 * PLACES_MAX as u64 {
            let report = StateReport { index: LogIndex(index), what: Compared::Effects, hash: 1 };
            agreement.tell(NodeId(1), report);
            agreement.tell(NodeId(1), report);
        }
        assert_eq!(agreement.told.len(), PLACES_MAX);
        assert!(agreement.told.values().all(|told| told.len() == 1), "one each");
        assert!(agreement.told.first_key_value().is_some_and(|(place, _)| place.0.0 > PLACES_MAX as u64));
    }
}
