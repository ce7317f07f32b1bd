//! Reads for somebody on call: locks in some state, results of jobs, sessions, and acts.

use palisade_types::findings::{FoundLock, JobResult, LockState, SessionClaim};
use palisade_types::{LogIndex, OperatorAct, OperatorRow, Reply};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::deadlocks::{HoldersWait, wait_graph};
use super::parts::{OtherParts, other_parts};
use super::reads::{Found, Limit, Lock, Page, SessionInfo, found, page, rows};
use crate::fields::{Consistency, Digits, Name, Prefix, SessionName, Shard, cause_word};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;
use crate::rows::{OutOfService, Run, time_ago};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/locks/find", "The first locks that are in some state.", find_locks),
        Operation::read("/v1/jobs/results", "List jobs with their newest runs and successes.", job_results),
        Operation::read("/v1/sessions/describe", "What a session holds and awaits.", describe_session),
        Operation::read("/v1/acts/list", "List what operators did, oldest first.", list_acts),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FindLocks {
    /// Without it, all that have a record, by key.
    state: Option<Sought>,
    prefix: Option<Prefix>,
    /// Only what these shards have. Without it all must answer.
    shards: Option<Vec<Shard>>,
    /// The most items. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

/// `awaited` locks come with the longest wait first. `led` are elections that have a leader.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Sought {
    Awaited,
    Quarantined,
    Led,
}

#[derive(Serialize, JsonSchema)]
struct Finding {
    #[serde(flatten)]
    lock: Lock,
    /// For how long the first in its queue has waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    waited_ms: Option<u64>,
}

impl From<FoundLock> for Finding {
    fn from(FoundLock { lock, waited_ms }: FoundLock) -> Finding {
        Finding { lock: lock.into(), waited_ms }
    }
}

async fn find_locks(reader: Reader, request: FindLocks) -> Found<Page<Finding>> {
    let state = match request.state {
        None => LockState::Any,
        Some(Sought::Awaited) => LockState::Awaited,
        Some(Sought::Quarantined) => LockState::Quarantined,
        Some(Sought::Led) => LockState::Led,
    };
    let (prefix, rows) = (request.prefix.and_then(|prefix| prefix.0), rows(request.limit));
    match reader
        .read_in(request.shards, request.consistency, Query::FindLocks { state, prefix, rows })
        .await?
    {
        Reply::FoundLocks { read, rows, more } => page(read, rows, more),
        _ => Err(Problem::unexpected()),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListResults {
    /// Only jobs that have a `failure` and are not paused.
    failed: Option<bool>,
    prefix: Option<Prefix>,
    /// Only what these shards have. Without it all must answer.
    shards: Option<Vec<Shard>>,
    /// The key of the last item of the page before.
    after: Option<Name>,
    /// The most items. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Job {
    key: Name,
    newest: Run,
    /// The newest run that succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    success: Option<Run>,
    waiting: u32,
    /// The last failure that no success of the same slot, or of a newer one, has followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<Run>,
    /// Set while no new run starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    paused: Option<OutOfService>,
}

impl From<JobResult> for Job {
    fn from(JobResult { newest, success, waiting, failure, paused, .. }: JobResult) -> Job {
        Job {
            key: Name(newest.key.clone()),
            newest: newest.into(),
            success: success.map(Into::into),
            waiting,
            failure: failure.map(Into::into),
            paused: paused.map(Into::into),
        }
    }
}

async fn job_results(reader: Reader, request: ListResults) -> Found<Page<Job>> {
    let query = Query::ListJobResults {
        failed: request.failed == Some(true),
        prefix: request.prefix.and_then(|prefix| prefix.0),
        after: request.after.map(|key| key.0),
        rows: rows(request.limit),
    };
    match reader.read_in(request.shards, request.consistency, query).await? {
        Reply::JobResults { read, rows, more } => page(read, rows, more),
        _ => Err(Problem::unexpected()),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OfSession {
    /// Also find its parts in other shards. That needs `operate` on all keys.
    parts: Option<bool>,
    session_id: SessionName,
    /// Also give `nested_waits`. This reads all waits of the cluster.
    nested: Option<bool>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct SessionKeys {
    /// While it lives, or has keys in quarantine.
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<SessionInfo>,
    /// Of one that is gone, only while the node keeps the event of its opening.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// With `parts`. All other fields are about the part that `session_id` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    other_parts: Option<OtherParts>,
    /// Why it has ended, while that is remembered.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    /// It has ended, and its claims stay closed.
    quarantined: bool,
    claims: Vec<Claim>,
    /// Its ephemeral keys.
    keys: Vec<Name>,
    /// The waits of other sessions that run under its locks, such as nested commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    nested_waits: Option<Vec<HoldersWait>>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Claim {
    key: Name,
    /// That of the grant. A claim without one waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<Digits>,
    /// Since it was granted, or began to wait.
    for_ms: u64,
}

pub(super) fn claims(all: Vec<SessionClaim>) -> Vec<Claim> {
    let claim = |SessionClaim { key, epoch, for_ms }| Claim {
        key: Name(key),
        epoch: epoch.map(|it| Digits(it.0)),
        for_ms,
    };
    all.into_iter().map(claim).collect()
}

async fn describe_session(reader: Reader, request: OfSession) -> Found<SessionKeys> {
    let query = Query::DescribeSession { session: request.session_id.0 };
    let Reply::SessionKeys { read, keys } = reader.read(request.consistency, query).await? else {
        return Err(Problem::unexpected());
    };
    let nested_waits = match request.nested {
        Some(true) => {
            let graph = wait_graph(&reader, None, request.consistency, None).await?.value;
            Some(graph.nested_waits(&keys).into_iter().map(Into::into).collect())
        }
        _ => None,
    };
    let other_parts = match request.parts {
        Some(true) => Some(other_parts(&reader, request.consistency, request.session_id.0).await?),
        _ => None,
    };
    let described = SessionKeys {
        quarantined: keys.row.as_ref().is_some_and(|row| row.quarantined),
        details: keys.row.map(Into::into),
        owner: keys.owner.map(Name),
        other_parts,
        cause: keys.cause.map(cause_word),
        claims: claims(keys.claims),
        keys: keys.values.into_iter().map(Name).collect(),
        nested_waits,
    };
    found(read, described)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListActs {
    /// The `action` of the last item of the page before.
    after: Option<Digits>,
    /// If the cluster has several, exactly one: each has its own acts.
    shards: Option<Vec<Shard>>,
    /// The most items. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Act {
    /// Its revision.
    action: Digits,
    /// The command, such as `force-release`.
    what: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Name>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_id: Option<SessionName>,
    /// The nodes that it names.
    nodes: Vec<u32>,
    by: Name,
    reason: Name,
    ago_ms: u64,
    /// The same as a time of day in UTC.
    time: String,
}

impl From<OperatorRow> for Act {
    fn from(OperatorRow { revision, act, by, reason, ago_ms }: OperatorRow) -> Act {
        let what = act.verb();
        let (key, session_id, nodes) = match act {
            OperatorAct::ReportDead { session } | OperatorAct::Evict { session } => {
                (None, Some(SessionName(session)), [None; 2])
            }
            OperatorAct::ForceRelease { key, .. } | OperatorAct::Retire { key, .. } => {
                (Some(Name(key)), None, [None; 2])
            }
            OperatorAct::Transfer { to, .. } => (None, None, [to, None]),
            OperatorAct::AddMember { node, .. } => (None, None, [Some(node), None]),
            OperatorAct::ChangeVoters { come, go } => (None, None, [come, go]),
            OperatorAct::Restore { .. } => (None, None, [None; 2]),
        };
        let (action, nodes) = (Digits(revision.0), nodes.into_iter().flatten().map(|node| node.0).collect());
        Act {
            action,
            what,
            key,
            session_id,
            nodes,
            by: Name(by),
            reason: Name(reason),
            ago_ms,
            time: time_ago(ago_ms),
        }
    }
}

async fn list_acts(reader: Reader, request: ListActs) -> Found<Page<Act>> {
    let (after, rows) = (LogIndex(request.after.map_or(0, |after| after.0)), rows(request.limit));
    match reader.read_in(request.shards, request.consistency, Query::ListOperatorActs { after, rows }).await?
    {
        Reply::OperatorActs { read, rows, more } => page(read, rows, more),
        _ => Err(Problem::unexpected()),
    }
}
