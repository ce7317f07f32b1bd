//! Reads for somebody on call: locks in some state, results of jobs, sessions, and acts.

use palisade_types::actions::ActionRow;
use palisade_types::findings::{FoundLock, JobResult, LockState, SessionClaim};
use palisade_types::{OperatorAct, Reply, Revision};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::deadlocks::{HoldersWait, wait_graph};
use super::parts::{OtherParts, other_parts};
use super::reads::{Found, Limit, Lock, Page, SessionInfo, found, page, page_of, rows};
use crate::fields::{Consistency, Digits, Name, Prefix, SessionName, Shard, cause_word};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;
use crate::rows::{OutOfService, Run, time_ago};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/locks/find", "Find locks by state.", find_locks),
        Operation::read(
            "/v1/jobs/results",
            "List jobs with their latest run and latest success.",
            job_results,
        ),
        Operation::read(
            "/v1/sessions/describe",
            "Describe a session, with the keys that it holds and waits for.",
            describe_session,
        ),
        Operation::read("/v1/acts/list", "List operator actions, oldest first.", list_acts),
    ]
}

/// The request examines at most 10,000 locks, and cannot be continued.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct FindLocks {
    /// Return only locks in this state. By default, all locks that have a record are returned, in key order.
    state: Option<Sought>,
    /// Return only keys that start with this prefix.
    prefix: Option<Prefix>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

/// A lock state. `awaited` selects locks that have waiters, longest wait first. `quarantined` selects locks in
/// quarantine. `led` selects elections that have a leader.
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
    /// How long the first waiter in the queue has waited, in milliseconds.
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
    let query = Query::FindLocks { state, prefix, rows };
    page_of!(FoundLocks, reader.read_in(request.shards, request.consistency, query).await?)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListResults {
    /// Return only jobs that have a `failure` and are not paused.
    failed: Option<bool>,
    /// Return only keys that start with this prefix.
    prefix: Option<Prefix>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// To get the next page, set this to the `key` of the last item of the previous page.
    after: Option<Name>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Job {
    /// The key.
    key: Name,
    /// The latest run.
    newest: Run,
    /// The latest successful run.
    #[serde(skip_serializing_if = "Option::is_none")]
    success: Option<Run>,
    /// The number of waiters.
    waiting: u32,
    /// The latest failed run. Absent if the same slot or a newer slot has succeeded since then.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<Run>,
    /// Present while the job is paused. A paused job starts no new runs.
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
    page_of!(JobResults, reader.read_in(request.shards, request.consistency, query).await?)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OfSession {
    /// Also return the session's parts in other shards. This requires the `operate` permission on all keys.
    parts: Option<bool>,
    session_id: SessionName,
    /// Also return `nested_waits`. This reads all waits in the cluster.
    nested: Option<bool>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct SessionKeys {
    /// Present while the session is alive or has keys in quarantine.
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<SessionInfo>,
    /// The session's owner tag. For an ended session, the tag is present only while the node still has the event that
    /// opened the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// Present if the request set `parts`. All other fields describe only the part that `session_id` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    other_parts: Option<OtherParts>,
    /// Why the session ended. Absent if the cluster no longer remembers the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    /// Whether the session has ended and its locks are in quarantine.
    quarantined: bool,
    /// The keys that the session holds or waits for.
    claims: Vec<Claim>,
    /// The session's ephemeral keys.
    keys: Vec<Name>,
    /// The waits of other sessions that run under this session's locks, such as nested commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    nested_waits: Option<Vec<HoldersWait>>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Claim {
    /// The key.
    key: Name,
    /// The epoch of the grant. Absent if the claim is still waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<Digits>,
    /// Milliseconds since the claim was granted, or since it started to wait.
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
    /// To get the next page, set this to the `action` of the last item of the previous page.
    after: Option<Digits>,
    /// The shard to read. Each shard has its own list of actions, so name exactly one shard if the cluster has several.
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

/// An operator action.
#[derive(Serialize, JsonSchema)]
struct Act {
    /// The revision of the action.
    action: Digits,
    /// The command, such as `force-release`, `pause` or `drain`. A change of the access policy or the limits is
    /// `access-applied` or `limits-changed`.
    what: &'static str,
    /// The key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Name>,
    /// The place that was drained or undrained. `key` is then the pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_id: Option<SessionName>,
    /// The nodes that the action applies to.
    nodes: Vec<u32>,
    /// The operator who performed the action.
    by: Name,
    /// The reason that the operator gave. For the access policy and the limits, a summary of the change.
    reason: Name,
    /// Milliseconds since the action.
    ago_ms: u64,
    /// The moment of `ago_ms` as a UTC timestamp, such as 2026-10-25T04:00:07Z.
    time: String,
}

impl From<ActionRow> for Act {
    fn from(ActionRow { revision, action, by, reason, ago_ms }: ActionRow) -> Act {
        let nodes = match action.act() {
            Some(&OperatorAct::Transfer { to, .. }) => [to, None],
            Some(&OperatorAct::AddMember { node, .. }) => [Some(node), None],
            Some(&OperatorAct::ChangeVoters { come, go }) => [come, go],
            _ => [None; 2],
        };
        Act {
            action: Digits(revision.0),
            what: action.verb(),
            key: action.key().cloned().map(Name),
            place: action.place(),
            session_id: action.act().and_then(OperatorAct::ends).map(SessionName),
            nodes: nodes.into_iter().flatten().map(|node| node.0).collect(),
            by: Name(by),
            reason: Name(reason),
            ago_ms,
            time: time_ago(ago_ms),
        }
    }
}

async fn list_acts(reader: Reader, request: ListActs) -> Found<Page<Act>> {
    let (after, rows) = (Revision(request.after.map_or(0, |after| after.0)), rows(request.limit));
    match reader.read_in(request.shards, request.consistency, Query::ListAllActions { after, rows }).await? {
        Reply::Actions { read, rows, more } => page(read, rows, more),
        _ => Err(Problem::unexpected()),
    }
}
