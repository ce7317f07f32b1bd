//! Opens, renews and closes sessions. The proxy passes life on and makes none.

use std::collections::{BTreeMap, BTreeSet};

use palisade_client::upstream::Renewal;
use palisade_types::limits::{TTL_MAX, TTL_MIN};
use palisade_types::{Refusal, Reply, SessionId, SessionToken};
use palisade_wire::{RENEW_SESSIONS_MAX, Request};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::{Empty, Json};
use crate::call::{Call, with_token};
use crate::fields::{Name, Secret, Session, SessionName, Whole};
use crate::operation::Operation;
use crate::pool::Entry;
use crate::problem::{Code, Problem};
use crate::quota::Lane;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::post(
            "/v1/sessions/open",
            "Open a session, or find the one that `secret` has opened.",
            open,
        )
        .refuses(&[Code::LimitReached, Code::SessionEnded]),
        Operation::post("/v1/sessions/renew", "Renew a session for its TTL, from when you sent this.", renew)
            .refuses(&[Code::SessionEnded])
            .lane(Lane::Renewals),
        Operation::post("/v1/sessions/renew-many", "Renew several sessions.", renew_many).lane(Lane::Lists),
        Operation::post("/v1/sessions/close", "End a session, and release its locks and keys.", close)
            .lane(Lane::Endings),
    ]
}

/// A session to be opened.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Open {
    /// Without it the proxy draws one, and a repeat opens another session.
    pub(super) secret: Option<Secret>,
    /// How long the session lives without a renewal. The default is 30,000.
    ttl_ms: Option<Whole<{ TTL_MIN.as_millis() as u64 }, { TTL_MAX.as_millis() as u64 }>>,
    /// A free tag, such as a host.
    owner: Option<Name>,
    /// A free tag, such as the uid of a pod.
    incarnation: Option<Name>,
}

#[derive(Clone, Copy, Serialize, JsonSchema)]
pub(super) struct Opened {
    pub(super) session: Session,
    session_id: SessionName,
    /// Count it from when you sent the first try.
    pub(super) ttl_ms: u32,
}

impl Open {
    pub(super) async fn send(self, call: &Call) -> Result<Opened, Problem> {
        let token = self.secret.map_or_else(draw, |secret| Ok(secret.0))?;
        let ttl_ms = self.ttl_ms.map_or(0, |ttl| ttl.0 as u32);
        let [owner, incarnation] = [self.owner, self.incarnation].map(|tag| tag.map(|name| name.0));
        match call.command(token, Request::OpenSession { token, ttl_ms, owner, incarnation }).await? {
            Reply::Opened { session: id, ttl_ms, .. } => {
                Ok(Opened { session: Session((token, id)), session_id: SessionName(id), ttl_ms })
            }
            _ => Err(Problem::unexpected()),
        }
    }
}

fn draw() -> Result<SessionToken, Problem> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        Problem::new(Code::Unavailable, format!("cannot draw a secret ({error}): give `secret`"))
    })?;
    Ok(SessionToken(u128::from_le_bytes(bytes)))
}

async fn open(call: Call, request: Open) -> Result<Json<Opened>, Problem> {
    request.send(&call).await.map(Json)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OneSession {
    pub(super) session: Session,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Renewed {
    /// Claims that an operator has released by force. They are named until you release them.
    lost_tickets: Vec<u64>,
}

pub(super) async fn renew_one(entry: &Entry, session: Session) -> Result<Renewed, Problem> {
    let Renewal { mut refused, lost } =
        entry.upstream.renew(vec![session.0]).await.map_err(|failure| entry.problem(failure))?;
    match refused.pop() {
        Some((_, refusal)) => Err(refusal.into()),
        None => Ok(Renewed { lost_tickets: lost.into_iter().map(|(_, ticket)| ticket.0).collect() }),
    }
}

async fn renew(call: Call, request: OneSession) -> Result<Json<Renewed>, Problem> {
    renew_one(&call.entry, request.session).await.map(Json)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RenewMany {
    #[schemars(length(max = RENEW_SESSIONS_MAX))]
    sessions: Vec<Session>,
}

#[derive(Serialize, JsonSchema)]
struct RenewedMany {
    /// All sessions but these are renewed.
    failed: Vec<Failed>,
    lost: Vec<Lost>,
}

#[derive(Serialize, JsonSchema)]
struct Failed {
    session_id: SessionName,
    /// `session_ended` or `not_allowed`.
    code: Code,
    /// As in the problem `session_ended`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
}

/// Claims of a session that an operator has released by force.
#[derive(Serialize, JsonSchema)]
struct Lost {
    session_id: SessionName,
    tickets: Vec<u64>,
}

async fn renew_many(call: Call, RenewMany { sessions }: RenewMany) -> Result<Json<RenewedMany>, Problem> {
    if sessions.len() > RENEW_SESSIONS_MAX {
        let why =
            format!("it has {} sessions: send at most {RENEW_SESSIONS_MAX} in one request", sessions.len());
        return Err(Problem::bad_field("sessions", why));
    }
    let mut sessions: Vec<_> = sessions.into_iter().map(|session| session.0).collect();
    let ambiguous = take_ambiguous(&mut sessions);
    let renewal = call.entry.upstream.renew(sessions);
    let Renewal { mut refused, lost } = renewal.await.map_err(|failure| call.entry.problem(failure))?;
    refused
        .extend(ambiguous.into_iter().map(|id| (id, Refusal::not_allowed("it is named with two secrets"))));
    let failed = refused.into_iter().map(|(id, refusal)| match Problem::from(refusal) {
        Problem { code: code @ (Code::SessionEnded | Code::NotAllowed), facts, .. } => {
            Ok(Failed { session_id: SessionName(id), code, cause: facts.cause })
        }
        passing => Err(passing),
    });
    let mut by_session = BTreeMap::<_, Vec<_>>::new();
    lost.into_iter().for_each(|(id, ticket)| by_session.entry(id).or_default().push(ticket.0));
    let lost = by_session.into_iter().map(|(id, tickets)| Lost { session_id: SessionName(id), tickets });
    Ok(Json(RenewedMany { failed: failed.collect::<Result<_, _>>()?, lost: lost.collect() }))
}

/// Takes out the sessions that are named with two secrets: the answer could not say which of them was right.
fn take_ambiguous(sessions: &mut Vec<(SessionToken, SessionId)>) -> BTreeSet<SessionId> {
    sessions.sort_unstable_by_key(|(token, id)| (*id, *token));
    sessions.dedup();
    let ambiguous: BTreeSet<_> =
        sessions.windows(2).filter(|pair| pair[0].1 == pair[1].1).map(|pair| pair[0].1).collect();
    sessions.retain(|(_, id)| !ambiguous.contains(id));
    ambiguous
}

/// Closes a session, unless it has ended.
pub(super) async fn end(entry: &Entry, Session((token, session)): Session) -> Result<(), Problem> {
    match entry.call(with_token(token, Request::CloseSession { session })).await {
        Err(problem) if problem.code != Code::SessionEnded => Err(problem),
        _ => Ok(()),
    }
}

async fn close(call: Call, request: OneSession) -> Result<Json<Empty>, Problem> {
    end(&call.entry, request.session).await.map(|()| Json(Empty {}))
}
