//! Errors, as `application/problem+json` (RFC 9457).

use std::borrow::Cow;
use std::fmt::Display;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use palisade_client::upstream::Failure;
use palisade_types::write::{FailedGuard, Guard};
use palisade_types::{Cause, HolderInfo, LimitKind, Refusal, SessionId, ShardId, Ticket};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};

use crate::answer;
use crate::fields::{Digits, Name, SessionName, cause_word};
use crate::rows::{Class, Holder, Outcome};

pub(crate) const MEDIA_TYPE: &str = "application/problem+json";
/// The pause after a refusal for lack of room, where nobody knows when there will be some.
const BUSY_PAUSE: Duration = Duration::from_millis(100);

macro_rules! codes {
    ($($name:ident = $status:ident, $word:literal, $title:literal;)*) => {
        /// A kind of problem. Its status and its word never change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Code { $($name),* }

        impl Code {
            pub(crate) fn status(self) -> StatusCode {
                match self { $(Code::$name => StatusCode::$status),* }
            }

            pub(crate) fn word(self) -> &'static str {
                match self { $(Code::$name => $word),* }
            }

            pub(crate) fn title(self) -> &'static str {
                match self { $(Code::$name => $title),* }
            }
        }
    };
}

codes! {
    BadRequest = BAD_REQUEST, "bad_request", "The request breaks a rule";
    Unauthenticated = UNAUTHORIZED, "unauthenticated", "The token is missing or wrong";
    NotAllowed = FORBIDDEN, "not_allowed", "A right is missing";
    ForeignOrigin = FORBIDDEN, "foreign_origin", "A web page has sent the request";
    NoPath = NOT_FOUND, "no_route", "There is no such path";
    NoMethod = METHOD_NOT_ALLOWED, "no_route", "The path has no such method";
    TooSlow = REQUEST_TIMEOUT, "too_slow", "The body did not arrive in time";
    Held = CONFLICT, "held", "Somebody else holds the key";
    GuardFailed = CONFLICT, "guard_failed", "A guard of the write is false";
    TicketFinished = CONFLICT, "ticket_finished", "The claim or write is over";
    TicketMismatch = CONFLICT, "ticket_mismatch", "The ticket was used for something else";
    ClassMismatch = CONFLICT, "class_mismatch", "The key is of another class";
    Paused = CONFLICT, "paused", "The job is paused";
    OtherShard = CONFLICT, "other_shard", "The request belongs to another shard";
    OwnedByOther = CONFLICT, "owned_by_other", "The ephemeral key is another session's";
    LimitReached = CONFLICT, "limit_reached", "A limit is reached";
    SessionEnded = GONE, "session_ended", "The session is over";
    ClusterReset = GONE, "cluster_reset", "The cluster was restored, or is another one";
    TooLarge = PAYLOAD_TOO_LARGE, "too_large", "The body is too large";
    OtherCluster = MISDIRECTED_REQUEST, "other_cluster", "This proxy serves another cluster";
    TooManyRequests = TOO_MANY_REQUESTS, "too_many_requests", "There are too many requests";
    HeadTooLarge = REQUEST_HEADER_FIELDS_TOO_LARGE, "too_large", "The headers are too large";
    Unavailable = SERVICE_UNAVAILABLE, "unavailable", "The cluster cannot be used now";
    NotYet = SERVICE_UNAVAILABLE, "not_yet", "The cluster has not been upgraded far enough";
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.word())
    }
}

impl JsonSchema for Code {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Code".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "pattern": "^[a-z_]+$"})
    }
}

/// Why a request has failed.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct Problem {
    /// That of the answer.
    status: u16,
    /// For programs. It never changes.
    pub(crate) code: Code,
    title: &'static str,
    /// For people: the cause, and what to do.
    pub(crate) detail: String,
    #[serde(flatten)]
    pub(crate) facts: Box<Facts>,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Facts {
    /// Of `bad_request`: the path of the field, such as `open.ttl_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    /// Of `held`.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Holder>,
    /// Of `held`: how many wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<u32>,
    /// Of `guard_failed`: the position of the first false guard in `guards`, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    guard: Option<u8>,
    /// Of `guard_failed`: the key or lock of that guard.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// Of `guard_failed`, unless the guard is a fence: the key's present revision, or "0" if it is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    modified: Option<Digits>,
    /// Of `ticket_finished` and `ticket_mismatch`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ticket: Option<u64>,
    /// Of `ticket_finished`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<Outcome>,
    /// Of `class_mismatch`: the class that the key has, unless it is a job's.
    #[serde(skip_serializing_if = "Option::is_none")]
    class: Option<Class>,
    /// Of `owned_by_other`.
    #[serde(skip_serializing_if = "Option::is_none")]
    session_id: Option<SessionName>,
    /// Of `owned_by_other`.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// Of `other_shard`: that of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    /// Of `limit_reached`: the number that may not be passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u64>,
    /// Of `session_ended`: `closed`, `expired`, `reported_dead`, `evicted` or `unknown`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<&'static str>,
    /// Of `too_many_requests`: the pause before the request is repeated.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u64>,
}

impl Problem {
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Problem {
        Problem::with(code, detail.into(), Facts::default())
    }

    fn with(code: Code, detail: String, facts: Facts) -> Problem {
        Problem { status: code.status().as_u16(), code, title: code.title(), detail, facts: Box::new(facts) }
    }

    pub(crate) fn bad_field(field: &str, why: impl Display) -> Problem {
        let facts = Facts { field: Some(field.to_owned()), ..Facts::default() };
        Problem::with(Code::BadRequest, format!("field `{field}`: {why}"), facts)
    }

    pub(crate) fn busy(why: impl Display) -> Problem {
        Problem::busy_for(BUSY_PAUSE, why)
    }

    pub(crate) fn busy_for(pause: Duration, why: impl Display) -> Problem {
        let ms = pause.as_micros().div_ceil(1_000).max(1) as u64;
        let facts = Facts { retry_after_ms: Some(ms), ..Facts::default() };
        Problem::with(Code::TooManyRequests, format!("{why}: repeat the request in {ms} ms"), facts)
    }

    pub(crate) fn held(holder: HolderInfo, waiting: u32) -> Problem {
        let owner = holder.owner.as_ref().map(|owner| format!(" of {owner}")).unwrap_or_default();
        let detail = match holder.session == SessionId::default() {
            true => "all places of the pool are drained: give `wait_ms` to queue".to_owned(),
            false => format!("session {}{owner} holds the key: give `wait_ms` to queue", holder.session),
        };
        let facts = Facts { holder: Some(holder.into()), waiting: Some(waiting), ..Facts::default() };
        Problem::with(Code::Held, detail, facts)
    }

    pub(crate) fn guard_failed(guard: Guard<'_>, failed: FailedGuard) -> Problem {
        let (key, present) = (guard.key(), failed.modified.0);
        let why = match guard {
            Guard::Held { epoch, .. } => format!("the lock {key} is not held under epoch {epoch}"),
            Guard::Revision { .. } if present == 0 => format!("{key} does not exist"),
            Guard::Revision { .. } => format!("{key} has revision {present}"),
        };
        let modified = matches!(guard, Guard::Revision { .. }).then_some(Digits(present));
        let facts =
            Facts { guard: Some(failed.guard), key: Some(key.to_owned()), modified, ..Facts::default() };
        Problem::with(Code::GuardFailed, format!("nothing was written, because {why}"), facts)
    }

    pub(crate) fn other_shard(key: &str, shard: ShardId, session: SessionId) -> Problem {
        let detail = format!(
            "{key} is in shard {shard}, and session {session} takes only keys of shard {}, because it was opened for \
             a key. Open a further session with this `key`, or one for all keys: POST /v1/sessions/open without `key` \
             and `near`. Keys with the same {{tag}} are in one shard",
            session.shard
        );
        Problem::with(Code::OtherShard, detail, Facts { shard: Some(shard.0), ..Facts::default() })
    }

    /// What the cluster calls a bad request, where it is the state and not the form that is in the way.
    pub(crate) fn conflict(self, code: Code) -> Problem {
        Problem::new(code, self.detail.trim_start_matches("bad request: "))
    }

    pub(crate) fn stopping() -> Problem {
        Problem::new(Code::Unavailable, "this proxy is ending: repeat the request at another")
    }

    /// The cluster has answered with what belongs to another kind of request.
    pub(crate) fn unexpected() -> Problem {
        Problem::new(Code::Unavailable, "the answer of the node does not fit the request: repeat it")
    }

    /// Whether this only says that an earlier try under the ticket has succeeded.
    pub(crate) fn is_done(&self, ticket: Ticket) -> bool {
        self.facts.ticket == Some(ticket.0) && self.facts.outcome == Some(Outcome::Done)
    }

    pub(crate) fn respond(&self) -> Response {
        let mut response = answer::json(self.code.status(), MEDIA_TYPE, self);
        let headers = response.headers_mut();
        if let Some(ms) = self.facts.retry_after_ms {
            headers.insert(header::RETRY_AFTER, ms.div_ceil(1_000).into());
        }
        match self.code {
            Code::Unauthenticated => {
                headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))
            }
            // The rest of the body would be taken for the next request.
            Code::TooLarge | Code::TooSlow => {
                headers.insert(header::CONNECTION, HeaderValue::from_static("close"))
            }
            _ => None,
        };
        response
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        let (detail, none) = (format!("{refusal}{}", remedy(&refusal)), Facts::default());
        let (code, facts) = match refusal {
            Refusal::Busy { retry_after_ms } => {
                return Problem::busy_for(Duration::from_millis(retry_after_ms.into()), "the node is busy");
            }
            _ if refusal.is_not_allowed() => (Code::NotAllowed, none),
            _ if refusal.is_paused() => (Code::Paused, none),
            _ if refusal.is_other_kind() => {
                return Problem::new(Code::BadRequest, detail).conflict(Code::ClassMismatch);
            }
            // A snapshot soon makes room, and the ticket is still good.
            _ if refusal.limit_kind() == Some(LimitKind::Log) => (Code::Unavailable, none),
            Refusal::QuotaExceeded { limit, .. } | Refusal::SessionFull { limit, .. } => {
                (Code::LimitReached, Facts { limit: Some(limit), ..none })
            }
            Refusal::SessionEnded { cause, .. } => {
                (Code::SessionEnded, Facts { cause: Some(cause_word(cause)), ..none })
            }
            Refusal::ClassMismatch { has } => {
                (Code::ClassMismatch, Facts { class: Some(Class(has)), ..none })
            }
            Refusal::TicketMismatch { ticket } => {
                (Code::TicketMismatch, Facts { ticket: Some(ticket.0), ..none })
            }
            Refusal::TicketFinished { ticket, outcome } => (
                Code::TicketFinished,
                Facts { ticket: Some(ticket.0), outcome: Some(outcome.into()), ..none },
            ),
            Refusal::OwnedByOther { session, owner } => (
                Code::OwnedByOther,
                Facts { session_id: Some(SessionName(session)), owner: owner.map(Name), ..none },
            ),
            Refusal::NotYet { .. } => (Code::NotYet, none),
            Refusal::ClusterReset => (Code::ClusterReset, none),
            _ if refusal.is_final() => (Code::BadRequest, none),
            _ => (Code::Unavailable, none),
        };
        Problem::with(code, detail, facts)
    }
}

/// The next step, where a refusal does not name it.
fn remedy(refusal: &Refusal) -> &'static str {
    match (refusal, refusal.limit_kind()) {
        (
            _,
            Some(LimitKind::Sessions | LimitKind::Claims | LimitKind::StateBytes | LimitKind::LastingKeys),
        ) => "; an operator can raise it with `palisade limits`",
        (_, Some(LimitKind::LastingBytes)) => "; an operator can raise `state-bytes` with `palisade limits`",
        (Refusal::SessionEnded { cause: Cause::Evicted { .. } | Cause::ReportedDead { .. }, .. }, _) => {
            "; `palisade describe KEY` says who and why"
        }
        (Refusal::ClassMismatch { .. }, _) => {
            "; use another key, or have this one retired with `palisade retire`"
        }
        _ if refusal.is_other_kind() => "; delete it with a write first, or use another key",
        _ => "",
    }
}

const MAY_HAVE_TAKEN_EFFECT: &str = "; the request may have taken effect: repeat it";

impl Problem {
    /// The same for a request that changes nothing.
    pub(crate) fn of_read(mut self) -> Problem {
        self.detail = self.detail.replace(MAY_HAVE_TAKEN_EFFECT, "");
        self
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        match failure {
            Failure::Refused(refusal) => refusal.into(),
            Failure::Unavailable(why) => Problem::new(Code::Unavailable, why + MAY_HAVE_TAKEN_EFFECT),
            Failure::Unauthenticated(why) => Problem::new(
                Code::Unauthenticated,
                format!(
                    "send a valid token as `Authorization: Bearer TOKEN`; a caller's certificate does not count \
                     here. The nodes told the proxy: {why}"
                ),
            ),
            Failure::Overloaded => Problem::busy("too many requests wait for the cluster"),
        }
    }
}
