//! Answers to reads, from the state that this node has applied.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use palisade_machine::Machine;
use palisade_types::access::{AccessReport, Prefixes, Verb};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::reply::ReadMark;
use palisade_types::search::{Matches, Search};
use palisade_types::{Actor, ConnId, NodeId, Refusal, Reply, RequestId, Revision, Time};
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
    /// Answers a read that is allowed.
    pub(crate) fn answer_read(&mut self, now: Time, mark: ReadMark, read: &Read, out: &mut Actions) {
        let reply = match &read.query {
            Query::PlanBackup => self.plan_backup(now, mark, out),
            Query::ReadBlocks { after, upto } => self.lend_blocks(now, mark, *after, *upto),
            // Its answer comes from the disk.
            Query::ReadSnapshot { id, chunk } => match self.read_lent(now, read, mark, *id, *chunk) {
                Ok(()) => return,
                Err(refusal) => Reply::Refused(refusal),
            },
            query => self.look_up(now, read.conn, mark, query),
        };
        out.replies.push((read.conn, read.id, reply));
    }

    fn access_report(&self, conn: ConnId, with_document: bool) -> Box<AccessReport> {
        let in_force = self.machine.access();
        let revision = in_force.map_or(Revision(0), |in_force| in_force.revision);
        let mut report = AccessReport::new(self.clients.caller(conn).as_ref().clone(), revision);
        report.document =
            in_force.filter(|_| with_document).map(|it| (Arc::clone(&it.document), it.by.clone()));
        Box::new(report)
    }

    /// The answer to a query. A page is bounded by [`PAGE_ROWS_MAX`].
    fn look_up(&mut self, now: Time, conn: ConnId, read: ReadMark, query: &Query) -> Reply {
        let clock_ms = self.machine.stamp(self.clock.now_ms(now));
        let readable =
            self.machine.access().map(|in_force| self.clients.rights(conn, in_force).keys(Verb::Read));
        let page = |rows: u32| rows.min(PAGE_ROWS_MAX);
        match query {
            Query::Describe { key } => {
                Reply::Described { read, description: Box::new(self.machine.describe(key, clock_ms)) }
            }
            Query::ListLocks { .. }
            | Query::ListValues { .. }
            | Query::ListNotes { .. }
            | Query::ListJobs { .. }
            | Query::ListPools { .. }
            | Query::ListReservations { .. }
            | Query::ListJobRecords { .. }
            | Query::ListJobResults { .. } => list_readable(&self.machine, query, readable, read, clock_ms),
            Query::Search(search) => {
                Reply::Matches { read, matches: matches(&self.machine, search, readable, clock_ms).into() }
            }
            Query::ListSessions { after, rows } => {
                let (rows, more) = self.machine.list_sessions(*after, page(*rows));
                Reply::Sessions { read, rows, more }
            }
            Query::ListOperatorActs { .. } | Query::ListAllActions { .. } => {
                list_actions(&self.machine, query, read, clock_ms)
            }
            Query::Get { key } => Reply::Value { read, row: self.machine.get(key) },
            Query::ListResources { conflicts, after, rows } => {
                let (rows, more) = self.machine.list_resources(*conflicts, after.as_deref(), page(*rows));
                Reply::Resources { read, rows, more }
            }
            Query::GetNote { key } => Reply::Note { read, note: self.machine.note(key).cloned() },
            Query::ListRuns { key, before, rows } => {
                let (rows, more) = self.machine.list_runs(key, *before, page(*rows), clock_ms);
                Reply::Runs { read, rows, more }
            }
            Query::JobRecord { key } => {
                Reply::JobRecords { read, rows: [self.machine.job_record(key, clock_ms)].into(), more: false }
            }
            Query::Pool { key } => {
                let row = self.machine.pool(key).map(|row| self.machine.with_drained(row, clock_ms));
                Reply::Pools { read, rows: row.into_iter().collect(), more: false }
            }
            Query::PoolMembers { key } => {
                Reply::PoolMembers { read, rows: self.machine.pool_members(key, clock_ms), more: false }
            }
            Query::Overview => match &self.reports.overview {
                Some(overview) => Reply::Overview(overview.clone()),
                None => Reply::Refused(Refusal::NotLeader { leader: self.raft.leader() }),
            },
            Query::FindLocks { state, prefix, rows } => {
                let is_shown = |key: &str| readable.is_none_or(|readable| readable.covers(key));
                let prefix = prefix.as_deref().unwrap_or_default();
                let (rows, more) = self.machine.find_locks(*state, prefix, is_shown, *rows, clock_ms);
                Reply::FoundLocks { read, rows, more }
            }
            Query::ListWaits { also, from } => {
                let is_shown = |key: &str| readable.is_none_or(|readable| readable.covers(key));
                let (rows, next) = self.machine.list_waits(also.as_deref(), is_shown, *from, clock_ms);
                let is_partial = !is_shown("");
                Reply::Waits { read, rows, next, is_partial }
            }
            Query::Access | Query::WhoAmI => {
                Reply::Access { read, report: self.access_report(conn, *query == Query::Access) }
            }
            Query::Limits => Reply::Limits { read, report: Box::new(self.machine.limits()) },
            Query::KeyActors { key } => Reply::Actors { read, rows: self.machine.actors_of(key) },
            Query::SessionActors { sessions } => {
                let row = |&session| Some((session, Actor::of(self.machine.owner_of(session)?)));
                Reply::Actors { read, rows: sessions.iter().filter_map(row).collect() }
            }
            Query::PartById { session } => {
                Reply::Part { read, part: self.machine.part_by_id(*session).map(Box::new) }
            }
            Query::PartByToken { token } => {
                Reply::Part { read, part: self.machine.part_by_token(*token).map(Box::new) }
            }
            Query::Host | Query::Health => {
                Reply::Refused(bad("this query is answered by the node, not by a shard"))
            }
            Query::Members => match self.cluster_report() {
                Some(report) => Reply::Members { read, report },
                None => Reply::Refused(Refusal::NotLeader { leader: self.raft.leader() }),
            },
            Query::PlanBackup
            | Query::HoldWrites { .. }
            | Query::PlanHeldBackup { .. }
            | Query::ReadSnapshot { .. }
            | Query::ReadBlocks { .. }
            | Query::DescribeSession { .. }
            | Query::History(_)
            | Query::RecentHolders { .. }
            | Query::TakenBy { .. }
            | Query::Usage { .. }
            | Query::Audit { .. } => {
                unreachable!("the callers answer what is of a backup or of the history")
            }
        }
    }
}

/// A page of a list in the order of its keys, without the keys that the caller may not read.
fn list_readable(
    machine: &Machine,
    query: &Query,
    readable: Option<&Prefixes>,
    read: ReadMark,
    clock_ms: u64,
) -> Reply {
    match query {
        Query::ListLocks { after, rows } => {
            let (rows, more) = visible(readable, None, *rows, |prefix, rows| {
                machine.list_locks_under(prefix, after.as_deref(), rows, clock_ms)
            });
            Reply::Locks { read, rows, more }
        }
        Query::ListValues { prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_values(prefix, after.as_deref(), rows)
            });
            Reply::Values { read, rows, more }
        }
        Query::ListNotes { prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_notes(prefix, after.as_deref(), rows)
            });
            Reply::Notes { read, rows, more }
        }
        Query::ListJobs { prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_jobs(prefix, after.as_deref(), rows, clock_ms)
            });
            Reply::Runs { read, rows, more }
        }
        Query::ListPools { prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_pools(prefix, after.as_deref(), rows)
            });
            let rows = rows.into_iter().map(|row| machine.with_drained(row, clock_ms)).collect();
            Reply::Pools { read, rows, more }
        }
        Query::ListReservations { prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_reservations(prefix, after.as_deref(), rows, clock_ms)
            });
            Reply::Reservations { read, rows, more }
        }
        Query::ListJobResults { failed, prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_job_results(*failed, prefix, after.as_deref(), rows, clock_ms)
            });
            Reply::JobResults { read, rows, more }
        }
        Query::ListJobRecords { expected, prefix, after, rows } => {
            let (rows, more) = visible(readable, prefix.as_deref(), *rows, |prefix, rows| {
                machine.list_job_records(*expected, prefix, after.as_deref(), rows, clock_ms)
            });
            Reply::JobRecords { read, rows, more }
        }
        _ => unreachable!("`look_up` answers the other queries"),
    }
}

/// A page of operator actions. Each query has its own kinds of action.
fn list_actions(machine: &Machine, query: &Query, read: ReadMark, clock_ms: u64) -> Reply {
    match *query {
        Query::ListOperatorActs { after, rows } => {
            let (rows, more) = machine.list_operator_acts(after, rows.min(PAGE_ROWS_MAX), clock_ms);
            Reply::OperatorActs { read, rows, more }
        }
        Query::ListAllActions { after, rows } => {
            let (rows, more) = machine.list_all_actions(after, rows, clock_ms);
            Reply::Actions { read, rows, more }
        }
        _ => unreachable!("`look_up` answers the other queries"),
    }
}

/// One step of a search among the keys that may be read.
fn matches(machine: &Machine, search: &Search, readable: Option<&Prefixes>, clock_ms: u64) -> Matches {
    let prefix = search.prefix.as_deref().unwrap_or_default();
    match readable {
        Some(readable) => machine.search(search, readable.within(prefix).iter(), clock_ms),
        None => machine.search(search, core::iter::once(prefix), clock_ms),
    }
}

/// A page of the keys that have a prefix and may be read, and whether more follow. It ends with the first readable prefix
/// that has rows, so hidden keys cost nothing and leave no trace.
fn visible<R>(
    readable: Option<&Prefixes>,
    prefix: Option<&str>,
    rows: u32,
    list: impl Fn(&str, u32) -> (Vec<R>, bool),
) -> (Vec<R>, bool) {
    let prefix = prefix.unwrap_or_default();
    let Some(readable) = readable.map(|readable| readable.within(prefix)) else { return list(prefix, rows) };
    let mut prefixes = readable.iter();
    let (page, more) = prefixes
        .by_ref()
        .map(|prefix| list(prefix, rows))
        .find(|(page, _)| !page.is_empty())
        .unwrap_or_default();
    (page, more || prefixes.any(|prefix| list(prefix, 0).1))
}
