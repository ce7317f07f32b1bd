//! Gives [`Step::check`] what a leader knows, and turns the result into a refusal or a successor.

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;

use palisade_raft::Status;
use palisade_types::continuity::{Member, Obstacle, Step};
use palisade_types::health::Reason;
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{BadRequestKind, Explain, Mutant, NodeId, Refusal};

use crate::refusals::BUSY;
use crate::replica::Replica;
use crate::replica::ability::Hindrance;
use crate::replica::lag::MISSED_AFTER;

/// The facts against which a step is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Facts {
    /// Only what the leader observes itself. A step that fails this check cannot be completed, so it cannot be forced.
    Observed,
    /// Also the links and problems that the members report.
    Reported,
}

impl Replica {
    /// At the leader: checks a step, counting only on the members for which `keeps_up` is true.
    pub(crate) fn check_step(
        &self,
        step: Step,
        facts: Facts,
        keeps_up: impl Fn(&Status, NodeId) -> bool,
    ) -> Result<(), Obstacle> {
        let (own, raft) = (self.config.node, self.raft.status());
        let nodes = || raft.peers.iter().map(|peer| peer.node).chain([own]);
        let full_disk = |node| Problem::new(Reason::DiskFull, Severity::Degraded, Subject::Node(node), "");
        let full_disks: Vec<_> = nodes().filter(|node| self.raft.is_full(*node)).map(full_disk).collect();
        let ignores_reports = self.config.mutants.has(match step {
            Step::Transfer(_) | Step::Rescue(_) => Mutant::TransferIgnoresReports,
            _ => Mutant::ChangeIgnoresReports,
        });
        let report = |node| self.report_of(node).filter(|_| facts == Facts::Reported && !ignores_reports);
        let member = |node| {
            let reported = nodes().filter_map(report).flat_map(|it| &it.problems);
            let reported =
                reported.filter(|it| it.is_own() || it.seen_by == Some(own) || it.reason.is_seen_by_peers());
            let reaches = report(node).map(|it| &it.reaches[..]);
            let problems = reported.chain(&full_disks);
            Member::new(node, self.raft.is_voter(node), keeps_up(&raft, node), reaches, problems)
        };
        let members: Vec<_> = BTreeSet::from_iter(nodes()).into_iter().map(member).collect();
        step.check(own, &members).map(drop)
    }

    /// Whether a member keeps up, or may yet turn out to. A new leader has not heard from every voter.
    pub(crate) fn may_keep_up(&self, raft: &Status, node: NodeId) -> bool {
        self.inability(raft, node).is_none_or(|why| why == Hindrance::Silent && !self.is_term_settled())
    }

    /// At the leader: checks a transfer to another voter.
    pub(crate) fn check_transfer(&self, step: Step, facts: Facts) -> Result<(), Obstacle> {
        // A vote is a write, so a leader whose disk has stalled cannot vote for its successor.
        let is_stalled = |node| node == self.config.node && self.is_outrun();
        self.check_step(step, facts, |raft, node| self.may_keep_up(raft, node) && !is_stalled(node))
    }

    /// The target of a transfer that was requested with this target or without any. `None` lets Raft choose the first voter
    /// that has the whole log.
    pub(crate) fn choose_successor(
        &self,
        to: Option<NodeId>,
        facts: Facts,
    ) -> Result<Option<NodeId>, Refusal> {
        let leader = self.config.node;
        let mut wanted = self.raft.membership().voters();
        wanted.retain(|&it| {
            it != leader
                && to.is_none_or(|to| to == it)
                && self.check_transfer(Step::Rescue(it), Facts::Observed).is_ok()
        });
        let check = |node| match facts {
            Facts::Observed => Ok(()),
            Facts::Reported => self.check_transfer(Step::Transfer(node), facts),
        };
        let is_safe = |node| wanted.contains(&node) && check(node).is_ok();
        let obstacle = wanted.iter().find_map(|&node| check(node).err());
        match (wanted.iter().copied().find(|&node| is_safe(node)), obstacle) {
            (Some(_), None) => Ok(to),
            (Some(first), Some(_)) => Ok(self.raft.voter_with_room_among(is_safe).or(Some(first))),
            (None, Some(obstacle)) => Err(self.refusal_for(&obstacle)),
            (None, None) => Err(Refusal::NotHandedOver { leader }),
        }
    }

    /// The refusal for an obstacle that only the reports show. After a start or an election, the reports need a moment to
    /// become true, so the client is told to retry.
    pub(crate) fn refusal_for(&self, obstacle: &Obstacle) -> Refusal {
        if !self.is_term_settled() || self.seen < self.reports.changed_at + MISSED_AFTER {
            return BUSY;
        }
        BadRequestKind::Disruptive.refusal(obstacle.to_string().hint("fix what `palisade status` lists"))
    }
}
