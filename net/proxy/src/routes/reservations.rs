//! Makes, extends and ends reservations. Their steps are acquires.

use axum::http::StatusCode;
use axum::response::Response;
use palisade_types::reservation::{NewReservation, ReservationChange, ReservationOrder, TERM_MAX_MS};
use palisade_types::{Mode, OnDeath, Reply, Revision};
use palisade_wire::Request;
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::claim::{Claim, Owner, WaitMs, Wanted};
use super::claimed::{Claimed, State};
use super::claims::{REFUSALS, claim_request, class_of};
use super::force::anonymous;
use super::sessions::{Open, Untold};
use super::tickets::ask_all;
use crate::answer::{Answer, Json, Shape};
use crate::call::{Call, with_token};
use crate::fields::{Digits, Name, Object, Session, Ticket, Whole};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::rules;

type Term = Whole<1, TERM_MAX_MS>;

pub(super) fn operations() -> Vec<Operation> {
    let extend_summary = "Change the end of a reservation.";
    vec![
        Operation::post("/v1/locks/reserve", "Keep a lock while no session holds it.", reserve)
            .refuses(REFUSALS),
        Operation::post("/v1/locks/extend-reservation", extend_summary, extend).refuses(&[Code::NotHeld]),
        Operation::post("/v1/locks/unreserve", "End a reservation, if it exists.", unreserve).may_free(),
    ]
}

claim_request! {
    #[schemars(transform = rules::resource_or_advisory)]
    struct Reserve {
        /// The resource that the lock protects. Required unless `advisory` is true.
        resource: Option<Name>,
        /// Set to true, instead of `resource`, if the lock only prevents duplicate work.
        advisory: Option<bool>,
        /// An ID of your choice. If the key already has a reservation with this ID, the request succeeds and changes
        /// nothing.
        reservation: Name,
        /// The reason, which everybody who waits for the key sees.
        reason: Name,
        /// End the reservation automatically after this many milliseconds. By default, it has no end.
        for_ms: Option<Term>,
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Extend {
    /// The key of the lock.
    key: Name,
    /// The ID of the reservation.
    reservation: Name,
    /// End the reservation this many milliseconds from now.
    for_ms: Term,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Unreserve {
    /// The key of the lock.
    key: Name,
    /// The ID of the reservation.
    reservation: Name,
}

#[derive(Serialize, JsonSchema)]
struct ReservationChanged {
    /// The revision of the change.
    revision: Digits,
}

#[derive(Serialize, JsonSchema)]
struct Reserved {
    /// The key is reserved.
    #[schemars(extend("enum" = ["reserved"]))]
    state: &'static str,
    /// The revision at which the reservation was made.
    revision: Digits,
}

/// The reservation, or the claim that still waits for the key.
struct Turn(Result<Revision, Claimed>);

impl Answer for Turn {
    fn respond(self) -> Response {
        self.0.map_or_else(Claimed::respond, |it| {
            Json(Reserved { state: "reserved", revision: Digits(it.0) }).respond()
        })
    }

    fn shapes(generator: &mut SchemaGenerator) -> Vec<Shape> {
        let queued =
            Claimed::shapes(generator).into_iter().filter(|shape| shape.status == StatusCode::ACCEPTED);
        [Shape::json::<Reserved>(StatusCode::OK, "The key is `reserved`.", generator)]
            .into_iter()
            .chain(queued)
            .collect()
    }
}

async fn reserve(call: Call, mut request: Reserve) -> Result<Turn, Problem> {
    let (owner, resource) = (request.owner()?, request.resource.map(|name| name.0));
    let class = class_of(resource.is_some(), request.advisory)?;
    let known =
        if let Owner::Known(session, ticket) = &owner { Some((session.clone(), *ticket)) } else { None };
    // A retry would wait for its own reservation.
    match change(&call, request.key.clone(), request.reservation.clone(), ReservationChange::Confirm).await {
        Err(problem) if problem.code == Code::NotHeld => {}
        found => return release(&call, known, found).await,
    }
    let wanted =
        Wanted::Lock { class, resource, mode: Mode::Exclusive, on_death: OnDeath::Release, step: None };
    let claimed = Claim::new(owner, request.key.clone(), wanted, request.wait_ms).send(&call).await?;
    let State::Granted { .. } = claimed.state else { return Ok(Turn(Err(claimed))) };
    let opened = claimed.opened.map(|opened| (opened.session, palisade_types::Ticket(1)));
    let _closes = opened.as_ref().map(|(session, _)| Untold::new(&call.entry, session.clone()));
    let (session, holds) = opened.or(known.clone()).ok_or_else(Problem::unexpected)?;
    let (key, id, reason) = (request.key.0, request.reservation.0, request.reason.0);
    let part =
        session.part_in(palisade_types::shard_of(&key, call.entry.shards().await?)).unwrap_or(session.id());
    let new =
        Box::new(NewReservation { key, id, by: anonymous(), reason, for_ms: request.for_ms.map(|ms| ms.0) });
    let made = done(&call, with_token(session.token(), Request::Reserve { session: part, holds, new })).await;
    release(&call, known, made).await
}

/// After a final answer, nothing stays held or queued under the caller's ticket.
async fn release(
    call: &Call,
    known: Option<(Session, palisade_types::Ticket)>,
    answer: Result<Revision, Problem>,
) -> Result<Turn, Problem> {
    let is_retried =
        answer.as_ref().is_err_and(|it| matches!(it.code, Code::Unavailable | Code::TooManyRequests));
    if let Some((session, ticket)) = known.filter(|_| !is_retried) {
        // If that fails, the claim ends with its session.
        let _ = ask_all(&call.entry, &session, ticket, |session| Request::Release { session, ticket }).await;
    }
    Ok(Turn(Ok(answer?)))
}

async fn extend(
    call: Call,
    Extend { key, reservation, for_ms }: Extend,
) -> Result<Json<ReservationChanged>, Problem> {
    let revision = change(&call, key, reservation, ReservationChange::Extend { for_ms: for_ms.0 }).await?;
    Ok(Json(ReservationChanged { revision: Digits(revision.0) }))
}

async fn unreserve(
    call: Call,
    Unreserve { key, reservation }: Unreserve,
) -> Result<Json<ReservationChanged>, Problem> {
    let revision = change(&call, key, reservation, ReservationChange::End { by: anonymous() }).await?;
    Ok(Json(ReservationChanged { revision: Digits(revision.0) }))
}

async fn change(
    call: &Call,
    Name(key): Name,
    Name(id): Name,
    change: ReservationChange,
) -> Result<Revision, Problem> {
    done(call, Request::ChangeReservation(Box::new(ReservationOrder { key, id, change }))).await
}

async fn done(call: &Call, request: Request) -> Result<Revision, Problem> {
    match call.entry.call(request).await?.reply {
        Reply::OperatorDone { action } => Ok(action),
        _ => Err(Problem::unexpected()),
    }
}
