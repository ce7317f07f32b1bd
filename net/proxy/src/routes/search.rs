//! The search by a part of a key or of an owner tag, and the list of resources.

use palisade_types::search::{Match, Matches, SEARCH_ROWS_MAX};
use palisade_types::{Reply, ResourceRow};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Found, Limit, Lock, Page, found, page, page_of, rows};
use crate::fields::{Consistency, Digits, Name, Prefix, SessionName, Shard, Whole};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/locks/search", "Search locks by a substring of the key or owner.", search_locks),
        Operation::read(
            "/v1/keys/search",
            "Search ephemeral and lasting keys by a substring of the key or owner.",
            search_keys,
        ),
        Operation::read("/v1/resources/list", "List resources, and the keys that protect them.", resources),
    ]
}

/// A search matches keys, and the owner tags of holders, waiters and the last writer. Keys that you are not allowed
/// to read are skipped. One request examines about 2,000 keys and owner tags in each shard.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Search {
    /// A substring of a key or owner tag. The case of ASCII letters is ignored. By default, all keys match.
    text: Option<Name>,
    /// Return only keys that start with this prefix.
    prefix: Option<Prefix>,
    /// To continue a search, set this to the `next` of the previous response.
    after: Option<Name>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Whole<1, { SEARCH_ROWS_MAX as u64 }>>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}Step")]
struct Step<T> {
    /// The items of this page.
    items: Vec<T>,
    /// Present if the search is incomplete, even if `items` is empty. To continue, send this key as `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<Name>,
    /// Locks that may also match. They have more holders and waiters than one request can examine.
    crowded: Vec<Name>,
}

#[derive(Serialize, JsonSchema)]
struct LockMatch {
    #[serde(flatten)]
    lock: Lock,
    /// The first holder or waiter whose owner tag matches. Present only if the key itself does not match.
    #[serde(skip_serializing_if = "Option::is_none")]
    matched: Option<Claimant>,
}

#[derive(Serialize, JsonSchema)]
struct Claimant {
    session_id: SessionName,
    /// The owner tag of the session.
    owner: Name,
    /// True for a waiter, and false for a holder.
    waits: bool,
}

#[derive(Serialize, JsonSchema)]
struct KeyMatch {
    /// The key.
    key: Name,
    /// Whether this is a lasting (persistent) key, which outlives sessions.
    lasting: bool,
    /// The session that owns the key, or "0-0" for a lasting key.
    session_id: SessionName,
    /// The owner tag of the session that last wrote the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The revision at which the key was last written.
    modified: Digits,
}

async fn step<T>(
    reader: Reader,
    request: Search,
    values: bool,
    item: fn(Match) -> Option<T>,
) -> Found<Step<T>> {
    let search = palisade_types::search::Search {
        values,
        text: request.text.map(|text| text.0),
        prefix: request.prefix.and_then(|prefix| prefix.0),
        after: request.after.map(|key| key.0),
        rows: rows(request.limit.map(|limit| Whole(limit.0))),
    };
    let reply = reader.read_in(request.shards, request.consistency, Query::Search(search.into())).await?;
    let Reply::Matches { read, matches } = reply else { return Err(Problem::unexpected()) };
    let Matches { rows, next, crowded } = *matches;
    let items = rows.into_iter().map(item).collect::<Option<_>>().ok_or_else(Problem::unexpected)?;
    found(read, Step { items, next: next.map(Name), crowded: crowded.into_iter().map(Name).collect() })
}

async fn search_locks(reader: Reader, request: Search) -> Found<Step<LockMatch>> {
    let item = |row| {
        let Match::Lock(lock, claimant) = row else { return None };
        let matched = claimant.map(|it| Claimant {
            session_id: SessionName(it.session),
            owner: Name(it.owner),
            waits: it.is_waiting,
        });
        Some(LockMatch { lock: lock.into(), matched })
    };
    step(reader, request, false, item).await
}

async fn search_keys(reader: Reader, request: Search) -> Found<Step<KeyMatch>> {
    let item = |row| {
        let Match::Value(row) = row else { return None };
        Some(KeyMatch {
            lasting: row.is_lasting(),
            key: Name(row.key),
            session_id: SessionName(row.session),
            owner: row.owner.map(Name),
            modified: Digits(row.modified.0),
        })
    };
    step(reader, request, true, item).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListResources {
    /// Return only resources that several keys protect. Locks on different keys do not exclude each other.
    conflicts: Option<bool>,
    /// To get the next page, set this to the `resource` of the last item of the previous page.
    after: Option<Name>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Resource {
    /// The name of the resource.
    resource: Name,
    /// The number of keys that protect the resource.
    count: u32,
    /// The first 16 keys that protect the resource.
    keys: Vec<Name>,
}

impl From<ResourceRow> for Resource {
    fn from(ResourceRow { resource, count, keys }: ResourceRow) -> Resource {
        Resource { resource: Name(resource), count, keys: keys.into_iter().map(Name).collect() }
    }
}

async fn resources(reader: Reader, request: ListResources) -> Found<Page<Resource>> {
    let (conflicts, after) = (request.conflicts == Some(true), request.after.map(|resource| resource.0));
    let query = Query::ListResources { conflicts, after, rows: rows(request.limit) };
    page_of!(Resources, reader.read_in(request.shards, request.consistency, query).await?)
}
