//! Reads of sessions, and of the parts that a session has in other shards.

use palisade_client::views::{self, Source};
use palisade_client::{Answer, WaitGraph};
use palisade_types::findings::{self, SessionClaim};
use palisade_types::{Actor, SessionRow, ShardId};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::Deserialize;

use super::deadlocks::HoldersWait;
use super::found::{Found, Page, found, page};
use crate::fields::{Consistency, Digits, Name, SessionName, cause_word};
use crate::objects::{list_requests, objects};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::reader::{PATIENCE, Reader};

pub(super) fn operations() -> Vec<Operation> {
    let about = "Describe a session, with the keys that it holds and waits for.";
    vec![
        Operation::read("/v1/sessions/list", "List sessions.", list),
        Operation::read("/v1/sessions/describe", about, describe),
    ]
}

list_requests! {
    #[schemars(rename = "ListAfterSessionName")]
    struct ListSessions {
        /// To get the next page, set this to the `session_id` of the last item of the previous page.
        after: Option<SessionName>,
    }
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

objects! {
    struct SessionInfo(row: SessionRow) {
        session_id: SessionName = SessionName(row.session),
        /// The owner tag of the session.
        owner: Option<Name> = row.owner.map(Name),
        /// The incarnation tag of the session.
        incarnation: Option<Name> = row.incarnation.map(Name),
        /// The TTL of the session, in milliseconds.
        ttl_ms: u32 = row.ttl_ms,
        /// The number of keys that the session holds.
        held: u32 = row.held,
        /// The number of keys that the session is waiting for.
        waiting: u32 = row.waiting,
        /// The number of ephemeral keys that the session owns.
        values: u32 = row.values,
    }

    struct ListedSession((row, actor): (SessionRow, Option<Actor>)) {
        ..info: SessionInfo = SessionInfo::new(row),
        /// The authenticated name that the session belongs to, such as `token:reports`. Absent for an anonymous session.
        name: Option<Name> = actor.map(|it| Name(it.name)),
    }

    struct SessionKeys(keys: findings::SessionKeys, others: Option<OtherParts>, waits: Option<&WaitGraph>) {
        /// Present while the session is alive or has keys in quarantine.
        details: Option<SessionInfo> = keys.row.clone().map(SessionInfo::new),
        /// The session's owner tag. For an ended session, the tag is present only while the node still has the event
        /// that opened the session.
        owner: Option<Name> = keys.owner.clone().map(Name),
        /// Present if the request set `parts`. All other fields describe only the part that `session_id` names.
        other_parts: Option<OtherParts> = others,
        ..keys: PartKeys = PartKeys::new(keys, waits),
    }

    struct PartKeys(part: findings::SessionKeys, waits: Option<&WaitGraph>) {
        /// Why the session ended. Absent if the cluster no longer remembers the cause.
        cause: Option<&'static str> = part.cause.map(cause_word),
        /// Whether the session has ended and its locks are in quarantine.
        quarantined: bool = part.row.as_ref().is_some_and(|row| row.quarantined),
        /// The waits of other sessions that run under this session's locks, such as nested commands.
        nested_waits: Option<Vec<HoldersWait>> =
            waits.map(|all| all.nested_waits(&part).into_iter().map(HoldersWait::new).collect()),
        /// The keys that the session holds or waits for.
        claims: Vec<Claim> = part.claims.into_iter().map(Claim::new).collect(),
        /// The session's ephemeral keys.
        keys: Vec<Name> = part.values.into_iter().map(Name).collect(),
    }

    struct Claim(claim: SessionClaim) {
        /// The key.
        key: Name = Name(claim.key),
        /// The epoch of the grant. Absent if the claim is still waiting.
        epoch: Option<Digits> = claim.epoch.map(|it| Digits(it.0)),
        /// Milliseconds since the claim was granted, or since it started to wait.
        for_ms: u64 = claim.for_ms,
    }

    struct OtherParts(parts: views::OtherParts<Problem>, waits: Option<&WaitGraph>) {
        /// The parts that were found, in shard order.
        items: Vec<Part> = parts.found.into_iter().map(|part| Part::new(part.value, waits)).collect(),
        /// The shards that could not be read. The session may also have parts in these shards.
        unknown: Vec<UnknownShard> = parts.unknown.into_iter().map(UnknownShard::new).collect(),
    }

    /// The part of a session in one shard.
    struct Part(part: findings::SessionKeys, waits: Option<&WaitGraph>) {
        session_id: SessionName = SessionName(part.session),
        /// Whether the part is alive.
        lives: bool = part.row.as_ref().is_some_and(|row| !row.quarantined),
        ..keys: PartKeys = PartKeys::new(part, waits),
    }

    struct UnknownShard((shard, problem): (ShardId, Problem)) {
        /// The number of the shard.
        shard: u32 = shard.0,
        /// The error code, such as `not_allowed` or `unavailable`.
        code: Code = problem.code,
        /// Why the shard could not be read.
        why: String = problem.detail.to_string(),
    }
}

async fn list(reader: Reader, request: ListSessions) -> Found<Page<ListedSession>> {
    let (reader, rows) = request.scope(reader);
    page(views::sessions(&reader, request.after.map(|id| id.0), rows).await?, ListedSession::new)
}

async fn describe(reader: Reader, request: OfSession) -> Found<SessionKeys> {
    let (reader, session) = (reader.at(request.consistency), request.session_id.0);
    let Answer { value: keys, read } = reader.fetch(Query::DescribeSession { session }).await?;
    let others = match request.parts {
        Some(true) => Some(views::other_parts(&reader, session, PATIENCE).await?),
        _ => None,
    };
    let waits = match request.nested {
        Some(true) => Some(views::waits_beside(&reader, others.as_ref()).await?),
        _ => None,
    };
    let others = others.map(|parts| OtherParts::new(parts, waits.as_ref()));
    found(read, SessionKeys::new(keys, others, waits.as_ref()))
}
