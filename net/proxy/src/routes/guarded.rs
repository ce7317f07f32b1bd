//! The guarded write.

use std::time::Duration;

use palisade_types::limits::{WRITE_CHANGES_MAX, WRITE_GUARDS_MAX};
use palisade_types::write::{self, InvalidWrite, Write};
use palisade_types::{Diagnostic, Explain, Reply, Revision, Value};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hints::{Hint, Sought};
use super::tickets::ask_for_key;
use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Digits, Fence, Hex, Name, Object, Session, Text, Ticket};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::rows::Outcome;
use crate::rules;

pub(super) fn operations() -> Vec<Operation> {
    let summary = "Change up to 8 keys atomically, if all guards are true.";
    vec![Operation::post("/v1/keys/write", summary, write).may_free().refuses(&[
        Code::GuardFailed,
        Code::TicketFinished,
        Code::TicketMismatch,
        Code::ClassMismatch,
        Code::OwnedByOther,
        Code::OtherShard,
        Code::LimitReached,
        Code::SessionEnded,
    ])]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct GuardedWrite {
    session: Session,
    /// A ticket that this session has not used yet. Use the same ticket when you retry.
    ticket: Ticket,
    /// Conditions that must all be true. They are checked in order.
    #[schemars(length(max = WRITE_GUARDS_MAX))]
    guards: Option<Vec<Object<Guard>>>,
    /// The changes to apply. Each key can appear only once. The keys and values of a write can total at most 20,000
    /// bytes.
    #[schemars(length(min = 1, max = WRITE_CHANGES_MAX))]
    changes: Vec<Object<Change>>,
}

/// A condition of a write. Set either `key` and `modified`, or `fence`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::revision_or_fence)]
struct Guard {
    /// The key whose revision is checked.
    key: Option<Name>,
    /// The revision that the key must have. "0" means that the key must not exist.
    modified: Option<Digits>,
    /// The fence of a grant that must still be held.
    fence: Option<Fence>,
}

impl Guard {
    fn parse(&self) -> Result<write::Guard<'_>, Diagnostic> {
        match self {
            Guard { key: Some(Name(key)), modified: Some(Digits(modified)), fence: None } => {
                Ok(write::Guard::Revision { key, modified: Revision(*modified) })
            }
            Guard { key: None, modified: None, fence: Some(Fence(fence)) } => {
                Ok(write::Guard::Held { key: fence.key(), epoch: fence.epoch() })
            }
            _ => Err("invalid guard".hint("send either `key` and `modified`, or only `fence`")),
        }
    }
}

/// A change to one key. Set one of `value`, `value_hex` and `delete`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::value_or_delete)]
struct Change {
    /// The key.
    key: Name,
    /// The new value.
    value: Option<Text>,
    /// The value in hexadecimal, instead of `value`.
    value_hex: Option<Hex>,
    /// Delete the key when the session ends. By default, the key is a lasting (persistent) key.
    ephemeral: Option<bool>,
    /// Delete the key, if it exists.
    delete: Option<bool>,
}

impl Change {
    fn parse(&self) -> Result<write::Change<'_>, Diagnostic> {
        let value: Option<&Value> = match (&self.value, &self.value_hex) {
            (Some(_), Some(_)) => {
                return Err("the change has both `value` and `value_hex`".hint("remove one of them"));
            }
            (Some(Text(value)), None) | (None, Some(Hex(value))) => Some(value),
            (None, None) => None,
        };
        let key = &self.key.0;
        match (value, self.ephemeral == Some(true), self.delete == Some(true)) {
            (Some(value), false, false) => Ok(write::Change::Lasting { key, value }),
            (Some(value), true, false) => Ok(write::Change::Ephemeral { key, value }),
            (None, false, true) => Ok(write::Change::Delete { key }),
            (None, _, false) => Err("the change has no value".hint("set `value`, or set `\"delete\": true`")),
            (.., true) => Err("`delete` cannot be combined with a value or `ephemeral`"
                .hint("send only `key` and `delete`")),
        }
    }
}

fn parse_all<'a, T, U>(
    field: &str,
    all: &'a [Object<T>],
    parse: impl Fn(&'a T) -> Result<U, Diagnostic>,
) -> Result<Vec<U>, Problem> {
    let bad = |at, why| Problem::bad_field(&format!("{field}[{at}]"), why);
    all.iter().enumerate().map(|(at, Object(one))| parse(one).map_err(|why| bad(at, why))).collect()
}

fn invalid(why: InvalidWrite) -> Problem {
    Problem::bad_field(if matches!(why, InvalidWrite::Guards(_)) { "guards" } else { "changes" }, why)
}

/// Adds the next step to an error about the write's ticket or session.
fn refused(problem: Problem) -> Problem {
    let hint = match (problem.code, problem.facts.outcome) {
        (Code::TicketFinished, Some(Outcome::Unknown)) => {
            "the write may have been applied, so read its keys before you send it with a new ticket"
        }
        (Code::TicketFinished | Code::TicketMismatch, _) => "use a new ticket for each new write",
        (Code::SessionEnded, _) => {
            "use a new session, and read the keys first if an earlier attempt may have been applied"
        }
        _ => return problem,
    };
    problem.hint(hint)
}

#[derive(Serialize, JsonSchema)]
struct Written {
    /// The revision of the write. Each key that the write set has this revision as `modified`.
    revision: Digits,
    #[serde(flatten)]
    hint: Hint,
}

async fn write(call: Call, request: GuardedWrite) -> Result<Json<Written>, Problem> {
    let guards = parse_all("guards", request.guards.as_deref().unwrap_or_default(), Guard::parse)?;
    let write =
        Write::new(&guards, &parse_all("changes", &request.changes, Change::parse)?).map_err(invalid)?;
    write.as_ref().check_shard(call.entry.shards().await?).map_err(invalid)?;
    let (ticket, key) = (palisade_types::Ticket(request.ticket.0), write.as_ref().first_key());
    let deleted = request.changes.iter().filter(|change| change.0.delete == Some(true));
    let deleted: Vec<_> = deleted.map(|change| &change.0.key.0).collect();
    if deleted.len() < request.changes.len() {
        call.charge.check()?;
    }
    let hint = Hint::about(&call, Sought::Value, &deleted).await;
    let command = |session| Request::Write { session, ticket, write: write.clone() };
    let answer = ask_for_key(&call.entry, &request.session, ticket, key, command, Duration::ZERO).await;
    match answer.map_err(refused)?.reply {
        Reply::Written { revision, .. } => Ok(Json(Written { revision: Digits(revision.0), hint })),
        Reply::GuardFailed { failed, .. } => {
            let guard = guards.get(usize::from(failed.guard)).ok_or_else(Problem::unexpected)?;
            Err(Problem::guard_failed(*guard, failed))
        }
        _ => Err(Problem::unexpected()),
    }
}
