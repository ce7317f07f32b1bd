//! Who waits for whom: the chain behind a key, deadlocks, and what clients say about their waits.

use palisade_client::upstream::read_waits;
use palisade_client::{Answer, DeadlockLink, Grant, WaitGraph, WhyHolder, WhyStep};
use palisade_types::waits::{GrantId, HOLDING_MAX, HeldGrants};
use palisade_types::{Key, Mode, Reply, shard_of};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Found, Page, found, page};
use crate::answer::Json;
use crate::call::{Call, with_token};
use crate::fields::{Consistency, Digits, Fence, Name, Session, SessionName, Shard, Ticket};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::reader::{Reader, named};
use crate::rows::Standing;

/// An answer lists at most this many deadlocks.
const DEADLOCKS_MAX: usize = 100;

pub(super) fn operations() -> Vec<Operation> {
    let explain =
        Operation::post("/v1/waits/explain", "Say which grants the caller of a queued claim holds.", explain);
    vec![
        Operation::read("/v1/locks/why", "Who holds a key, what that holder waits for, and so on.", why),
        Operation::read("/v1/deadlocks/list", "List deadlocks, the oldest first.", list),
        explain.refuses(&[Code::OtherShard, Code::SessionEnded]).alone(),
    ]
}

/// Reads the waits of the named shards, or of all that the reader has.
pub(super) async fn wait_graph(
    reader: &Reader,
    only: Option<Vec<Shard>>,
    consistency: Option<Consistency>,
    also: Option<&Key>,
) -> Result<Answer<WaitGraph>, Problem> {
    let shards = reader.shards().await?;
    let mut asked = only.map_or_else(|| Ok(reader.reachable(shards)), |only| named(&only, shards))?;
    // A node that lacks the key's own shard must refuse, and not call the key free.
    let own = also.map(|key| shard_of(key, shards)).filter(|own| !asked.contains(own));
    asked.extend(own);
    let consistency = consistency.map_or(palisade_types::reply::Consistency::Linearizable, |asked| asked.0);
    let ask = |shard, query| reader.ask(shard, consistency, query);
    read_waits((&asked, shards), also, ask, |_| Problem::unexpected()).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WhyRequest {
    key: Name,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Why {
    /// The key itself, and then each key that a holder in an earlier step waits for.
    steps: Vec<Step>,
    /// The deadlock that the key is in, or is waiting behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    deadlock: Option<Deadlock>,
    /// Some keys, holders or waits may be missing.
    more: bool,
}

#[derive(Serialize, JsonSchema)]
struct Step {
    key: Name,
    waiting: u32,
    holders: Vec<StepHolder>,
}

#[derive(Serialize, JsonSchema)]
struct StepHolder {
    #[serde(flatten)]
    grant: HeldKey,
    shared: bool,
    standing: Standing,
    /// Empty if the holder waits for nothing.
    waits: Vec<HoldersWait>,
}

#[derive(Serialize, JsonSchema)]
struct HeldKey {
    /// In a pool, the key of the place.
    key: Name,
    epoch: Digits,
    session_id: SessionName,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    held_ms: u64,
}

impl From<Grant> for HeldKey {
    fn from(Grant { key, epoch, session, owner, held_ms, .. }: Grant) -> HeldKey {
        HeldKey {
            key: Name(key),
            epoch: Digits(epoch.0),
            session_id: SessionName(session),
            owner: owner.map(Name),
            held_ms,
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct HoldersWait {
    key: Name,
    /// It differs from the holder's in another shard, and in a nested command.
    session_id: SessionName,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    waited_ms: u64,
    /// Whether the holder cannot go on until this wait ends. If not, the wait may be another thread's.
    blocks: bool,
}

impl From<palisade_client::Wait> for HoldersWait {
    fn from(wait: palisade_client::Wait) -> HoldersWait {
        let palisade_client::Wait { key, session, owner, waited_ms, blocks, .. } = wait;
        HoldersWait {
            key: Name(key),
            session_id: SessionName(session),
            owner: owner.map(Name),
            waited_ms,
            blocks,
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Deadlock {
    /// How long the deadlock has lasted.
    for_ms: u64,
    /// The shell command that ends it.
    command: String,
    /// Each holder waits for the key of the next, and the last one for the key of the first.
    links: Vec<Link>,
}

#[derive(Serialize, JsonSchema)]
struct Link {
    #[serde(flatten)]
    grant: HeldKey,
    awaits: Name,
    waited_ms: u64,
}

impl From<palisade_client::Deadlock> for Deadlock {
    fn from(deadlock: palisade_client::Deadlock) -> Deadlock {
        let (for_ms, command) = (deadlock.for_ms(), deadlock.command());
        let link = |DeadlockLink { grant, wait, .. }| Link {
            grant: grant.into(),
            awaits: Name(wait.key),
            waited_ms: wait.waited_ms,
        };
        Deadlock { for_ms, command, links: deadlock.links.into_iter().map(link).collect() }
    }
}

async fn why(reader: Reader, WhyRequest { key: Name(key), consistency }: WhyRequest) -> Found<Why> {
    let graph = wait_graph(&reader, None, consistency, Some(&key)).await?;
    let holder = |WhyHolder { grant, waits, .. }| StepHolder {
        shared: grant.mode == Mode::Shared,
        standing: Standing(grant.standing),
        grant: grant.into(),
        waits: waits.into_iter().map(Into::into).collect(),
    };
    let step = |WhyStep { key, waiting, holders, .. }| Step {
        key: Name(key),
        waiting,
        holders: holders.into_iter().map(holder).collect(),
    };
    let why = graph.value.why(&key);
    let steps = why.steps.into_iter().map(step).collect();
    found(graph.read, Why { steps, deadlock: why.deadlock.map(Into::into), more: why.more })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListDeadlocks {
    /// Only the waits in these shards. Without it all must answer.
    shards: Option<Vec<Shard>>,
    consistency: Option<Consistency>,
}

async fn list(reader: Reader, request: ListDeadlocks) -> Found<Page<Deadlock>> {
    let graph = wait_graph(&reader, request.shards, request.consistency, None).await?;
    let mut deadlocks = graph.value.deadlocks();
    let more = deadlocks.len() > DEADLOCKS_MAX || graph.value.is_partial();
    deadlocks.truncate(DEADLOCKS_MAX);
    page(graph.read, deadlocks, more)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Explain {
    session: Session,
    /// That of the queued claim.
    ticket: Ticket,
    /// The key that the claim waits for.
    key: Name,
    /// The fences of the grants that the claim's caller holds.
    #[schemars(length(max = HOLDING_MAX))]
    holding: Vec<Fence>,
}

#[derive(Serialize, JsonSchema)]
struct Explained {}

async fn explain(call: Call, request: Explain) -> Result<Json<Explained>, Problem> {
    let Explain { session, ticket, key: Name(key), holding } = request;
    if holding.len() > HOLDING_MAX {
        let why = format!("it has {} fences; send at most {HOLDING_MAX}", holding.len());
        return Err(Problem::bad_field("holding", why));
    }
    let shard = shard_of(&key, call.entry.shards().await?);
    let request = Request::ExplainWait {
        session: session.part_in(shard).ok_or_else(|| Problem::other_shard(&key, shard, session.id()))?,
        ticket: palisade_types::Ticket(ticket.0),
        holding: HeldGrants::new(holding.iter().map(|Fence(fence)| GrantId::from(fence))),
    };
    match call.entry.call(with_token(session.token(), request)).await?.reply {
        Reply::WaitExplained => Ok(Json(Explained {})),
        _ => Err(Problem::unexpected()),
    }
}
