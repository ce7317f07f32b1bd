//! Who waits for whom: the chain behind a key, deadlocks, and what clients say about their waits.

use palisade_client::upstream::read_waits;
use palisade_client::{Answer, DeadlockLink, Grant, WaitGraph, WhyHolder, WhyStep};
use palisade_types::waits::{GrantId, HOLDING_MAX, HeldGrants};
use palisade_types::{Key, Mode, Reply, shard_of};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Found, found};
use crate::answer::Json;
use crate::call::{Call, with_token};
use crate::fields::{Consistency, Digits, Fence, Name, Session, SessionName, Shard, Ticket};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::reader::{Reader, named};
use crate::rows::Standing;

/// An answer lists at most this many certain deadlocks, and as many possible ones.
const DEADLOCKS_MAX: usize = 100;

pub(super) fn operations() -> Vec<Operation> {
    let explain = Operation::post(
        "/v1/waits/explain",
        "Report which locks a waiter holds, for deadlock detection.",
        explain,
    );
    vec![
        Operation::read("/v1/locks/why", "Trace the chain of holders and waits that blocks a key.", why),
        Operation::read("/v1/deadlocks/list", "List certain and possible deadlocks, oldest first.", list),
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
    /// The key.
    key: Name,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Why {
    /// The requested key, followed by each key that a holder in an earlier step is waiting for.
    steps: Vec<Step>,
    /// The certain deadlock that includes or blocks the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    deadlock: Option<Deadlock>,
    /// The possible deadlock that includes or blocks the key, if there is no certain one.
    #[serde(skip_serializing_if = "Option::is_none")]
    possible_deadlock: Option<Cycle>,
    /// Whether some keys, holders or waits may be missing from the response.
    more: bool,
}

#[derive(Serialize, JsonSchema)]
struct Step {
    /// The key.
    key: Name,
    /// The number of waiters.
    waiting: u32,
    /// The holders of the key.
    holders: Vec<StepHolder>,
}

#[derive(Serialize, JsonSchema)]
struct StepHolder {
    #[serde(flatten)]
    grant: HeldKey,
    /// Whether the lock is held in shared mode.
    shared: bool,
    standing: Standing,
    /// The keys that this holder is waiting for. Empty if the holder is not waiting.
    waits: Vec<HoldersWait>,
}

#[derive(Serialize, JsonSchema)]
struct HeldKey {
    /// The held key. In a pool, this is the key of the place.
    key: Name,
    /// The epoch of the grant.
    epoch: Digits,
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// How long the key has been held, in milliseconds.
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
    /// The key.
    key: Name,
    /// The waiting session. It differs from the holder's session if the wait is in another shard or in a nested
    /// command.
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// How long the wait has lasted, in milliseconds.
    waited_ms: u64,
    /// Whether the holder is known to be blocked until this wait ends. If false, the wait may belong to another thread
    /// in the holder's session, or to a child process.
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
    #[serde(flatten)]
    cycle: Cycle,
    /// A shell command that ends the deadlock. The old holder may keep running without the lock.
    command: String,
}

#[derive(Serialize, JsonSchema)]
struct Cycle {
    /// How long the cycle has lasted, in milliseconds.
    for_ms: u64,
    /// The holders in the cycle. Each holder waits for the key of the next holder, and the last holder waits for the
    /// key of the first.
    links: Vec<Link>,
}

#[derive(Serialize, JsonSchema)]
struct Link {
    #[serde(flatten)]
    grant: HeldKey,
    /// The key that this holder is waiting for.
    awaits: Name,
    /// How long the wait has lasted, in milliseconds.
    waited_ms: u64,
}

impl From<palisade_client::Deadlock> for Deadlock {
    fn from(deadlock: palisade_client::Deadlock) -> Deadlock {
        Deadlock { command: deadlock.command(), cycle: deadlock.into() }
    }
}

impl From<palisade_client::Deadlock> for Cycle {
    fn from(deadlock: palisade_client::Deadlock) -> Cycle {
        let link = |DeadlockLink { grant, wait, .. }| Link {
            grant: grant.into(),
            awaits: Name(wait.key),
            waited_ms: wait.waited_ms,
        };
        Cycle { for_ms: deadlock.for_ms(), links: deadlock.links.into_iter().map(link).collect() }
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
    let (deadlock, possible_deadlock) = (why.deadlock.map(Into::into), why.possible_deadlock.map(Into::into));
    found(graph.read, Why { steps, deadlock, possible_deadlock, more: why.more })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListDeadlocks {
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    consistency: Option<Consistency>,
}

/// At most 100 certain and 100 possible deadlocks are listed.
#[derive(Serialize, JsonSchema)]
struct DeadlockPage {
    /// The certain deadlocks: every waiting caller has said that it holds its lock.
    items: Vec<Deadlock>,
    /// The possible deadlocks. Their holders may just be slow.
    possible: Vec<Cycle>,
    /// Whether some deadlocks may be missing from the response.
    more: bool,
}

async fn list(reader: Reader, request: ListDeadlocks) -> Found<DeadlockPage> {
    let graph = wait_graph(&reader, request.shards, request.consistency, None).await?;
    let (certain, possible) = graph.value.certain_and_possible_deadlocks();
    let more = certain.len().max(possible.len()) > DEADLOCKS_MAX || graph.value.is_partial();
    let items = certain.into_iter().take(DEADLOCKS_MAX).map(Into::into).collect();
    let possible = possible.into_iter().take(DEADLOCKS_MAX).map(Into::into).collect();
    found(graph.read, DeadlockPage { items, possible, more })
}

/// The request does not finish the ticket, and has no effect if the claim is no longer waiting.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Explain {
    session: Session,
    /// The ticket of the queued claim.
    ticket: Ticket,
    /// The key that the claim is waiting for.
    key: Name,
    /// The fences of the locks that the waiting thread or task holds. If the caller holds the awaited key or a place of
    /// the awaited pool, and cannot have passed that grant to a worker, list the first fence twice. A list of 8 entries
    /// means that the caller may hold more locks.
    #[schemars(length(max = HOLDING_MAX))]
    holding: Vec<Fence>,
}

#[derive(Serialize, JsonSchema)]
struct Explained {}

async fn explain(call: Call, request: Explain) -> Result<Json<Explained>, Problem> {
    let Explain { session, ticket, key: Name(key), holding } = request;
    if holding.len() > HOLDING_MAX {
        let why =
            format!("the list can have at most {HOLDING_MAX} fences, and this list has {}", holding.len());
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
