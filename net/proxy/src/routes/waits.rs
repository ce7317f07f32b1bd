//! Waits for many queued claims of a session in one request.

use std::time::Duration;

use palisade_client::upstream::Awaited;
use palisade_types::Explain;
use palisade_types::limits::KEYS_PER_SESSION_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::claimed::Claimed;
use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Session, Ticket, Whole};
use crate::operation::Operation;
use crate::problem::{Code, Problem};

/// One wait can name all claims of a session.
const TICKETS_MAX: usize = KEYS_PER_SESSION_MAX as usize;

pub(super) fn operations() -> Vec<Operation> {
    let wait = Operation::post("/v1/wait", "Wait until one of several queued claims stops waiting.", wait);
    vec![wait.refuses(&[Code::OtherShard, Code::SessionEnded]).alone()]
}

/// A session can have only one wait at a time. A new wait ends the previous wait, even on another proxy, so you can
/// add a ticket without closing a connection. The previous wait then returns early, usually with two empty lists.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Wait {
    /// The session, which must be limited to one shard. This request ends the session's previous wait.
    session: Session,
    /// The tickets of claims that returned `queued`.
    #[schemars(length(min = 1, max = TICKETS_MAX))]
    tickets: Vec<Ticket>,
    /// The maximum time to wait, in milliseconds.
    wait_ms: Whole<0, 60_000>,
}

/// The claims that have stopped waiting. Both lists are empty if all claims are still waiting.
#[derive(Serialize, JsonSchema)]
struct Waited {
    /// The claims that were granted. These grants omit `place` and `of`.
    /// For a pool, your place is the number after the last `#` in the grant's `key`.
    granted: Vec<Claimed>,
    /// The tickets of other claims that are no longer waiting. To get a claim's result, repeat its request.
    /// An example is a job whose turn has come. Tickets that you have released or never used also appear here.
    ask_again: Vec<u64>,
}

async fn wait(call: Call, Wait { session, tickets, wait_ms }: Wait) -> Result<Json<Waited>, Problem> {
    if !(1..=TICKETS_MAX).contains(&tickets.len()) {
        let why =
            format!("the list must have 1 to {TICKETS_MAX} tickets, and this list has {}", tickets.len());
        return Err(Problem::bad_field("tickets", why));
    }
    if session.parts().count() > 1 {
        let why = "cannot wait for a session that has parts in several shards"
            .hint("open one session per shard with `key`, or repeat each claim with `wait_ms`");
        return Err(Problem::new(Code::OtherShard, why).because("whole_session"));
    }
    let (entry, handle) = (&call.entry, (session.token(), session.id()));
    let shard = entry.shard_of_session(session.id()).await?;
    let tickets = tickets.iter().map(|ticket| palisade_types::Ticket(ticket.0)).collect();
    let upstream = entry.upstreams.of_session(session.token())?.for_caller(entry.caller);
    let awaited = tokio::select! {
        biased;
        awaited = upstream.await_any(shard, handle, tickets, Duration::from_millis(wait_ms.0)) => awaited,
        () = call.stopping() => return Err(Problem::stopping()),
        // The caller has probably gone, so the wait ends. One that has only closed its sending side gets an answer.
        () = call.serving.link.stopped_sending() => Ok(Awaited::default()),
    };
    let Awaited { granted, ask_again } = awaited.map_err(|failure| entry.problem(failure).of_read())?;
    let cluster = crate::pin::of_answer(entry, &call.shared.pool.layout).await;
    let granted = granted.into_iter().map(|(ticket, grant)| Claimed::of(&upstream, ticket, grant, cluster));
    Ok(Json(Waited {
        granted: granted.collect::<Result<_, _>>()?,
        ask_again: ask_again.into_iter().map(|ticket| ticket.0).collect(),
    }))
}
