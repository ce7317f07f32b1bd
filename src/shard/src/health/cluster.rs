//! The problems of the whole cluster, and those that a leader sees in other members.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use palisade_raft::{ProgressState, Status};
use palisade_types::health::{Reason, Trouble};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::{Explain, NodeId};

use super::MAKE_ROOM;
use crate::replica::Replica;
use crate::replica::ability::Hindrance;
use crate::replica::lag::LAG_MAX;
use crate::replica::unrest::ELECTIONS_WINDOW;

/// More unplanned elections than a node sees while the other nodes of a cluster of five are killed in turn.
const ELECTIONS_MIN: usize = 5;

pub(super) fn unreachable(node: NodeId) -> Problem {
    let text = format!("node {node} does not answer");
    Problem::new(Reason::Unreachable, Severity::Degraded, Subject::Node(node), text)
}

impl Replica {
    /// At the leader: why a member cannot help to commit. Only the member can tell that its disk is the cause.
    pub(super) fn absence(&self, raft: &Status, node: NodeId) -> Option<Problem> {
        let gets_snapshot =
            raft.peers.iter().any(|it| it.node == node && it.state == ProgressState::Snapshot);
        let reported = self.report_of(node).into_iter().flat_map(|it| &it.problems);
        let of_disk = reported.filter(|it| it.is_own()).map(|it| it.reason).find(|it| it.stops_writes());
        let seconds = self.commit_patience().as_secs();
        // In an idle cluster, a stalled disk lacks no entry.
        let hindrance = self.inability(raft, node).or(of_disk.map(|_| Hindrance::Behind));
        let (reason, text) = match hindrance.filter(|_| self.raft.leads())? {
            _ if of_disk == Some(Reason::DiskFailed) => {
                (Reason::DiskFailed, format!("the disk of node {node} has failed"))
            }
            _ if of_disk.is_some() => (Reason::DiskStalled, format!("the disk of node {node} has stalled")),
            Hindrance::Silent => (Reason::Unreachable, unreachable(node).cause()),
            Hindrance::InRepair => (Reason::Repair, format!("node {node} is in repair")),
            _ if self.raft.is_full(node) => (Reason::DiskFull, format!("the disk of node {node} is full")),
            _ if gets_snapshot => (Reason::Behind, format!("node {node} is receiving a snapshot")),
            _ => (Reason::Behind, format!("node {node} is more than {seconds} s behind")),
        };
        let severity = if self.raft.is_voter(node) { Severity::Degraded } else { Severity::Warning };
        Some(Problem::new(reason, severity, Subject::Node(node), text))
    }

    pub(super) fn cluster_problems(&self) -> Vec<Problem> {
        let raft = self.raft.status();
        let troubles = [
            (Severity::Down, self.outage(&raft).filter(|_| !self.misses_leader())),
            (Severity::Degraded, self.election_trouble()),
            (Severity::Warning, self.overload_trouble()),
            (Severity::Warning, self.change_trouble()),
        ];
        let problem = |(severity, it): (_, Option<Trouble>)| {
            it.map(|it| Problem::new(it.reason, severity, Subject::Cluster, it.text))
        };
        let absent = raft
            .peers
            .iter()
            .filter(|_| self.is_term_settled() && !self.is_leaving())
            .filter_map(|it| self.absence(&raft, it.node));
        troubles.into_iter().filter_map(problem).chain(absent).collect()
    }

    fn election_trouble(&self) -> Option<Trouble> {
        let count = self.elections.count(self.seen);
        (count >= ELECTIONS_MIN).then(|| {
            Reason::Elections.because(
                format!(
                    "there were {count} unplanned elections in the last {} s",
                    ELECTIONS_WINDOW.as_secs()
                )
                .hint(
                    "look for hosts that pause and for lost packets. The log of each former leader says \
                     why it stopped leading",
                ),
            )
        })
    }

    fn overload_trouble(&self) -> Option<Trouble> {
        let (_, conn) = self.overload.present(self.seen).filter(|(lasted, _)| *lasted >= LAG_MAX)?;
        let caller = self.clients.caller(conn);
        let from = caller.address().map_or(String::new(), |it| format!(", for example from {it}"));
        Some(
            Reason::Overload.because(
                format!("the leader gets more requests than it can commit, and keeps deferring some{from}")
                    .hint("find the client that floods the cluster, and check the disks"),
            ),
        )
    }

    fn change_trouble(&self) -> Option<Trouble> {
        (self.raft.leads() && self.members()?.is_joint())
            .then(|| Reason::Members.because(Reason::Members.meaning()))
    }

    /// The members close their links to a leader that is leaving, so their silence says nothing about their health.
    fn is_leaving(&self) -> bool {
        !self.raft.is_voter(self.config.node)
    }

    /// Only the leader sees the voters. A follower sees that what it was sent stays uncommitted.
    fn outage(&self, raft: &Status) -> Option<Trouble> {
        if !self.raft.leads() {
            let is_stuck = self.raft.leader_commit() < self.overdue_index().min(raft.last);
            return (is_stuck && !self.is_left_behind()).then(|| {
                Reason::NoQuorum.because(
                    format!(
                        "no quorum has written an entry to disk within {} s",
                        self.commit_patience().as_secs()
                    )
                    .hint("run `palisade status` to see which nodes are failing"),
                )
            });
        }
        if !self.is_leaving() && !self.raft.membership().reached(|voter| self.absence(raft, voter).is_none())
        {
            let voters = self.raft.membership().voters().into_iter();
            let absent: Vec<_> = voters.filter_map(|node| Some(self.absence(raft, node)?.cause())).collect();
            let text = format!("no quorum can write entries to disk: {}", absent.join(", ")).hint(
                "start the nodes that are down, and fix the disks of the others. Do not restart the leader, \
                 which may still renew sessions",
            );
            return Some(Reason::NoQuorum.because(text));
        }
        let keeps_log_full = self.lacks_room_for_snapshot() && self.is_log_full();
        if let Some(node) = self.space.short_at.or(keeps_log_full.then_some(self.config.node)) {
            return Some(
                Reason::DiskFull.because(
                    format!("the disk of node {node} is full, and a majority of the voters needs free space")
                        .hint(MAKE_ROOM),
                ),
            );
        }
        let text = || {
            "the leader's log has reached `log_bytes_max`"
                .hint("wait for the next snapshot, or raise the limit")
        };
        self.is_log_full().then(|| Reason::LogFull.because(text()))
    }
}
