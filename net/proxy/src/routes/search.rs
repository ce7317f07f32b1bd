//! The search by a part of a key or of an owner tag, and the list of resources.

use palisade_client::Answer;
use palisade_client::views::Source;
use palisade_types::search::{self, Match, Matches, SEARCH_ROWS_MAX};
use palisade_types::{LockRow, ResourceRow, ValueRow};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::found::{Found, Page, found, page};
use crate::fields::{Consistency, Digits, Name, Prefix, SessionName, Shard, Whole, rows};
use crate::objects::{list_requests, objects};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;
use crate::rows::Lock;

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
/// to read are skipped. One request examines about 2,000 keys and owner tags in each shard. A job that is expected
/// but has never run has the `epoch` "0".
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Search {
    /// A substring of a key or owner tag. Case is ignored. By default, all keys match.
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

list_requests! {
    struct ListResources {
        /// Return only resources that several keys protect. Locks on different keys do not exclude each other.
        conflicts: Option<bool>,
        /// To get the next page, set this to the `resource` of the last item of the previous page.
        after: Option<Name>,
    }
}

objects! {
    struct LockMatch(lock: LockRow, claimant: Option<search::Claimant>) {
        ..lock: Lock = Lock::new(lock),
        /// The first holder or waiter whose owner tag matches. Present only if the key itself does not match.
        matched: Option<Claimant> = claimant.map(Claimant::new),
    }

    struct Claimant(it: search::Claimant) {
        session_id: SessionName = SessionName(it.session),
        /// The owner tag of the session.
        owner: Name = Name(it.owner),
        /// True for a waiter, and false for a holder.
        waits: bool = it.is_waiting,
    }

    struct KeyMatch(row: ValueRow) {
        /// The key.
        key: Name = Name(row.key.clone()),
        /// Whether this is a lasting (persistent) key, which outlives sessions.
        lasting: bool = row.is_lasting(),
        /// The session that owns the key, or "0-0" for a lasting key.
        session_id: SessionName = SessionName(row.session),
        /// The owner tag of the session that last wrote the key.
        owner: Option<Name> = row.owner.map(Name),
        /// The revision at which the key was last written.
        modified: Digits = Digits(row.modified.0),
    }

    struct Resource(row: ResourceRow) {
        /// The name of the resource.
        resource: Name = Name(row.resource),
        /// The number of keys that protect the resource.
        count: u32 = row.count,
        /// The first 16 keys that protect the resource.
        keys: Vec<Name> = row.keys.into_iter().map(Name).collect(),
    }
}

async fn step<T>(
    reader: Reader,
    request: Search,
    values: bool,
    item: fn(Match) -> Option<T>,
) -> Found<Step<T>> {
    let search = search::Search {
        values,
        text: request.text.map(|text| text.0),
        prefix: request.prefix.and_then(|prefix| prefix.0),
        after: request.after.map(|key| key.0),
        rows: rows(request.limit),
    };
    let reader = reader.at(request.consistency).within(request.shards);
    let Answer { value: Matches { rows, next, crowded }, read } =
        reader.fetch(Query::Search(search.into())).await?;
    let items = rows.into_iter().map(item).collect::<Option<_>>().ok_or_else(Problem::unexpected)?;
    found(read, Step { items, next: next.map(Name), crowded: crowded.into_iter().map(Name).collect() })
}

async fn search_locks(reader: Reader, request: Search) -> Found<Step<LockMatch>> {
    let item = |row| if let Match::Lock(lock, by) = row { Some(LockMatch::new(lock, by)) } else { None };
    step(reader, request, false, item).await
}

async fn search_keys(reader: Reader, request: Search) -> Found<Step<KeyMatch>> {
    step(
        reader,
        request,
        true,
        |row| if let Match::Value(row) = row { Some(KeyMatch::new(row)) } else { None },
    )
    .await
}

async fn resources(reader: Reader, request: ListResources) -> Found<Page<Resource>> {
    let (reader, rows) = request.scope(reader);
    let (conflicts, after) = (request.conflicts == Some(true), request.after.map(|resource| resource.0));
    page(reader.fetch(Query::ListResources { conflicts, after, rows }).await?, Resource::new)
}
