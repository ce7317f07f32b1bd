//! The question that each member of a pool repeats.

use palisade_types::pool::Share;
use palisade_types::{Reply, shard_of};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::answer::Json;
use crate::call::{Call, with_token};
use crate::fields::{Name, Session, Ticket};
use crate::objects::objects;
use crate::operation::Operation;
use crate::problem::{Code, Problem};

pub(super) fn operations() -> Vec<Operation> {
    let summary = "Ask how many places a member of a pool should hold.";
    let refusals = &[Code::TicketFinished, Code::TicketMismatch, Code::OtherShard, Code::SessionEnded];
    vec![Operation::post("/v1/pools/share", summary, share).refuses(refusals)]
}

/// The request stores nothing, and does not finish the ticket.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AskShare {
    session: Session,
    /// The ticket with which the session has joined the pool.
    ticket: Ticket,
    /// The key of the pool.
    key: Name,
}

objects! {
    struct MemberShare(share: Share) {
        /// How many places the member should hold. If it has fewer, acquire places without waiting.
        take: u16 = share.take,
        /// How many places could be granted now.
        free: u16 = share.free,
        /// Stop the work on these places, and then release them. They are listed until you do.
        give_back: Vec<u16> = share.give_back,
        /// The present size of the pool. Use it in later requests.
        of: u16 = share.of,
        /// The number of places that no member may take, because all members are at their `max_places`.
        unassigned: u16 = share.unassigned,
        /// Ask again after this many milliseconds.
        next_ms: u32 = share.next_ms,
    }
}

async fn share(
    call: Call,
    AskShare { session, ticket, key: Name(key) }: AskShare,
) -> Result<Json<MemberShare>, Problem> {
    let shard = shard_of(&key, call.entry.shards().await?);
    let part = session.part_in(shard).ok_or_else(|| Problem::other_shard(&key, shard, session.id()))?;
    let request = Request::Share { session: part, ticket: palisade_types::Ticket(ticket.0), key };
    match call.entry.call(with_token(session.token(), request)).await?.reply {
        Reply::Share { share, .. } => Ok(Json(MemberShare::new(*share))),
        _ => Err(Problem::unexpected()),
    }
}
