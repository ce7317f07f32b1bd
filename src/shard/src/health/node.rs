//! The problems of this node and of its links.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::Explain;
use palisade_types::doubt::waiting_for;
use palisade_types::health::{Reason, Trouble};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::time::Span;
use palisade_wal::RepairKind;

use super::MAKE_ROOM;
use crate::replica::Replica;
use crate::replica::lag::{LAG_MAX, MISSED_AFTER, SLOW_WRITE};
use crate::replica::reports::CLOCK_TOLERANCE_MS;

const LAG_MAX_S: u64 = LAG_MAX.as_secs();
/// With a round trip this long, a link is of no use in an election.
const SLOW_LINK: Duration = Duration::from_secs(1);

impl Replica {
    /// What this node may have lost, and whom it waits for.
    pub(crate) fn describe_repair(&self) -> Option<String> {
        Some(format!("{}{}", self.repair.as_ref()?, waiting_for(self.raft.awaited_witnesses())))
    }

    /// A cause comes before its consequences.
    pub(super) fn node_problems(&self) -> Vec<Problem> {
        let own = |severity, it: Trouble| {
            Problem::new(it.reason, severity, Subject::Node(self.config.node), it.text)
        };
        let repair = self.repair.as_ref().zip(self.describe_repair()).map(|(repair, text)| {
            let is_tail = matches!(repair.kind, RepairKind::Suspect { .. });
            let reason = if is_tail { Reason::TailInDoubt } else { Reason::Repair };
            let mut problem = own(Severity::NotReady, reason.because(format!("in repair: {text}")));
            problem.awaited = self.raft.awaited_witnesses();
            problem
        });
        let disk = self.disk_trouble().map(|it| match it.reason {
            _ if self.is_left_behind() && self.is_disk_stalled() => own(Severity::NotReady, it),
            Reason::DiskSlow => own(Severity::Warning, it),
            _ => own(Severity::Degraded, it),
        });
        let mut all: Vec<Problem> = repair.into_iter().chain(disk).collect();
        if self.misses_leader() {
            all.push(own(Severity::NotReady, self.no_leader()));
        } else if all.iter().all(|it| it.severity != Severity::NotReady) {
            all.extend(self.lag_trouble().map(|it| own(Severity::NotReady, it)));
        }
        all.extend(self.clock_trouble().map(|it| own(Severity::Warning, it)));
        all
    }

    /// The links that are connected, but silent or slow.
    pub(super) fn link_problems(&self) -> impl Iterator<Item = Problem> {
        // The last report of a removed node can arrive after its link was closed.
        let has_left = |peer| self.members().is_some_and(|members| members.has_left(peer));
        self.reports.received.iter().filter(move |(peer, _)| !has_left(**peer)).filter_map(|(&peer, it)| {
            let text = match self.seen.since(it.at) {
                _ if it.round_trip >= SLOW_LINK => {
                    format!("a message to node {peer} and back takes {} s", it.round_trip.as_secs())
                        .hint("check the bandwidth of the network between the two nodes")
                }
                silence if silence >= MISSED_AFTER => format!(
                    "the link to node {peer} is open, but node {peer} has been silent for {} s",
                    silence.as_secs()
                )
                .into(),
                _ => return None,
            };
            Some(Problem::new(Reason::Link, Severity::Degraded, Subject::Link(self.config.node, peer), text))
        })
    }

    fn clock_trouble(&self) -> Option<Trouble> {
        let (own, agreed) = (self.reports.own_date_ms(self.seen)?, self.clock.date_ms(self.seen)?);
        (own.abs_diff(agreed) > CLOCK_TOLERANCE_MS).then(|| {
            Reason::Clock.because(
                format!(
                    "this node's wall clock is {} {} the other nodes' clocks",
                    Span::from(Duration::from_secs(own.abs_diff(agreed).saturating_add(500) / 1_000)),
                    if own > agreed { "ahead of" } else { "behind" }
                )
                .hint(
                    "check the time service on its host. If that clock is right, the clocks of \
                     most other nodes are wrong",
                ),
            )
        })
    }

    fn lag_trouble(&self) -> Option<Trouble> {
        let (applied, commit) = (self.applied, self.raft.leader_commit());
        if self.is_left_behind() && self.reports.round_trip(self.raft.leader()) >= SLOW_LINK {
            return Some(
                Reason::Behind.because(
                    "behind the leader, whose messages arrive late"
                        .hint("check the bandwidth of the network to this node"),
                ),
            );
        }
        if !self.has_caught_up() {
            return Some(
                Reason::Starting
                    .because(format!("catching up: applied {applied} of {commit} committed entries")),
            );
        }
        let is_behind = self.is_left_behind() || self.has_old_rights();
        if !is_behind && self.awaits_first_commit() {
            return Some(
                Reason::Starting.because("catching up: the new leader's first entry is not applied yet"),
            );
        }
        is_behind.then(|| {
            Reason::Behind.because(
                format!(
                    "more than {LAG_MAX_S} s behind the leader: applied {applied} of \
                     {commit} committed entries"
                )
                .hint("if this node does not catch up, check its disk, CPU and network"),
            )
        })
    }

    fn no_leader(&self) -> Trouble {
        Reason::NoLeader.because(match self.raft.leads() {
            true => self
                .awaited_dates()
                .unwrap_or_else(|| "no quorum has written its first entry".hint("check the nodes' disks"))
                .context("this node was elected leader, but is not serving yet"),
            false => "no leader is known".hint("run `palisade status` to see which nodes are missing"),
        })
    }

    fn disk_trouble(&self) -> Option<Trouble> {
        if self.wal.is_out_of_space() {
            return Some(Reason::DiskFull.because("this node's disk is full".hint("free disk space")));
        }
        if self.lacks_room_for_snapshot() {
            let text = "this node's disk has no room for a snapshot".hint(MAKE_ROOM);
            return Some(Reason::DiskFull.because(text));
        }
        if self.is_disk_stalled() {
            let seconds = self.raft.disk_wait().as_secs();
            let text = format!("this node's disk has not finished a write for {seconds} s")
                .hint("check or replace the disk");
            return Some(Reason::DiskStalled.because(text));
        }
        self.is_disk_slow().then(|| {
            let seconds = SLOW_WRITE.as_secs();
            Reason::DiskSlow.because(
                format!("a recent write to this node's disk took more than {seconds} s")
                    .hint("check what else uses the disk"),
            )
        })
    }
}
