//! Releases, and the commands that finish their own ticket.

use palisade_types::{Reply, SessionId, Value};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::{Empty, Json};
use crate::call::Call;
use crate::fields::{Hex, Name, Session, Text, Ticket, Whole, given};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::quota::Lane;
use crate::rows::Outcome;
use crate::rules;

const REFUSALS: &[Code] = &[
    Code::TicketFinished,
    Code::TicketMismatch,
    Code::ClassMismatch,
    Code::LimitReached,
    Code::SessionEnded,
];

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::post(
            "/v1/release",
            "Give up what a ticket holds, awaits, or has not yet asked for.",
            release,
        )
        .refuses(&[Code::LimitReached, Code::SessionEnded])
        .lane(Lane::Endings),
        Operation::post("/v1/elections/proclaim", "Change the value of a leader.", proclaim)
            .refuses(REFUSALS),
        Operation::post("/v1/notes/set", "Write the note of a key that you hold alone.", set_note)
            .refuses(REFUSALS),
        Operation::post("/v1/jobs/finish", "Record the result of a run, and release its job.", finish)
            .refuses(REFUSALS)
            .lane(Lane::Endings),
        Operation::post("/v1/keys/put", "Set a key that vanishes with the session.", put)
            .refuses(REFUSALS)
            .refuses(&[Code::OwnedByOther, Code::OtherShard]),
        Operation::post("/v1/keys/delete", "Remove an ephemeral key of the session.", delete)
            .refuses(REFUSALS)
            .refuses(&[Code::OwnedByOther, Code::OtherShard]),
    ]
}

type Written = Result<Json<Empty>, Problem>;

async fn write(
    call: Call,
    Session((token, session)): Session,
    ticket: Ticket,
    request: impl FnOnce(SessionId, palisade_types::Ticket) -> Request,
) -> Written {
    let ticket = palisade_types::Ticket(ticket.0);
    match call.command(token, request(session, ticket)).await {
        Ok(Reply::PutDone { .. } | Reply::Deleted { .. }) => Ok(Json(Empty {})),
        Ok(Reply::Finished { outcome: palisade_types::Outcome::Done, .. }) => Ok(Json(Empty {})),
        Ok(_) => Err(Problem::unexpected()),
        Err(problem) if problem.is_done(ticket) => Ok(Json(Empty {})),
        Err(problem) => Err(problem),
    }
}

/// A write under a grant. Its fields are checked, so what the cluster calls a bad request is a conflict with that grant.
fn under(holds: palisade_types::Ticket, written: Written) -> Written {
    match written {
        Err(problem) if problem.code == Code::BadRequest => {
            let mut problem = problem.conflict(Code::TicketMismatch);
            problem.detail.insert_str(0, "`holds` is no grant that allows this: ");
            problem.facts.ticket = Some(holds.0);
            Err(problem)
        }
        other => other,
    }
}

fn value(text: Option<Text>, hex: Option<Hex>) -> Result<Value, Problem> {
    given(text, hex)?.ok_or_else(|| Problem::bad_field("value", "it is missing: add it, or `value_hex`"))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Release {
    session: Session,
    /// That of the claim or write.
    ticket: Ticket,
}

#[derive(Serialize, JsonSchema)]
struct Released {
    outcome: Outcome,
}

async fn release(call: Call, request: Release) -> Result<Json<Released>, Problem> {
    let (Session((token, session)), ticket) = (request.session, palisade_types::Ticket(request.ticket.0));
    match call.command(token, Request::Release { session, ticket }).await? {
        Reply::Finished { outcome, .. } => Ok(Json(Released { outcome: outcome.into() })),
        _ => Err(Problem::unexpected()),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::one_value)]
struct Proclaim {
    session: Session,
    /// A new one.
    ticket: Ticket,
    /// The ticket of the campaign that leads.
    holds: Ticket,
    value: Option<Text>,
    value_hex: Option<Hex>,
}

async fn proclaim(call: Call, request: Proclaim) -> Written {
    let (leads, value) = (palisade_types::Ticket(request.holds.0), value(request.value, request.value_hex)?);
    let command = |session, ticket| Request::Proclaim { session, ticket, leads, value };
    under(leads, write(call, request.session, request.ticket, command).await)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::one_value)]
struct SetNote {
    session: Session,
    /// A new one.
    ticket: Ticket,
    /// The ticket of the grant.
    holds: Ticket,
    /// An empty one removes the note.
    value: Option<Text>,
    value_hex: Option<Hex>,
    /// Release the key in the same step.
    release: Option<bool>,
}

async fn set_note(call: Call, request: SetNote) -> Written {
    let (holds, value) = (palisade_types::Ticket(request.holds.0), value(request.value, request.value_hex)?);
    let release = request.release == Some(true);
    let command = |session, ticket| Request::SetNote { session, ticket, holds, value, release };
    under(holds, write(call, request.session, request.ticket, command).await)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Finish {
    session: Session,
    /// A new one.
    ticket: Ticket,
    /// The ticket of the run's grant.
    holds: Ticket,
    /// 0 is success.
    status: Whole<0, 255>,
    /// The run was told to stop from outside. The first ten such failures of a slot are no tries.
    stopped: Option<bool>,
}

async fn finish(call: Call, request: Finish) -> Written {
    let (holds, status) = (palisade_types::Ticket(request.holds.0), request.status.0 as u8);
    let command = |session, ticket| match request.stopped {
        Some(true) => Request::StopRun { session, ticket, holds, status },
        _ => Request::FinishRun { session, ticket, holds, status },
    };
    under(holds, write(call, request.session, request.ticket, command).await)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::one_value)]
struct Put {
    session: Session,
    /// A new one.
    ticket: Ticket,
    key: Name,
    value: Option<Text>,
    value_hex: Option<Hex>,
}

async fn put(call: Call, request: Put) -> Written {
    let (key, value) = (request.key.0, value(request.value, request.value_hex)?);
    write(call, request.session, request.ticket, |session, ticket| Request::Put {
        session,
        ticket,
        key,
        value,
    })
    .await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Delete {
    session: Session,
    /// A new one.
    ticket: Ticket,
    key: Name,
}

async fn delete(call: Call, Delete { session, ticket, key: Name(key) }: Delete) -> Written {
    write(call, session, ticket, |session, ticket| Request::Delete { session, ticket, key }).await
}
