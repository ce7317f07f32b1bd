//! Who waits for whom: the chain behind a key, deadlocks, and what clients say about their waits.

use palisade_client::{DeadlockLink, Grant, WaitGraph, WhyHolder, WhyStep, views};
use palisade_types::waits::{GrantId, HOLDING_MAX, HeldGrants};
use palisade_types::{Mode, Reply, shard_of};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::found::{Found, OfKey, found};
use crate::answer::Json;
use crate::call::{Call, with_token};
use crate::fields::{Consistency, Digits, Fence, Name, Session, SessionName, Shard, Ticket};
use crate::objects::objects;
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::reader::Reader;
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

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListDeadlocks {
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    consistency: Option<Consistency>,
}

objects! {
    struct Why(why: palisade_client::Why) {
        /// The requested key, followed by each key that a holder in an earlier step is waiting for.
        steps: Vec<Step> = why.steps.into_iter().map(Step::new).collect(),
        /// The certain deadlock that includes or blocks the key.
        deadlock: Option<Deadlock> = why.deadlock.map(Deadlock::new),
        /// The possible deadlock that includes or blocks the key, if there is no certain one.
        possible_deadlock: Option<Cycle> = why.possible_deadlock.map(Cycle::new),
        /// Whether some keys, holders or waits may be missing from the response.
        more: bool = why.more,
    }

    struct Step(step: WhyStep) {
        /// The key.
        key: Name = Name(step.key),
        /// The number of waiters.
        waiting: u32 = step.waiting,
        /// The holders of the key.
        holders: Vec<StepHolder> = step.holders.into_iter().map(StepHolder::new).collect(),
    }

    struct StepHolder(holder: WhyHolder) {
        ..grant: HeldKey = HeldKey::new(holder.grant.clone()),
        /// Whether the lock is held in shared mode.
        shared: bool = holder.grant.mode == Mode::Shared,
        standing: Standing = Standing(holder.grant.standing),
        /// The keys that this holder is waiting for. Empty if the holder is not waiting.
        waits: Vec<HoldersWait> = holder.waits.into_iter().map(HoldersWait::new).collect(),
    }

    struct HeldKey(grant: Grant) {
        /// The held key. In a pool, this is the key of the place.
        key: Name = Name(grant.key),
        /// The epoch of the grant.
        epoch: Digits = Digits(grant.epoch.0),
        session_id: SessionName = SessionName(grant.session),
        /// The owner tag of the session.
        owner: Option<Name> = grant.owner.map(Name),
        /// How long the key has been held, in milliseconds.
        held_ms: u64 = grant.held_ms,
    }

    pub(super) struct HoldersWait(wait: palisade_client::Wait) {
        /// The key.
        key: Name = Name(wait.key),
        /// The waiting session. It differs from the holder's session if the wait is in another shard or in a nested
        /// command.
        session_id: SessionName = SessionName(wait.session),
        /// The owner tag of the session.
        owner: Option<Name> = wait.owner.map(Name),
        /// How long the wait has lasted, in milliseconds.
        waited_ms: u64 = wait.waited_ms,
        /// Whether the holder is known to be blocked until this wait ends. If false, the wait may belong to another
        /// thread in the holder's session, or to a child process.
        blocks: bool = wait.blocks,
    }

    struct Deadlock(deadlock: palisade_client::Deadlock) {
        ..cycle: Cycle = Cycle::new(deadlock.clone()),
        /// A shell command that ends the deadlock. The old holder may keep running without the lock.
        command: String = deadlock.command(),
    }

    struct Cycle(deadlock: palisade_client::Deadlock) {
        /// How long the cycle has lasted, in milliseconds.
        for_ms: u64 = deadlock.for_ms(),
        /// The holders in the cycle. Each holder waits for the key of the next holder, and the last holder waits for
        /// the key of the first.
        links: Vec<Link> = deadlock.links.into_iter().map(Link::new).collect(),
    }

    struct Link(link: DeadlockLink) {
        ..grant: HeldKey = HeldKey::new(link.grant),
        /// The key that this holder is waiting for.
        awaits: Name = Name(link.wait.key),
        /// How long the wait has lasted, in milliseconds.
        waited_ms: u64 = link.wait.waited_ms,
    }

    /// At most 100 certain and 100 possible deadlocks are listed.
    struct DeadlockPage(graph: &WaitGraph, [certain, possible]: [Vec<palisade_client::Deadlock>; 2]) {
        /// Whether some deadlocks may be missing from the response.
        more: bool = certain.len().max(possible.len()) > DEADLOCKS_MAX || graph.is_partial(),
        /// The certain deadlocks: every waiting caller has said that it holds its lock.
        items: Vec<Deadlock> = certain.into_iter().take(DEADLOCKS_MAX).map(Deadlock::new).collect(),
        /// The possible deadlocks. Their holders may just be slow.
        possible: Vec<Cycle> = possible.into_iter().take(DEADLOCKS_MAX).map(Cycle::new).collect(),
    }
}

async fn why(reader: Reader, OfKey { key: Name(key), consistency }: OfKey) -> Found<Why> {
    let graph = views::waits(&reader.at(consistency), Some(&key)).await?;
    found(graph.read, Why::new(graph.value.why(&key)))
}

async fn list(reader: Reader, request: ListDeadlocks) -> Found<DeadlockPage> {
    let graph = views::waits(&reader.at(request.consistency).within(request.shards), None).await?;
    found(graph.read, DeadlockPage::new(&graph.value, graph.value.certain_and_possible_deadlocks().into()))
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
