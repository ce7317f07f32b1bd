//! The parts that a session has in other shards. They are found by its token, which never leaves this module.

use futures_util::future::join_all;
use palisade_types::findings::{SessionKeys, SessionPart};
use palisade_types::reply::Consistency;
use palisade_types::shards::all_shards;
use palisade_types::{Reply, SessionId, SessionToken, ShardId};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::Serialize;

use super::findings::{Claim, claims};
use super::overview::within_patience;
use crate::fields::{self, Name, SessionName, cause_word};
use crate::problem::Problem;
use crate::reader::Reader;

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct OtherParts {
    /// The parts that were found, in shard order.
    items: Vec<Part>,
    /// The shards that could not be read. The session may also have parts in these shards.
    unknown: Vec<UnknownShard>,
}

/// The part of a session in one shard.
#[derive(Serialize, JsonSchema)]
struct Part {
    session_id: SessionName,
    /// Why the part ended. Absent if the cluster no longer remembers the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    /// Whether the part is alive.
    lives: bool,
    /// Whether the part has ended and its locks are in quarantine.
    quarantined: bool,
    /// The keys that the part holds or waits for.
    claims: Vec<Claim>,
    /// The part's ephemeral keys.
    keys: Vec<Name>,
}

#[derive(Serialize, JsonSchema)]
struct UnknownShard {
    /// The number of the shard.
    shard: u32,
    /// Why the shard could not be read.
    why: String,
}

impl From<SessionKeys> for Part {
    fn from(part: SessionKeys) -> Part {
        let quarantined = part.row.as_ref().map(|row| row.quarantined);
        Part {
            session_id: SessionName(part.session),
            cause: part.cause.map(cause_word),
            lives: quarantined == Some(false),
            quarantined: quarantined == Some(true),
            claims: claims(part.claims),
            keys: part.values.into_iter().map(Name).collect(),
        }
    }
}

/// A shard that cannot be asked is named, so that the others still show. Without `operate` on all keys, none can be.
pub(super) async fn other_parts(
    reader: &Reader,
    asked: Option<fields::Consistency>,
    session: SessionId,
) -> Result<OtherParts, Problem> {
    let (shards, mut parts) = (reader.shards().await?, OtherParts::default());
    if shards == 1 || session.shard.0 >= shards {
        return Ok(parts);
    }
    let consistency = asked.map_or(Consistency::Linearizable, |asked| asked.0);
    let token = match find(reader, session.shard, consistency, Query::PartById { session }).await {
        Ok(None) => return Ok(parts),
        Ok(Some(part)) => Ok(part.token),
        Err(problem) => Err(problem),
    };
    let token = &token;
    let ask = |shard| async move {
        (
            shard,
            within_patience(shard, async { part_in(reader, shard, consistency, token.clone()?).await }).await,
        )
    };
    for (shard, answer) in join_all(all_shards(shards).filter(|shard| *shard != session.shard).map(ask)).await
    {
        match answer {
            Ok(part) => parts.items.extend(part),
            Err(problem) => {
                parts.unknown.push(UnknownShard { shard: shard.0, why: problem.detail.to_string() })
            }
        }
    }
    Ok(parts)
}

async fn find(
    reader: &Reader,
    shard: ShardId,
    consistency: Consistency,
    query: Query,
) -> Result<Option<Box<SessionPart>>, Problem> {
    match reader.ask(shard, consistency, query).await? {
        Reply::Part { part, .. } => Ok(part),
        _ => Err(Problem::unexpected()),
    }
}

async fn part_in(
    reader: &Reader,
    shard: ShardId,
    consistency: Consistency,
    token: SessionToken,
) -> Result<Option<Part>, Problem> {
    let Some(part) = find(reader, shard, consistency, Query::PartByToken { token }).await? else {
        return Ok(None);
    };
    match reader.ask(shard, consistency, Query::DescribeSession { session: part.session }).await? {
        Reply::SessionKeys { keys, .. } => Ok(Some((*keys).into())),
        _ => Err(Problem::unexpected()),
    }
}
