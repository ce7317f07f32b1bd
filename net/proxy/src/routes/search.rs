//! The search by a part of a key or of an owner tag, and the list of resources.

use palisade_types::search::{Match, Matches, SEARCH_ROWS_MAX};
use palisade_types::{Reply, ResourceRow};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Found, Limit, Lock, Page, found, page, rows};
use crate::fields::{Consistency, Digits, Name, Prefix, SessionName, Shard, Whole};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/locks/search", "Search locks by a part of a key or owner.", search_locks),
        Operation::read("/v1/keys/search", "Search ephemeral and lasting keys likewise.", search_keys),
        Operation::read("/v1/resources/list", "List resources, and the keys that protect them.", resources),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Search {
    /// A part of a key or of an owner tag. The case of ASCII letters is ignored. Without it, all keys match.
    text: Option<Name>,
    prefix: Option<Prefix>,
    /// The `next` of the answer before.
    after: Option<Name>,
    /// Only what these shards have. Without it all must answer.
    shards: Option<Vec<Shard>>,
    /// The most items. The default is 100.
    limit: Option<Whole<1, { SEARCH_ROWS_MAX as u64 }>>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}Step")]
struct Step<T> {
    items: Vec<T>,
    /// Unless the search is complete, ask again with this key as `after`. An answer without items can have it too.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<Name>,
    /// Locks that may match too: they have more holders and waiters than one request examines.
    crowded: Vec<Name>,
}

#[derive(Serialize, JsonSchema)]
struct LockMatch {
    #[serde(flatten)]
    lock: Lock,
    /// If the key does not match, the first holder or waiter that does.
    #[serde(skip_serializing_if = "Option::is_none")]
    matched: Option<Claimant>,
}

#[derive(Serialize, JsonSchema)]
struct Claimant {
    session_id: SessionName,
    owner: Name,
    waits: bool,
}

#[derive(Serialize, JsonSchema)]
struct KeyMatch {
    key: Name,
    /// It outlives sessions.
    lasting: bool,
    /// "0-0" for a lasting key.
    session_id: SessionName,
    /// That of the session that wrote the key last.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The revision of the last put.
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
    /// Only resources with several keys. Those locks do not exclude each other.
    conflicts: Option<bool>,
    /// The `resource` of the last item of the page before.
    after: Option<Name>,
    /// Only what these shards have. Without it all must answer.
    shards: Option<Vec<Shard>>,
    /// The most items. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Serialize, JsonSchema)]
struct Resource {
    resource: Name,
    /// How many keys protect it.
    count: u32,
    /// The first 16.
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
    match reader.read_in(request.shards, request.consistency, query).await? {
        Reply::Resources { read, rows, more } => page(read, rows, more),
        _ => Err(Problem::unexpected()),
    }
}
