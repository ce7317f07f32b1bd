//! Tells a person that a key is a lock although the request is for values, or the reverse.
//!
//! A hint costs further reads, so only callers that use an interactive tool get one. The reads have the caller's
//! permissions. A read that fails or is slow gives no hint.

use std::time::Duration;

use axum::http::header::USER_AGENT;
use palisade_types::reply::Consistency;
use palisade_types::shards::shard_of;
use palisade_types::{Key, Reply};
use palisade_wire::{Query, Request};
use schemars::JsonSchema;
use serde::Serialize;

use crate::call::Call;
use crate::reader::{Origin, Reader};

/// How the `User-Agent` of each interactive tool begins.
const TOOLS: [&str; 4] = ["curl/", "Wget", "HTTPie/", "PostmanRuntime/"];
const PATIENCE: Duration = Duration::from_secs(1);

/// The namespace that a request is for.
#[derive(Clone, Copy)]
pub(super) enum Sought {
    Lock,
    Value,
}

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Hint {
    /// Advice for a person who may have confused a lock with a value. Sent only to interactive tools, such as curl.
    /// Needs the `read` permission.
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
}

impl Hint {
    pub(super) async fn for_read(reader: &Reader, sought: Sought, key: &Key, is_found: bool) -> Hint {
        match &reader.origin {
            Origin::Cluster(call) if !is_found => Hint::about(call, sought, &[key]).await,
            _ => Hint::default(),
        }
    }

    /// The hint for the first of these keys that exists only in the other namespace. Call it before a deletion.
    pub(super) async fn about(call: &Call, sought: Sought, keys: &[&Key]) -> Hint {
        let agent = call.headers.get(USER_AGENT).map(|agent| agent.as_bytes()).unwrap_or_default();
        if !TOOLS.iter().any(|tool| agent.starts_with(tool.as_bytes())) {
            return Hint::default();
        }
        // The box keeps the futures of all other requests small.
        Hint { hint: Box::pin(tokio::time::timeout(PATIENCE, text(call, sought, keys))).await.ok().flatten() }
    }
}

async fn text(call: &Call, sought: Sought, keys: &[&Key]) -> Option<String> {
    for &key in keys {
        let Reply::Value { row, .. } = read(call, key, Query::Get { key: key.clone() }).await? else { break };
        let Reply::Described { description, .. } =
            read(call, key, Query::Describe { key: key.clone() }).await?
        else {
            break;
        };
        let advice = match (sought, row, description.class) {
            (Sought::Value, None, Some(_)) => {
                "is a lock, election, job or pool, which /v1/keys neither reads nor deletes. /v1/locks/describe shows \
                 the holders. A holder releases a lock with /v1/release, and an operator with `palisade force-release`"
            }
            (Sought::Lock, Some(_), None) => {
                "is a key with a value, not a lock. Read the value with /v1/keys/get"
            }
            _ => continue,
        };
        return Some(format!("`{key}` {advice}"));
    }
    None
}

async fn read(call: &Call, key: &Key, query: Query) -> Option<Reply> {
    let shard = shard_of(key, call.entry.shards().await.ok()?);
    let request = Request::Read { consistency: Consistency::Stale, query };
    Some(call.entry.call_at(shard, request).await.ok()?.reply)
}
