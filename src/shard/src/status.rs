//! What a shard shows of itself to drivers, metrics and checkers. Nothing here changes it.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_machine::Machine;
use palisade_raft::{Raft, Role};
use palisade_types::access::Document;
use palisade_types::reply::{Consistency, Difference, NodeStatus, REPAIR_ROLE, ReadMark};
use palisade_types::{
    ClusterVersion, ConnId, Holding, LogIndex, Members, NodeId, Refusal, Reply, SessionId, SnapshotId, Time,
};
use palisade_wal::{Repair, Wal};
use palisade_wire::Query;

use crate::counters::Counters;
use crate::lead::Lead;
use crate::replica::fitness::{Acceptance, Unfit};
use crate::shard::Shard;
use crate::timings::Timings;
use crate::watch::WatchCounters;

impl Shard {
    /// What this node says of itself.
    pub fn status(&self) -> NodeStatus {
        let raft = self.replica.raft.status();
        let counts = self.replica.machine.counts();
        NodeStatus {
            node: self.replica.config.node,
            role: self
                .replica
                .describe_repair()
                .map_or_else(|| role_name(raft.role).into(), |r| alloc::format!("{REPAIR_ROLE}{r}")),
            term: raft.term,
            leader: raft.leader,
            last: raft.last,
            durable: raft.durable,
            commit: raft.commit,
            applied: self.replica.applied,
            sessions: counts.sessions,
            keys: counts.keys,
            log_bytes: self.replica.wal.log_bytes(),
            snapshot: self.replica.wal.snapshot().map(|id| id.last).unwrap_or_default(),
            boot: self.replica.config.boot,
            cluster: Some(self.replica.config.watch.cluster),
            version: self.replica.machine.version(),
            supports: self.replica.config.supports,
        }
    }

    /// The document that says who may see the status and the metrics of this node. It counts however old it is: they are
    /// wanted most when there is no leader.
    pub fn status_document(&self) -> Option<&Arc<Document>> {
        self.replica.status_document()
    }

    /// The tokens of the newest policy that this node has, however old it is. A node with an old policy serves nothing
    /// but its status and its metrics.
    pub fn stored_tokens(&self) -> Option<&Arc<palisade_types::access::StoredTokens>> {
        self.replica.stored_tokens()
    }

    /// Whether this node would have heard of a change of the policy, unless the change was made just now.
    pub fn knows_policy(&self) -> bool {
        self.replica.knows_policy()
    }

    /// Whether another member accepts the credential with this fingerprint, or has other tokens and does not say which.
    pub fn may_be_accepted_elsewhere(&self, credential: u64) -> bool {
        self.replica.fitness.may_be_accepted_elsewhere(self.replica.config.node, credential)
    }

    /// Whether this node has joined the cluster and never caught up with a leader. It cannot know who may see its status.
    pub fn is_joining(&self) -> bool {
        self.replica.is_joining()
    }

    /// What another member must at least hold when it is started again, by all that this node has heard of it.
    pub fn high_water_of(&self, node: NodeId) -> Holding {
        self.high_water.of(node)
    }

    /// Applied up to here.
    pub fn applied(&self) -> LogIndex {
        self.replica.applied
    }

    /// Whether a peer may be waiting for this node's [report](Shard::report_health), which then must not wait for its time.
    pub fn is_report_due(&self) -> bool {
        self.replica.reports.gaps.is_report_due
    }

    /// The chain hash of the last block applied.
    #[cfg(any(test, feature = "sim"))]
    pub fn applied_chain(&self) -> u128 {
        self.replica.applied_chain
    }

    /// The newest snapshot on the own disk.
    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.replica.wal.snapshot()
    }

    /// What this replica may have lost. Until a leader has made it whole its word does not count.
    pub fn repair(&self) -> Option<&Repair> {
        self.replica.repair.as_ref()
    }

    /// The state machine, for checkers and reads of this node's own state.
    pub fn machine(&self) -> &Machine {
        &self.replica.machine
    }

    /// Answers `ListWaits` or `ListJobRecords` for all keys, from what this node has applied. No permission is checked,
    /// so the rows must not leave the node.
    pub fn survey(&self, now: Time, query: &Query) -> Option<Reply> {
        let machine = &self.replica.machine;
        let now = machine.stamp(self.replica.clock.now_ms(now));
        let read = ReadMark { consistency: Consistency::Stale, revision: machine.revision() };
        match query {
            Query::ListWaits { from, .. } => {
                let (rows, next) = machine.list_waits(None, |_| true, *from, now);
                Some(Reply::Waits { read, rows, next, is_partial: false })
            }
            Query::ListJobRecords { expected, after, rows, .. } => {
                let (rows, more) = machine.list_job_records(*expected, "", after.as_deref(), *rows, now);
                Some(Reply::JobRecords { read, rows, more })
            }
            _ => None,
        }
    }

    /// The consensus, for checkers.
    pub fn raft(&self) -> &Raft {
        &self.replica.raft
    }

    /// Whether a session is attached to this connection, or it has opened or renewed any by their tokens.
    pub fn has_sessions(&self, conn: ConnId) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.has_sessions(conn))
    }

    /// The connection that a session is attached to, if this node leads.
    pub fn conn_of(&self, session: SessionId) -> Option<ConnId> {
        self.lead.as_ref()?.attachments.conn_of(session)
    }

    /// Whether a session was opened or renewed by its token under this node's present leadership.
    pub fn roams(&self, session: SessionId) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.clocks.roams(session))
    }

    /// Whether the log has reached its limit, so that what needs room is refused.
    pub fn is_log_full(&self) -> bool {
        self.replica.is_log_full()
    }

    /// Whether this node's disk has no room for the next segment of the log, or for a large snapshot.
    pub fn is_disk_full(&self) -> bool {
        self.replica.space.is_full
    }

    /// The log, for checkers and metrics.
    pub fn wal(&self) -> &Wal {
        &self.replica.wal
    }

    /// Counts since the start.
    pub fn counters(&self) -> Counters {
        self.replica.counters
    }

    /// Wait and hold times since the start.
    pub fn timings(&self) -> &Timings {
        self.replica.timings.as_ref().expect("they are lent only while a block is applied")
    }

    /// Counts of watches since the start.
    pub fn watch_counters(&self) -> WatchCounters {
        self.watches.counters()
    }

    /// How far this leader is behind with ending silent sessions: the age of the oldest deadline that has
    /// passed while its session lives. Zero when all is in time, and at a node that does not lead.
    pub fn expiry_lag(&self) -> Duration {
        self.lead.as_ref().map_or(Duration::ZERO, |lead| lead.clocks.lag(self.replica.seen))
    }

    /// The leader this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.replica.raft.leader()
    }

    /// Whether this node leads and has applied an entry of its own term.
    pub fn is_serving(&self) -> bool {
        self.lead.as_ref().is_some_and(Lead::is_serving)
    }

    /// Whether this node leads.
    pub fn is_leading(&self) -> bool {
        self.lead.is_some()
    }

    /// The settings in which other members differ from this node.
    pub fn differences(&self) -> Vec<Difference> {
        self.replica.fitness.differences(self.replica.config.node)
    }

    /// Which clients each of the other members would accept, as far as they have said so.
    pub fn acceptances(&self) -> impl Iterator<Item = (NodeId, &Acceptance)> {
        self.replica.fitness.acceptances().filter(|(node, _)| *node != self.replica.config.node)
    }

    /// Why clients could not use this node as their leader: its certificate, its clock, its share of the CPU, or the lack
    /// of a key for signatures.
    pub fn unfit(&self) -> Option<Unfit> {
        self.replica.fitness.unfit
    }

    /// Whether this leader is handing its leadership over.
    pub fn is_handing_over(&self) -> bool {
        self.lead.as_ref().is_some_and(Lead::is_handing_over)
    }

    /// The members in force, be they committed or not.
    pub fn members(&self) -> Option<&Members> {
        self.replica.members()
    }

    /// Changes whenever [`Shard::members`] or the members that are committed may have.
    pub fn members_version(&self) -> (u64, LogIndex) {
        (self.replica.raft.members_version(), self.replica.machine.members_at())
    }

    /// The highest version that this node supports.
    pub fn supports(&self) -> ClusterVersion {
        self.replica.config.supports
    }

    /// Whether the cluster has reached a version.
    ///
    /// # Errors
    /// [`Refusal::NotYet`], with the members that hold it back, if this node leads.
    pub fn requires(&self, needed: ClusterVersion) -> Result<(), Refusal> {
        self.replica.requires(needed)
    }
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::PreCandidate => "pre-candidate",
    }
}
