//! Reads of locks, elections, ephemeral keys, notes, jobs, pools and sessions.

use std::collections::BTreeMap;

use palisade_types::history::Tenure;
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::reply::ReadMark;
use palisade_types::{
    Description, Epoch, LockRow, Mode, NoteRow, Refusal, Reply, SessionRow, ValueRow, WaiterInfo,
};
use palisade_wire::{Query, RENEW_SESSIONS_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hints::{Hint, Sought};
use super::history;
use crate::answer::Json;
use crate::fields::{Consistency, Digits, Name, Prefix, SessionName, Shard, Shown, Whole};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::reader::Reader;
use crate::rows::{Class, Holder, Note, Pool, Run, Standing};

const ROWS_DEFAULT: u32 = 100;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/locks/describe", "Describe a key, with its holders and waiters.", describe),
        Operation::read("/v1/locks/list", "List locks, elections and jobs.", list_locks),
        Operation::read("/v1/elections/leader", "Get the leader of an election.", leader)
            .refuses(&[Code::ClassMismatch]),
        Operation::read("/v1/keys/get", "Read an ephemeral or lasting key.", get_key),
        Operation::read("/v1/keys/list", "List ephemeral and lasting keys.", list_keys),
        Operation::read("/v1/notes/get", "Read the note of a key.", get_note),
        Operation::read("/v1/notes/list", "List notes.", list_notes),
        Operation::read("/v1/jobs/list", "List the latest run of each job.", list_jobs),
        Operation::read("/v1/jobs/runs", "List the runs of a job, newest first.", list_runs)
            .refuses(&[Code::ClassMismatch]),
        Operation::read("/v1/pools/list", "List pools.", list_pools),
        Operation::read("/v1/sessions/list", "List sessions.", list_sessions),
    ]
}

pub(super) type Limit = Whole<1, { PAGE_ROWS_MAX as u64 }>;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OfKey {
    /// The key.
    key: Name,
    consistency: Option<Consistency>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ListAfter{T}")]
struct List<T> {
    /// To get the next page, set this to the `key` or `session_id` of the last item of the previous page.
    after: Option<T>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListPrefix {
    /// Return only keys that start with this prefix.
    prefix: Option<Prefix>,
    /// To get the next page, set this to the `key` of the last item of the previous page.
    after: Option<Name>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListRuns {
    /// The key.
    key: Name,
    /// To get the next page, set this to the `epoch` of the last item of the previous page.
    after: Option<Digits>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
    consistency: Option<Consistency>,
}

impl ListPrefix {
    fn range(&self) -> (Option<palisade_types::Name>, Option<palisade_types::Name>, u32) {
        (
            self.prefix.clone().and_then(|prefix| prefix.0),
            self.after.clone().map(|key| key.0),
            rows(self.limit),
        )
    }
}

pub(super) fn rows(limit: Option<Limit>) -> u32 {
    limit.map_or(ROWS_DEFAULT, |limit| limit.0 as u32)
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}")]
pub(super) struct Read<T> {
    #[serde(flatten)]
    found: T,
    /// The consistency level at which the read was served.
    consistency: Consistency,
    /// The revision of the state that the response describes.
    revision: Digits,
}

pub(super) type Found<T> = Result<Json<Read<T>>, Problem>;

pub(super) fn found<T>(mark: ReadMark, found: T) -> Found<T> {
    Ok(Json(Read { found, consistency: Consistency(mark.consistency), revision: Digits(mark.revision.0) }))
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}Page")]
pub(super) struct Page<T> {
    /// The items of this page.
    items: Vec<T>,
    /// Whether there may be more items than this page has.
    more: bool,
}

pub(super) fn page<T>(mark: ReadMark, rows: Vec<impl Into<T>>, more: bool) -> Found<Page<T>> {
    found(mark, Page { items: rows.into_iter().map(Into::into).collect(), more })
}

/// The page in a reply of this kind.
macro_rules! page_of {
    ($kind:ident, $reply:expr) => {
        match $reply {
            Reply::$kind { read, rows, more } => page(read, rows, more),
            _ => Err(Problem::unexpected()),
        }
    };
}
pub(super) use page_of;

/// The state of a key. For an election, `value` or `value_hex` is the leader's value.
#[derive(Serialize, JsonSchema)]
struct Described {
    /// The class of the key. Absent if the key has no record.
    #[serde(skip_serializing_if = "Option::is_none")]
    class: Option<Class>,
    /// The resource that the lock protects.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<Name>,
    /// The epoch of the latest grant.
    epoch: Digits,
    /// The number of holders.
    holding: u32,
    /// The first 100 holders.
    holders: Vec<Holder>,
    /// The number of waiters.
    waiting: u32,
    /// The first 100 waiters.
    waiters: Vec<Waiter>,
    /// The last 8 transitions, newest first.
    transitions: Vec<Transition>,
    /// For an election, the leader's value.
    #[serde(flatten)]
    value: Option<Shown>,
    #[serde(flatten)]
    hint: Hint,
}

/// The start or end of a grant. `by` and `reason` are present if an operator ended the grant or its session.
#[derive(Serialize, JsonSchema)]
struct Transition {
    /// What happened to the grant.
    #[schemars(extend("enum" = ["granted", "released", "downgraded", "forced", "session_ended"]))]
    what: &'static str,
    /// Why the session ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The epoch of the grant.
    epoch: Digits,
    /// Milliseconds since the transition.
    ago_ms: u64,
    #[serde(flatten)]
    taken: Option<history::Taken>,
}

impl Transition {
    fn new(it: palisade_types::Transition, holders: &[Tenure]) -> Transition {
        let (what, cause) = history::words(it.kind);
        let tenure = Tenure::of_transition(holders, &it);
        Transition {
            what,
            cause,
            session_id: SessionName(it.session),
            owner: tenure.and_then(|tenure| tenure.owner.clone()).map(Name),
            epoch: Digits(it.epoch.0),
            ago_ms: it.ago_ms,
            taken: tenure.and_then(|tenure| tenure.taken_at(&it)).cloned().map(Into::into),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Waiter {
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// Whether the waiter requested shared mode.
    shared: bool,
    /// How long the wait has lasted, in milliseconds.
    waited_ms: u64,
}

impl From<WaiterInfo> for Waiter {
    fn from(WaiterInfo { session, owner, mode, waited_ms }: WaiterInfo) -> Waiter {
        Waiter {
            session_id: SessionName(session),
            owner: owner.map(Name),
            shared: mode == Mode::Shared,
            waited_ms,
        }
    }
}

async fn description(reader: &Reader, request: OfKey) -> Result<(ReadMark, Description), Problem> {
    match reader.read(request.consistency, Query::Describe { key: request.key.0 }).await? {
        Reply::Described { read, description } => Ok((read, *description)),
        _ => Err(Problem::unexpected()),
    }
}

async fn describe(reader: Reader, request: OfKey) -> Found<Described> {
    let consistency = request.consistency;
    let (mark, key) = description(&reader, request).await?;
    let hint = Hint::for_read(&reader, Sought::Lock, &key.key, key.class.is_some()).await;
    let holders = match key.transitions.is_empty() {
        true => Vec::new(),
        false => history::recent_holders(&reader, consistency, key.key).await,
    };
    let described = Described {
        class: key.class.map(Class),
        resource: key.resource.map(Name),
        epoch: Digits(key.epoch.0),
        holding: key.holding,
        holders: key.holders.into_iter().map(Into::into).collect(),
        waiting: key.waiting,
        waiters: key.waiters.into_iter().map(Into::into).collect(),
        transitions: key.transitions.into_iter().map(|it| Transition::new(it, &holders)).collect(),
        value: key.value.map(Shown),
        hint,
    };
    found(mark, described)
}

#[derive(Serialize, JsonSchema)]
struct Election {
    /// Absent if the election has no leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Leader>,
}

#[derive(Serialize, JsonSchema)]
struct Leader {
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The epoch of the grant.
    epoch: Digits,
    standing: Standing,
    #[serde(flatten)]
    value: Shown,
}

async fn leader(reader: Reader, request: OfKey) -> Found<Election> {
    let (mark, key) = description(&reader, request).await?;
    if let Some(has) = key.class.filter(|class| *class != palisade_types::Class::Election) {
        return Err(Refusal::ClassMismatch { has }.into());
    }
    let leader = key.holders.into_iter().next().map(|holder| Leader {
        session_id: SessionName(holder.session),
        owner: holder.owner.map(Name),
        epoch: Digits(holder.epoch.0),
        standing: Standing(holder.standing),
        value: Shown(key.value.unwrap_or_default()),
    });
    found(mark, Election { leader })
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Lock {
    /// The key.
    key: Name,
    class: Class,
    /// The epoch of the latest grant.
    epoch: Digits,
    /// The number of holders.
    holding: u32,
    /// The holder with the lowest epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<Holder>,
    /// The number of waiters.
    waiting: u32,
}

impl From<LockRow> for Lock {
    fn from(LockRow { key, class, epoch, holding, holder, waiting }: LockRow) -> Lock {
        let holder = holder.map(Into::into);
        Lock { key: Name(key), class: Class(class), epoch: Digits(epoch.0), holding, holder, waiting }
    }
}

async fn list_locks(reader: Reader, request: List<Name>) -> Found<Page<Lock>> {
    let query = Query::ListLocks { after: request.after.map(|key| key.0), rows: rows(request.limit) };
    page_of!(Locks, reader.read_in(request.shards, request.consistency, query).await?)
}

/// An ephemeral or lasting key.
#[derive(Serialize, JsonSchema)]
struct Item {
    /// The key.
    key: Name,
    #[serde(flatten)]
    value: Shown,
    /// Whether this is a lasting (persistent) key, which outlives sessions.
    lasting: bool,
    /// The session that owns the key, or "0-0" for a lasting key.
    session_id: SessionName,
    /// The owner tag of the session that last wrote the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The revision at which the key was created.
    created: Digits,
    /// The revision at which the key was last written.
    modified: Digits,
    /// Whether the key's session has ended, so that the key is about to be deleted.
    ending: bool,
}

impl From<ValueRow> for Item {
    fn from(row: ValueRow) -> Item {
        Item {
            lasting: row.is_lasting(),
            key: Name(row.key),
            value: Shown(row.value),
            session_id: SessionName(row.session),
            owner: row.owner.map(Name),
            created: Digits(row.created.0),
            modified: Digits(row.modified.0),
            ending: row.ending,
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct GotItem {
    /// Absent if the key does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Item>,
    #[serde(flatten)]
    hint: Hint,
}

async fn get_key(reader: Reader, request: OfKey) -> Found<GotItem> {
    match reader.read(request.consistency, Query::Get { key: request.key.0.clone() }).await? {
        Reply::Value { read, row } => {
            let hint = Hint::for_read(&reader, Sought::Value, &request.key.0, row.is_some()).await;
            found(read, GotItem { item: row.map(|row| (*row).into()), hint })
        }
        _ => Err(Problem::unexpected()),
    }
}

async fn list_keys(reader: Reader, request: ListPrefix) -> Found<Page<Item>> {
    let (prefix, after, rows) = request.range();
    let query = Query::ListValues { prefix, after, rows };
    page_of!(Values, reader.read_in(request.shards, request.consistency, query).await?)
}

#[derive(Serialize, JsonSchema)]
struct GotNote {
    /// Absent if the key has no note.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<Note>,
}

async fn get_note(reader: Reader, request: OfKey) -> Found<GotNote> {
    match reader.read(request.consistency, Query::GetNote { key: request.key.0 }).await? {
        Reply::Note { read, note } => found(read, GotNote { note: note.map(Into::into) }),
        _ => Err(Problem::unexpected()),
    }
}

#[derive(Serialize, JsonSchema)]
struct KeyNote {
    /// The key.
    key: Name,
    #[serde(flatten)]
    note: Note,
}

impl From<NoteRow> for KeyNote {
    fn from(row: NoteRow) -> KeyNote {
        KeyNote { key: Name(row.key), note: row.note.into() }
    }
}

async fn list_notes(reader: Reader, request: ListPrefix) -> Found<Page<KeyNote>> {
    let (prefix, after, rows) = request.range();
    let query = Query::ListNotes { prefix, after, rows };
    page_of!(Notes, reader.read_in(request.shards, request.consistency, query).await?)
}

fn runs(reply: Reply) -> Found<Page<Run>> {
    page_of!(Runs, reply)
}

async fn list_jobs(reader: Reader, request: ListPrefix) -> Found<Page<Run>> {
    let (prefix, after, rows) = request.range();
    runs(reader.read_in(request.shards, request.consistency, Query::ListJobs { prefix, after, rows }).await?)
}

async fn list_runs(reader: Reader, request: ListRuns) -> Found<Page<Run>> {
    let (key, before) = (request.key.0, request.after.map(|epoch| Epoch(epoch.0)));
    runs(reader.read(request.consistency, Query::ListRuns { key, before, rows: rows(request.limit) }).await?)
}

async fn list_pools(reader: Reader, request: ListPrefix) -> Found<Page<Pool>> {
    let (prefix, after, rows) = request.range();
    let query = Query::ListPools { prefix, after, rows };
    page_of!(Pools, reader.read_in(request.shards, request.consistency, query).await?)
}

#[derive(Serialize, JsonSchema)]
pub(super) struct SessionInfo {
    session_id: SessionName,
    /// The owner tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<Name>,
    /// The incarnation tag of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<Name>,
    /// The TTL of the session, in milliseconds.
    ttl_ms: u32,
    /// The number of keys that the session holds.
    held: u32,
    /// The number of keys that the session is waiting for.
    waiting: u32,
    /// The number of ephemeral keys that the session owns.
    values: u32,
}

impl From<SessionRow> for SessionInfo {
    fn from(
        SessionRow { session, owner, incarnation, ttl_ms, held, waiting, values, .. }: SessionRow,
    ) -> Self {
        let (owner, incarnation) = (owner.map(Name), incarnation.map(Name));
        SessionInfo { session_id: SessionName(session), owner, incarnation, ttl_ms, held, waiting, values }
    }
}

#[derive(Serialize, JsonSchema)]
struct ListedSession {
    #[serde(flatten)]
    info: SessionInfo,
    /// The authenticated name that the session belongs to, such as `token:reports`. Absent for an anonymous session.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Name>,
}

async fn list_sessions(reader: Reader, request: List<SessionName>) -> Found<Page<ListedSession>> {
    let query = Query::ListSessions { after: request.after.map(|id| id.0), rows: rows(request.limit) };
    let Reply::Sessions { read, rows, more } =
        reader.read_in(request.shards, request.consistency, query).await?
    else {
        return Err(Problem::unexpected());
    };
    let mut names = BTreeMap::new();
    for rows in rows.chunks(RENEW_SESSIONS_MAX) {
        let query = Query::SessionActors { sessions: rows.iter().map(|row| row.session).collect() };
        match reader.read(request.consistency, query).await? {
            Reply::Actors { rows, .. } => names.extend(rows),
            _ => return Err(Problem::unexpected()),
        }
    }
    let listed = |row: SessionRow| ListedSession {
        name: names.remove(&row.session).map(|it| Name(it.name)),
        info: row.into(),
    };
    page(read, rows.into_iter().map(listed).collect(), more)
}
