//! Answers to reads, from the state that this node has applied.

use alloc::boxed::Box;

use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{ConnId, NodeId, Refusal, Reply, RequestId, Time};
use palisade_wire::Query;

use crate::action::Actions;
use crate::refusals::bad;
use crate::replica::Replica;

/// A read that waits for its answer.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    /// Who asks.
    pub(crate) conn: ConnId,
    /// Its number there.
    pub(crate) id: RequestId,
    /// What.
    pub(crate) query: Query,
    pub(crate) arrived: Time,
}

impl Read {
    /// Sends the client to the leader.
    pub(crate) fn redirect(&self, leader: Option<NodeId>, out: &mut Actions) {
        out.replies.push((self.conn, self.id, Reply::Refused(Refusal::NotLeader { leader })));
    }
}

impl Replica {
    /// Answers a read from the applied state. That the answer is as new as it says is the caller's
    /// business.
    pub(crate) fn answer_read(
        &mut self,
        now: Time,
        consistency: Consistency,
        read: &Read,
        out: &mut Actions,
    ) {
        self.counters.reads += 1;
        let mark = ReadMark { consistency, revision: self.applied };
        let reply = match &read.query {
            Query::PlanBackup => self.plan_backup(now, mark, out),
            Query::ReadBlocks { after, upto } => self.lend_blocks(now, mark, *after, *upto),
            // Its answer comes from the disk.
            Query::ReadSnapshot { id, chunk } => match self.read_lent(now, read, mark, *id, *chunk) {
                Ok(()) => return,
                Err(refusal) => Reply::Refused(refusal),
            },
            query => self.look_up(now, mark, query),
        };
        out.replies.push((read.conn, read.id, reply));
    }

    /// The answer to a query. A page is bounded by [`PAGE_ROWS_MAX`].
    fn look_up(&self, now: Time, read: ReadMark, query: &Query) -> Reply {
        let clock_ms = self.clock.now_ms(now);
        let page = |rows: u32| rows.min(PAGE_ROWS_MAX);
        match query {
            Query::Describe { key } => {
                Reply::Described { read, description: Box::new(self.machine.describe(key, clock_ms)) }
            }
            Query::ListLocks { after, rows } => {
                let (rows, more) = self.machine.list_locks(after.as_deref(), page(*rows), clock_ms);
                Reply::Locks { read, rows, more }
            }
            Query::ListSessions { after, rows } => {
                let (rows, more) = self.machine.list_sessions(*after, page(*rows));
                Reply::Sessions { read, rows, more }
            }
            Query::ListOperatorActs { after, rows } => {
                let (rows, more) = self.machine.list_operator_acts(*after, page(*rows), clock_ms);
                Reply::OperatorActs { read, rows, more }
            }
            Query::Get { key } => Reply::Value { read, row: self.machine.get(key) },
            Query::ListValues { prefix, after, rows } => {
                let prefix = prefix.as_deref().unwrap_or_default();
                let (rows, more) = self.machine.list_values(prefix, after.as_deref(), page(*rows));
                Reply::Values { read, rows, more }
            }
            Query::ListResources { conflicts, after, rows } => {
                let (rows, more) = self.machine.list_resources(*conflicts, after.as_deref(), page(*rows));
                Reply::Resources { read, rows, more }
            }
            Query::GetNote { key } => Reply::Note { read, note: self.machine.note(key).cloned() },
            Query::ListNotes { prefix, after, rows } => {
                let prefix = prefix.as_deref().unwrap_or_default();
                let (rows, more) = self.machine.list_notes(prefix, after.as_deref(), page(*rows));
                Reply::Notes { read, rows, more }
            }
            Query::ListRuns { key, before, rows } => {
                let (rows, more) = self.machine.list_runs(key, *before, page(*rows), clock_ms);
                Reply::Runs { read, rows, more }
            }
            Query::ListJobs { prefix, after, rows } => {
                let prefix = prefix.as_deref().unwrap_or_default();
                let (rows, more) = self.machine.list_jobs(prefix, after.as_deref(), page(*rows), clock_ms);
                Reply::Runs { read, rows, more }
            }
            Query::Host => Reply::Refused(bad("the server answers that, not its shard")),
            Query::Members => match self.cluster_report() {
                Some(report) => Reply::Members { read, report },
                None => Reply::Refused(Refusal::NotLeader { leader: self.raft.leader() }),
            },
            Query::PlanBackup | Query::ReadSnapshot { .. } | Query::ReadBlocks { .. } => {
                unreachable!("the caller answers what is of a backup")
            }
        }
    }
}
