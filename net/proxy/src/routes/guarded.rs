//! The guarded write.

use std::time::Duration;

use palisade_types::limits::{WRITE_CHANGES_MAX, WRITE_GUARDS_MAX};
use palisade_types::write::{self, InvalidWrite, Write};
use palisade_types::{LogIndex, Reply, Value};
use palisade_wire::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tickets::ask_for_key;
use crate::answer::Json;
use crate::call::Call;
use crate::fields::{Digits, Fence, Hex, Name, Object, Session, Text, Ticket};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::rules;

pub(super) fn operations() -> Vec<Operation> {
    let summary = "Change up to 8 keys together, if all guards are true.";
    vec![Operation::post("/v1/keys/write", summary, write).refuses(&[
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
    /// A new one.
    ticket: Ticket,
    /// They are checked in this order.
    #[schemars(length(max = WRITE_GUARDS_MAX))]
    guards: Option<Vec<Object<Guard>>>,
    /// Each key may be here once. All keys and values of the write can be at most 20,000 bytes together.
    #[schemars(length(min = 1, max = WRITE_CHANGES_MAX))]
    changes: Vec<Object<Change>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::revision_or_fence)]
struct Guard {
    key: Option<Name>,
    /// The revision that the key must have. "0" requires that it is absent.
    modified: Option<Digits>,
    /// A grant that must still be held.
    fence: Option<Fence>,
}

impl Guard {
    fn parse(&self) -> Result<write::Guard<'_>, &'static str> {
        match self {
            Guard { key: Some(Name(key)), modified: Some(Digits(modified)), fence: None } => {
                Ok(write::Guard::Revision { key, modified: LogIndex(*modified) })
            }
            Guard { key: None, modified: None, fence: Some(Fence(fence)) } => {
                Ok(write::Guard::Held { key: fence.key(), epoch: fence.epoch() })
            }
            _ => Err("give either `key` and `modified`, or `fence`"),
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = rules::value_or_delete)]
struct Change {
    key: Name,
    value: Option<Text>,
    value_hex: Option<Hex>,
    /// The key vanishes with the session. Otherwise it is a lasting key.
    ephemeral: Option<bool>,
    /// Remove the key, if it exists.
    delete: Option<bool>,
}

impl Change {
    fn parse(&self) -> Result<write::Change<'_>, &'static str> {
        let value: Option<&Value> = match (&self.value, &self.value_hex) {
            (Some(_), Some(_)) => return Err("give either `value` or `value_hex`, not both"),
            (Some(Text(value)), None) | (None, Some(Hex(value))) => Some(value),
            (None, None) => None,
        };
        let key = &self.key.0;
        match (value, self.ephemeral == Some(true), self.delete == Some(true)) {
            (Some(value), false, false) => Ok(write::Change::Lasting { key, value }),
            (Some(value), true, false) => Ok(write::Change::Ephemeral { key, value }),
            (None, false, true) => Ok(write::Change::Delete { key }),
            (None, _, false) => Err("give a `value`, or `\"delete\": true`"),
            (.., true) => Err("`delete` cannot go with `value` or `ephemeral`"),
        }
    }
}

fn parse_all<'a, T, U>(
    field: &str,
    all: &'a [Object<T>],
    parse: impl Fn(&'a T) -> Result<U, &'static str>,
) -> Result<Vec<U>, Problem> {
    let bad = |at, why| Problem::bad_field(&format!("{field}[{at}]"), why);
    all.iter().enumerate().map(|(at, Object(one))| parse(one).map_err(|why| bad(at, why))).collect()
}

fn invalid(why: InvalidWrite) -> Problem {
    Problem::bad_field(if matches!(why, InvalidWrite::Guards(_)) { "guards" } else { "changes" }, why)
}

#[derive(Serialize, JsonSchema)]
struct Written {
    /// Each key that was set has it as `modified`.
    revision: Digits,
}

async fn write(call: Call, request: GuardedWrite) -> Result<Json<Written>, Problem> {
    let guards = parse_all("guards", request.guards.as_deref().unwrap_or_default(), Guard::parse)?;
    let write =
        Write::new(&guards, &parse_all("changes", &request.changes, Change::parse)?).map_err(invalid)?;
    write.as_ref().check_shard(call.entry.shards().await?).map_err(invalid)?;
    let (ticket, key) = (palisade_types::Ticket(request.ticket.0), write.as_ref().first_key());
    let command = |session| Request::Write { session, ticket, write: write.clone() };
    match ask_for_key(&call.entry, &request.session, ticket, key, command, Duration::ZERO).await?.reply {
        Reply::Written { revision, .. } => Ok(Json(Written { revision: Digits(revision.0) })),
        Reply::GuardFailed { failed, .. } => {
            let guard = guards.get(usize::from(failed.guard)).ok_or_else(Problem::unexpected)?;
            Err(Problem::guard_failed(*guard, failed))
        }
        _ => Err(Problem::unexpected()),
    }
}
