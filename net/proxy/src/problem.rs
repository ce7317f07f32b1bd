//! Errors, as `application/problem+json` (RFC 9457).

use std::borrow::Cow;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use palisade_client::CallError;
use palisade_client::upstream::Failure;
use palisade_client::views::Fault;
use palisade_types::write::{FailedGuard, Guard};
use palisade_types::{
    BadRequestKind, Cause, Diagnostic, Explain, HolderInfo, LimitKind, Refusal, Reply, SessionId, ShardId,
    Standing, Ticket,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};

use crate::answer;
use crate::fields::{Digits, Name, SessionName, as_text, cause_word};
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
    BadRequest = BAD_REQUEST, "bad_request", "The request is invalid";
    Unauthenticated = UNAUTHORIZED, "unauthenticated", "The token is missing or invalid";
    NotAllowed = FORBIDDEN, "not_allowed", "Permission denied";
    ForeignOrigin = FORBIDDEN, "foreign_origin", "The request's origin or host is not allowed";
    NoPath = NOT_FOUND, "no_route", "The path does not exist";
    NoMethod = METHOD_NOT_ALLOWED, "no_route", "The method is not allowed for this path";
    TooSlow = REQUEST_TIMEOUT, "too_slow", "The request body did not arrive in time";
    Held = CONFLICT, "held", "The key is already held";
    NotHeld = CONFLICT, "not_held", "The key is not held under this epoch";
    GuardFailed = CONFLICT, "guard_failed", "A guard of the write failed";
    TicketFinished = CONFLICT, "ticket_finished", "The claim or write has already finished";
    TicketMismatch = CONFLICT, "ticket_mismatch", "The ticket was used for a different request";
    ClassMismatch = CONFLICT, "class_mismatch", "The key has a different class";
    Paused = CONFLICT, "paused", "The job is paused";
    OtherShard = CONFLICT, "other_shard", "The request belongs to another shard";
    OwnedByOther = CONFLICT, "owned_by_other", "The ephemeral key belongs to another session";
    LimitReached = CONFLICT, "limit_reached", "A limit was reached";
    SessionEnded = GONE, "session_ended", "The session has ended";
    ClusterReset = GONE, "cluster_reset", "The cluster was restored or replaced";
    TooLarge = PAYLOAD_TOO_LARGE, "too_large", "The request body is too large";
    OtherCluster = MISDIRECTED_REQUEST, "other_cluster", "This proxy serves another cluster";
    TooManyRequests = TOO_MANY_REQUESTS, "too_many_requests", "Too many requests";
    HeadTooLarge = REQUEST_HEADER_FIELDS_TOO_LARGE, "too_large", "The request headers are too large";
    Unavailable = SERVICE_UNAVAILABLE, "unavailable", "The cluster is unavailable";
    NotYet = SERVICE_UNAVAILABLE, "not_yet", "The request needs a newer cluster version";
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

/// An error response (RFC 9457).
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct Problem {
    /// The HTTP status code of the response.
    status: u16,
    /// The error code, for programs. Codes never change.
    pub(crate) code: Code,
    /// A short description of the error code.
    title: &'static str,
    /// The cause, for people. A next step, if there is one, follows `; hint: `. The wording can change between
    /// releases.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub(crate) detail: Diagnostic,
    #[serde(flatten)]
    pub(crate) facts: Box<Facts>,
}

#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Facts {
    /// For `bad_request`: the path of the invalid field, such as `open.ttl_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    /// For `held`: the current holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Holder>,
    /// For `held`: the number of waiters.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<u32>,
    /// For `guard_failed`: the index of the first failed guard in `guards`, starting at 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    guard: Option<u8>,
    /// For `guard_failed`: the key or lock that the failed guard names.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// For `guard_failed`, unless the guard is a fence: the current revision of the key, or "0" if the key does not
    /// exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    modified: Option<Digits>,
    /// For `ticket_finished` and `ticket_mismatch`: the ticket that caused the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ticket: Option<u64>,
    /// For `ticket_finished`: how the ticket finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<Outcome>,
    /// For `class_mismatch`: the class of the existing key. Absent if the mismatch concerns a job, a pool or a key with a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    class: Option<Class>,
    /// For `owned_by_other`: the session that owns the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    session_id: Option<SessionName>,
    /// For `owned_by_other`: the owner tag of the session that owns the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// For `other_shard`: the shard of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    /// For `limit_reached`: the value of the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u64>,
    /// Which cause of the code applies, such as `keys_per_session` for `limit_reached`. Causes never change, but later
    /// releases may add some. For `session_ended`, one of `closed`, `expired`, `reported_dead`, `evicted` or `unknown`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<&'static str>,
    /// For `too_many_requests`: how long to wait before you retry, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u64>,
    /// For `unavailable`: the nodes reject the proxy because it connects without TLS.
    #[serde(skip)]
    pub(crate) needs_tls: bool,
    /// The grants with quarantine that keep a session from closing.
    #[serde(skip)]
    pub(crate) to_release: Vec<Ticket>,
}

impl Problem {
    pub(crate) fn new(code: Code, detail: impl Explain) -> Problem {
        Problem::with(code, detail.explain(), Facts::default())
    }

    fn with(code: Code, detail: Diagnostic, facts: Facts) -> Problem {
        Problem { status: code.status().as_u16(), code, title: code.title(), detail, facts: Box::new(facts) }
    }

    /// Names the cause, for a code that has several. The manual lists each cause, and its word never changes.
    pub(crate) fn because(mut self, cause: &'static str) -> Problem {
        self.facts.cause = Some(cause);
        self
    }

    pub(crate) fn bad_field(field: &str, why: impl Explain) -> Problem {
        let facts = Facts { field: Some(field.to_owned()), ..Facts::default() };
        Problem::with(Code::BadRequest, why.context(format!("field `{field}`")), facts)
    }

    /// Names the field of a bad request, unless the problem names one.
    pub(crate) fn blaming(self, field: &str) -> Problem {
        let is_unnamed = self.code == Code::BadRequest && self.facts.field.is_none();
        if is_unnamed { Problem::bad_field(field, self.detail) } else { self }
    }

    pub(crate) fn busy(why: impl Explain) -> Problem {
        Problem::busy_for(BUSY_PAUSE, why)
    }

    pub(crate) fn busy_for(pause: Duration, why: impl Explain) -> Problem {
        let ms = pause.as_micros().div_ceil(1_000).max(1) as u64;
        let facts = Facts { retry_after_ms: Some(ms), ..Facts::default() };
        Problem::with(Code::TooManyRequests, why.hint(format!("retry in {ms} ms")), facts)
    }

    pub(crate) fn held(holder: HolderInfo, waiting: u32) -> Problem {
        let owner = holder.owner.as_ref().map(|owner| format!(" of {owner}")).unwrap_or_default();
        let (cause, detail) = match holder.session == SessionId::default() {
            true if let Some(summary) = holder.reservation().and(holder.owner.as_ref()) => (
                Some("reserved"),
                format!("the key is held by {summary}").hint("set `wait_ms` to wait in the queue"),
            ),
            true => (
                Some("drained"),
                "all places of the pool are drained".hint("set `wait_ms` to wait in the queue"),
            ),
            false if holder.standing == Standing::Quarantined => (
                Some("quarantined"),
                format!(
                    "the key is in quarantine, because session {}{owner} ended while holding it",
                    holder.session
                )
                .hint("ask an operator to release the lock"),
            ),
            false => (
                None,
                format!("session {}{owner} holds the key", holder.session)
                    .hint("set `wait_ms` to wait in the queue"),
            ),
        };
        let facts =
            Facts { holder: Some(Holder::new(holder)), waiting: Some(waiting), cause, ..Facts::default() };
        Problem::with(Code::Held, detail, facts)
    }

    pub(crate) fn guard_failed(guard: Guard<'_>, failed: FailedGuard) -> Problem {
        let (key, present) = (guard.key(), failed.modified.0);
        let why = match guard {
            Guard::Held { epoch, .. } => format!("the lock {key} is not held under epoch {epoch}"),
            Guard::Revision { .. } if present == 0 => format!("{key} does not exist"),
            Guard::Revision { .. } => format!("{key} has revision {present}"),
        };
        let hint = match guard {
            Guard::Held { .. } => "stop the work that depends on this lock, or acquire the lock again",
            Guard::Revision { .. } => {
                "read the key again, and send a new write that is based on its current state"
            }
        };
        let modified = matches!(guard, Guard::Revision { .. }).then_some(Digits(present));
        let facts =
            Facts { guard: Some(failed.guard), key: Some(key.to_owned()), modified, ..Facts::default() };
        Problem::with(Code::GuardFailed, format!("nothing was written, because {why}").hint(hint), facts)
    }

    pub(crate) fn other_shard(key: &str, shard: ShardId, session: SessionId) -> Problem {
        let detail = format!(
            "{key} is in shard {shard}, but session {session} was opened only for shard {}",
            session.shard
        )
        .hint(
            "open another session with this `key`, open a session for all keys (POST /v1/sessions/open \
             without `key` and `near`), or give related keys the same {tag} to keep them in one shard",
        );
        Problem::with(Code::OtherShard, detail, Facts { shard: Some(shard.0), ..Facts::default() })
            .because("key")
    }

    /// A request that is well formed, but that the caller's permissions or the state of its key do not allow.
    fn of_kind(kind: BadRequestKind, reason: &Diagnostic) -> Problem {
        use BadRequestKind::*;
        match kind {
            NotAllowed => Problem::new(Code::NotAllowed, reason),
            Paused => Problem::new(Code::Paused, reason),
            NotReserved => Problem::new(Code::NotHeld, reason),
            OtherKind | IsJob | IsPlace | IsPool | IsNotPool | PlaceNameTaken | PoolTooLarge
            | NotAdmitted => Problem::new(Code::ClassMismatch, reason.with_hints(kind.hint())),
            NoSuchGrant | StillWaiting | NotExclusive => Problem::new(
                Code::TicketMismatch,
                reason.context("the ticket in `holds` does not allow this request"),
            ),
            // Without a field, libraries suspect the proxy, and try the others.
            SlotForgotten | OtherSchedule => {
                let field = if kind == SlotForgotten { "slot" } else { "schedule" };
                Problem::with(
                    Code::BadRequest,
                    reason.clone(),
                    Facts { field: Some(field.into()), ..Facts::default() },
                )
            }
            _ => Problem::new(Code::BadRequest, reason),
        }
    }

    /// Whether the ticket that a request names as its grant is the cause. The refusal does not repeat that ticket.
    pub(crate) fn is_about_holds(&self) -> bool {
        self.code == Code::TicketMismatch && self.facts.ticket.is_none()
    }

    /// Sets the next step, in place of any hint that the detail has.
    pub(crate) fn hint(mut self, hint: &str) -> Problem {
        self.detail = self.detail.hint_instead(hint);
        self
    }

    pub(crate) fn stopping() -> Problem {
        Problem::new(Code::Unavailable, "this proxy is shutting down".hint("retry on another proxy"))
            .because("stopping")
    }

    /// The cluster has answered with what belongs to another kind of request.
    pub(crate) fn unexpected() -> Problem {
        Problem::new(Code::Unavailable, "the node sent an unexpected response".hint("retry the request"))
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
        let detail = remedy(&refusal).map_or_else(|| refusal.explain(), |hint| refusal.hint_instead(hint));
        let base = Facts { cause: cause_of(&refusal), ..Facts::default() };
        let (code, facts) = match refusal {
            Refusal::Busy { retry_after_ms } => {
                return Problem::busy_for(Duration::from_millis(retry_after_ms.into()), "the node is busy")
                    .because("node_busy");
            }
            Refusal::BadRequest { ref reason } if let Some(kind) = refusal.bad_request_kind() => {
                let mut problem = Problem::of_kind(kind, reason);
                problem.facts.to_release = refusal.tickets_to_release().collect();
                problem.facts.cause = base.cause;
                return problem;
            }
            // A snapshot soon makes room, and the ticket is still good.
            _ if refusal.limit_kind() == Some(LimitKind::Log) => (Code::Unavailable, base),
            Refusal::QuotaExceeded { limit, .. } | Refusal::SessionFull { limit, .. } => {
                (Code::LimitReached, Facts { limit: Some(limit), ..base })
            }
            Refusal::SessionEnded { .. } => (Code::SessionEnded, base),
            Refusal::ClassMismatch { has } => {
                (Code::ClassMismatch, Facts { class: Some(Class(has)), ..base })
            }
            Refusal::TicketMismatch { ticket } => {
                (Code::TicketMismatch, Facts { ticket: Some(ticket.0), ..base })
            }
            Refusal::TicketFinished { ticket, outcome } => (
                Code::TicketFinished,
                Facts { ticket: Some(ticket.0), outcome: Some(outcome.into()), ..base },
            ),
            Refusal::OwnedByOther { session, owner } => (
                Code::OwnedByOther,
                Facts { session_id: Some(SessionName(session)), owner: owner.map(Name), ..base },
            ),
            Refusal::NotHeld { .. } => (Code::NotHeld, base),
            Refusal::NotYet { .. } => (Code::NotYet, base),
            Refusal::ClusterReset => (Code::ClusterReset, base),
            _ if refusal.is_final() => (Code::BadRequest, base),
            _ => (Code::Unavailable, base),
        };
        Problem::with(code, detail, facts)
    }
}

/// The `cause` field for a refusal, unless its code says everything.
fn cause_of(refusal: &Refusal) -> Option<&'static str> {
    Some(match refusal {
        Refusal::SessionEnded { cause, .. } => cause_word(*cause),
        Refusal::DiskFull { .. } => "disk_full",
        Refusal::BadRequest { .. } => match refusal.bad_request_kind()? {
            BadRequestKind::OtherKind => "other_kind",
            BadRequestKind::IsJob => "is_job",
            BadRequestKind::IsPlace => "is_place",
            BadRequestKind::IsPool => "is_pool",
            BadRequestKind::IsNotPool => "is_not_pool",
            BadRequestKind::PlaceNameTaken => "place_name_taken",
            BadRequestKind::PoolTooLarge => "pool_too_large",
            BadRequestKind::NotAdmitted => "not_admitted",
            BadRequestKind::NoSuchGrant => "no_such_grant",
            BadRequestKind::StillWaiting => "still_waiting",
            BadRequestKind::NotExclusive => "not_exclusive",
            BadRequestKind::HoldsQuarantine => "holds_quarantine",
            BadRequestKind::SlotForgotten => "slot_forgotten",
            BadRequestKind::OtherSchedule => "other_schedule",
            BadRequestKind::NotReserved => "not_reserved",
            _ => return None,
        },
        _ => refusal.limit_kind()?.word(),
    })
}

/// The next step, where a refusal does not name it.
fn remedy(refusal: &Refusal) -> Option<&'static str> {
    Some(match (refusal, refusal.limit_kind()) {
        (_, Some(LimitKind::Sessions | LimitKind::Claims | LimitKind::StateBytes)) => {
            "an operator can raise the limit with `palisade limits`"
        }
        (Refusal::SessionEnded { cause: Cause::Evicted { .. } | Cause::ReportedDead { .. }, .. }, _) => {
            "`palisade describe KEY` shows who ended the session and why"
        }
        (Refusal::ClassMismatch { .. }, _) => {
            "use another key, or ask an operator to run `palisade retire` on this key"
        }
        _ => return None,
    })
}

const MAY_HAVE_TAKEN_EFFECT: &str = "; the request may have taken effect, and is safe to retry";

impl Problem {
    /// The same for a request that changes nothing.
    pub(crate) fn of_read(mut self) -> Problem {
        self.detail = self.detail.map_message(|message| message.replace(MAY_HAVE_TAKEN_EFFECT, ""));
        self
    }
}

/// The errors that a view finds by itself.
impl From<CallError> for Problem {
    fn from(error: CallError) -> Problem {
        match error {
            CallError::Refused(refusal) => refusal.into(),
            CallError::Beyond { .. } => Problem::new(Code::BadRequest, error),
            CallError::Namesakes { .. } => Problem::bad_field("incarnation", error).hint(
                "find the dead process in /v1/sessions/list, and send its `incarnation` or `session_id`",
            ),
            _ => Problem::new(Code::Unavailable, error),
        }
    }
}

impl Fault for Problem {
    fn unexpected(_: &Reply) -> Problem {
        Problem::unexpected()
    }

    fn is_not_allowed(&self) -> bool {
        self.code == Code::NotAllowed
    }

    fn is_session_ended(&self) -> bool {
        self.code == Code::SessionEnded
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        let needs_tls = failure.needs_tls();
        match failure {
            Failure::Refused(refusal) => refusal.into(),
            Failure::Unavailable(why) => {
                let facts = Facts { needs_tls, cause: needs_tls.then_some("needs_tls"), ..Facts::default() };
                Problem::with(Code::Unavailable, why.append(MAY_HAVE_TAKEN_EFFECT), facts)
            }
            Failure::Unauthenticated(why) => {
                Problem::new(Code::Unauthenticated, why.context("the nodes rejected the request")).hint(
                    "send a valid token as `Authorization: Bearer TOKEN` (the HTTP API does not use client \
                     certificates)",
                )
            }
            Failure::OverRate { why, retry_after_ms } => {
                Problem::busy_for(Duration::from_millis(retry_after_ms.into()), why).because("node_busy")
            }
            Failure::Overloaded => {
                Problem::busy("too many requests are waiting for the cluster").because("proxy_queue")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn refusals_with_the_same_code_have_different_causes_that_the_manual_lists() {
        let manual = include_str!("../../../docs/reference/http.md");
        let limits = LimitKind::ALL.iter().map(|kind| kind.exceeded(1_u32));
        // The HTTP API has no request that can be overtaken, and none that changes members or leaders.
        let kinds = BadRequestKind::ALL
            .iter()
            .filter(|kind| !matches!(kind, BadRequestKind::Overtaken | BadRequestKind::Disruptive));
        let others =
            [Refusal::DiskFull { node: palisade_types::NodeId(1) }, Refusal::NotLeader { leader: None }];
        let mut seen = BTreeSet::new();
        for refusal in limits.chain(kinds.map(|kind| kind.refusal(""))).chain(others) {
            let Problem { code, facts, detail, .. } = refusal.into();
            assert!(seen.insert((code.word(), facts.cause)), "{detail}");
            let Some(cause) = facts.cause else { continue };
            let mut rows = manual.lines().filter(|row| row.starts_with(&format!("| `{}` |", code.word())));
            assert!(rows.any(|row| row.contains(&format!("`{cause}`"))), "{cause}");
        }
    }
}
