//! Releases, and the commands that finish their own ticket.

use std::time::Duration;

use palisade_types::{Explain, Reply, SessionId, Value};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hints::{Hint, Sought};
use super::tickets::{ask_all, ask_for_key};
use crate::answer::{Empty, Json};
use crate::call::Call;
use crate::fields::{Hex, Name, Registration, Session, Text, Ticket, Whole, given};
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
            "Release a lock, leave a queue, or cancel a request that has not arrived yet.",
            release,
        )
        .refuses(&[Code::LimitReached, Code::SessionEnded])
        .lane(Lane::Endings)
        .ignores_headers(),
        Operation::post(
            "/v1/elections/proclaim",
            "Change the value that you publish as the leader of an election.",
            proclaim,
        )
        .refuses(REFUSALS),
        Operation::post("/v1/notes/set", "Set the note of a key that you hold exclusively.", set_note)
            .refuses(REFUSALS)
            .may_free(),
        Operation::post("/v1/jobs/finish", "Record the result of a run, and release the job.", finish)
            .refuses(REFUSALS)
            .lane(Lane::Endings),
        Operation::post("/v1/keys/put", "Set an ephemeral key, which is deleted when the session ends.", put)
            .refuses(REFUSALS)
            .refuses(&[Code::OwnedByOther, Code::OtherShard]),
        Operation::post("/v1/keys/delete", "Delete an ephemeral key that the session owns.", delete)
            .refuses(REFUSALS)
            .refuses(&[Code::OwnedByOther, Code::OtherShard])
            .lane(Lane::Endings),
    ]
}

type Written = Result<Json<Empty>, Problem>;

fn written(ticket: palisade_types::Ticket, answer: Result<Reply, Problem>) -> Written {
    match answer {
        Ok(Reply::PutDone { .. } | Reply::Deleted { .. }) => Ok(Json(Empty {})),
        Ok(Reply::Finished { outcome: palisade_types::Outcome::Done, .. }) => Ok(Json(Empty {})),
        Ok(_) => Err(Problem::unexpected()),
        Err(problem) if problem.is_done(ticket) => Ok(Json(Empty {})),
        Err(problem) => Err(problem),
    }
}

async fn write_key(
    call: Call,
    (session, ticket): (Session, Ticket),
    Name(key): Name,
    request: impl FnOnce(SessionId, palisade_types::Ticket, palisade_types::Key) -> Request,
) -> Written {
    let ticket = palisade_types::Ticket(ticket.0);
    let request = |part| request(part, ticket, key.clone());
    let answer = ask_for_key(&call.entry, &session, ticket, &key, request, Duration::ZERO).await;
    written(ticket, answer.map(|answer| answer.reply))
}

/// A write under the grant that has the ticket `holds`.
async fn write_under(
    call: Call,
    (session, ticket): (Session, Ticket),
    holds: palisade_types::Ticket,
    request: impl Fn(SessionId, palisade_types::Ticket) -> Request,
) -> Written {
    let ticket = palisade_types::Ticket(ticket.0);
    match written(ticket, ask_all(&call.entry, &session, ticket, |part| request(part, ticket)).await) {
        Err(mut problem) if problem.is_about_holds() => {
            problem.facts.ticket = Some(holds.0);
            Err(problem)
        }
        other => other,
    }
}

fn value(text: Option<Text>, hex: Option<Hex>) -> Result<Value, Problem> {
    given(text, hex)?.ok_or_else(|| {
        Problem::bad_field("value", "this field is missing".hint("set `value` or `value_hex`"))
    })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Release {
    session: Session,
    /// The ticket of the claim or write to release.
    ticket: Ticket,
    /// Set this to record in the key's history that the grant reached your maximum hold time.
    overheld: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
struct Released {
    outcome: Outcome,
}

async fn release(call: Call, request: Release) -> Result<Json<Released>, Problem> {
    let ticket = palisade_types::Ticket(request.ticket.0);
    let is_overheld = request.overheld == Some(true);
    let command = move |session| match is_overheld {
        true => Request::ReleaseOverheld { session, ticket },
        false => Request::Release { session, ticket },
    };
    match ask_all(&call.entry, &request.session, ticket, command).await? {
        Reply::Finished { outcome, .. } => Ok(Json(Released { outcome: outcome.into() })),
        _ => Err(Problem::unexpected()),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::one_value)]
struct Proclaim {
    session: Session,
    /// A ticket that this session has not used yet. Use the same ticket when you retry.
    ticket: Ticket,
    /// The ticket of the campaign that made you the leader.
    holds: Ticket,
    /// The new value.
    value: Option<Text>,
    /// The value in hexadecimal, instead of `value`.
    value_hex: Option<Hex>,
}

async fn proclaim(call: Call, request: Proclaim) -> Written {
    let (leads, value) = (palisade_types::Ticket(request.holds.0), value(request.value, request.value_hex)?);
    let command = |session, ticket| Request::Proclaim { session, ticket, leads, value: value.clone() };
    write_under(call, (request.session, request.ticket), leads, command).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::one_value)]
struct SetNote {
    session: Session,
    /// A ticket that this session has not used yet. Use the same ticket when you retry.
    ticket: Ticket,
    /// The ticket of the claim that holds the key.
    holds: Ticket,
    /// The note. An empty value deletes the note.
    value: Option<Text>,
    /// The value in hexadecimal, instead of `value`.
    value_hex: Option<Hex>,
    /// Also release the key, atomically with setting the note.
    release: Option<bool>,
}

async fn set_note(call: Call, request: SetNote) -> Written {
    let (holds, value) = (palisade_types::Ticket(request.holds.0), value(request.value, request.value_hex)?);
    let release = request.release == Some(true);
    if !release {
        call.charge.check()?;
    }
    let command =
        |session, ticket| Request::SetNote { session, ticket, holds, value: value.clone(), release };
    write_under(call, (request.session, request.ticket), holds, command).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Finish {
    session: Session,
    /// A ticket that this session has not used yet. Use the same ticket when you retry.
    ticket: Ticket,
    /// The ticket of the claim that started the run.
    holds: Ticket,
    /// The exit status of the run. 0 means success.
    status: Whole<0, 255>,
    /// Whether the run was stopped from outside. The first ten such failures of a slot do not count as attempts.
    stopped: Option<bool>,
}

async fn finish(call: Call, request: Finish) -> Written {
    let (holds, status) = (palisade_types::Ticket(request.holds.0), request.status.0 as u8);
    let command = |session, ticket| match request.stopped {
        Some(true) => Request::StopRun { session, ticket, holds, status },
        _ => Request::FinishRun { session, ticket, holds, status },
    };
    write_under(call, (request.session, request.ticket), holds, command).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::one_value, transform = rules::replace_needs_registration)]
struct Put {
    session: Session,
    /// A ticket that this session has not used yet. Use the same ticket when you retry.
    ticket: Ticket,
    /// The key.
    key: Name,
    value: Option<Text>,
    /// The value in hexadecimal, instead of `value`.
    value_hex: Option<Hex>,
    /// Makes the key a registration. The put takes the key over from an earlier session that used the same number. If
    /// another session later replaces or deletes the key, renewals list this put's ticket in `lost_tickets`.
    registration: Option<Registration>,
    /// With `registration`, replace the ephemeral key of any session. Set this only in the first put.
    replace: Option<bool>,
}

async fn put(call: Call, request: Put) -> Written {
    let (value, replace) = (value(request.value, request.value_hex)?, request.replace == Some(true));
    if replace && request.registration.is_none() {
        let why = "this field is missing".hint("add a random number, or remove `replace`");
        return Err(Problem::bad_field("registration", why));
    }
    let command = |session, ticket, key| match request.registration {
        Some(Registration(registration)) => {
            Request::Register { session, ticket, key, value, registration, replace }
        }
        None => Request::Put { session, ticket, key, value },
    };
    write_key(call, (request.session, request.ticket), request.key, command).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Delete {
    session: Session,
    /// A ticket that this session has not used yet. Use the same ticket when you retry.
    ticket: Ticket,
    /// The key.
    key: Name,
}

async fn delete(call: Call, Delete { session, ticket, key }: Delete) -> Result<Json<Hint>, Problem> {
    let hint = Hint::about(&call, Sought::Value, &[&key.0]).await;
    write_key(call, (session, ticket), key, |session, ticket, key| Request::Delete { session, ticket, key })
        .await?;
    Ok(Json(hint))
}
