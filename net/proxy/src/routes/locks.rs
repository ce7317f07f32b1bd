//! Reads of locks, elections and pools.

use palisade_client::Answer;
use palisade_client::views::{self, KeyView, Role, Source};
use palisade_types::findings::{FoundLock, LockState};
use palisade_types::history::Tenure;
use palisade_types::{Description, HolderInfo, Mode, Refusal, Value, WaiterInfo};
use palisade_wire::Query;
use schemars::JsonSchema;
use serde::Deserialize;

use super::found::{Found, ListPrefix, OfKey, Page, found, page};
use super::hints::{self, Hint};
use super::history;
use super::jobs::ReportedJob;
use crate::fields::{Digits, Name, Prefix, SessionName, Shown};
use crate::objects::{list_requests, objects};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::reader::{PATIENCE, Reader};
use crate::rows::{Class, Holder, Lock, Note, Pool, PoolMember, Run, Standing};

/// How many of a job's slots a key's view has.
const SLOTS: u32 = 10;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::read("/v1/locks/describe", "Describe a key, with its holders and waiters.", describe),
        Operation::read("/v1/locks/view", "Describe a key, with its note, its job and its pool.", view),
        Operation::read("/v1/locks/list", "List locks, elections and jobs.", list),
        Operation::read("/v1/locks/find", "Find locks by state.", find),
        Operation::read("/v1/elections/leader", "Get the leader of an election.", leader)
            .refuses(&[Code::ClassMismatch]),
        Operation::read("/v1/pools/list", "List pools.", list_pools),
    ]
}

list_requests! {
    #[schemars(rename = "ListAfterName")]
    struct ListLocks {
        /// To get the next page, set this to the `key` of the last item of the previous page.
        after: Option<Name>,
    }

    /// The request examines at most 10,000 locks, and cannot be continued.
    struct FindLocks {
        /// Return only locks in this state. By default, all locks that have a record are returned, in key order.
        state: Option<Sought>,
        /// Return only keys that start with this prefix.
        prefix: Option<Prefix>,
    }
}

/// A lock state. `awaited` selects locks that have waiters, longest wait first. `quarantined` selects locks in
/// quarantine. `led` selects elections that have a leader.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Sought {
    Awaited,
    Quarantined,
    Led,
}

objects! {
    /// The state of a key. For an election, `value` or `value_hex` is the leader's value.
    struct Described(key: Description, holders: &[Tenure], hint: Hint) {
        /// The class of the key. Absent if the key has no record.
        class: Option<Class> = key.class.map(Class),
        /// The resource that the lock protects.
        resource: Option<Name> = key.resource.map(Name),
        /// The epoch of the latest grant.
        epoch: Digits = Digits(key.epoch.0),
        /// The number of holders.
        holding: u32 = key.holding,
        /// The first 100 holders.
        holders: Vec<Holder> = key.holders.into_iter().map(Holder::new).collect(),
        /// The number of waiters.
        waiting: u32 = key.waiting,
        /// The first 100 waiters.
        waiters: Vec<Waiter> = key.waiters.into_iter().map(Waiter::new).collect(),
        /// The last 8 transitions, newest first.
        transitions: Vec<Transition> =
            key.transitions.iter().map(|it| Transition::new(it, Tenure::of_transition(holders, it))).collect(),
        /// For an election, the leader's value.
        ..value: Option<Shown> = key.value.map(Shown),
        ..hint: Hint = hint,
    }

    /// All that `palisade describe` shows of a key. The parts are separate reads.
    struct Viewed(key: Description, view: KeyView) {
        /// What the key is used for. `lock` includes elections. A job that has never run has no `class`.
        #[schemars(extend("enum" = ["lock", "job", "pool"]))]
        role: &'static str = match view.role() { Role::Lock => "lock", Role::Job => "job", Role::Pool => "pool" },
        ..described: Described = Described::new(key, &view.holders, Hint::default()),
        /// Absent if the key has no note, or if this port shows no values.
        note: Option<Note> = view.note.map(Note::new),
        /// Present for a job.
        job: Option<ReportedJob> = view.job.map(ReportedJob::new),
        /// The latest runs of the job's last ten slots, newest first.
        slots: Vec<Run> = view.runs.into_iter().map(Run::new).collect(),
        /// Present for a pool.
        pool: Option<Pool> = view.pool.map(Pool::new),
        /// The held places of the pool, in the order of their numbers.
        places: Vec<Lock> = view.places.into_values().map(Lock::new).collect(),
        /// The members that share the pool, in the order in which they joined.
        members: Vec<PoolMember> = view.members.into_iter().map(PoolMember::new).collect(),
        /// If the key is a place, its pool.
        place_of: Option<Pool> = view.place_of.map(|(pool, _)| Pool::new(pool)),
    }

    /// The start or end of a grant. `by` and `reason` are present if an operator ended the grant or its session.
    struct Transition(it: &palisade_types::Transition, tenure: Option<&Tenure>) {
        /// What happened to the grant.
        #[schemars(extend("enum" = ["granted", "released", "downgraded", "forced", "session_ended"]))]
        what: &'static str = history::words(it.kind).0,
        /// Why the session ended.
        cause: Option<&'static str> = history::words(it.kind).1,
        session_id: SessionName = SessionName(it.session),
        /// The owner tag of the session.
        owner: Option<Name> = tenure.and_then(|tenure| tenure.owner.clone()).map(Name),
        /// The epoch of the grant.
        epoch: Digits = Digits(it.epoch.0),
        /// Milliseconds since the transition.
        ago_ms: u64 = it.ago_ms,
        ..taken: Option<history::Taken> = tenure.and_then(|grant| grant.taken_at(it)).cloned().map(history::Taken::new),
    }

    struct Waiter(waiter: WaiterInfo) {
        session_id: SessionName = SessionName(waiter.session),
        /// The owner tag of the session.
        owner: Option<Name> = waiter.owner.map(Name),
        /// Whether the waiter requested shared mode.
        shared: bool = waiter.mode == Mode::Shared,
        /// How long the wait has lasted, in milliseconds.
        waited_ms: u64 = waiter.waited_ms,
    }

    struct Election(key: Description) {
        /// Absent if the election has no leader.
        leader: Option<Leader> = key.holders.into_iter().next().map(|it| Leader::new(it, key.value.unwrap_or_default())),
    }

    struct Leader(holder: HolderInfo, value: Value) {
        session_id: SessionName = SessionName(holder.session),
        /// The owner tag of the session.
        owner: Option<Name> = holder.owner.map(Name),
        /// The epoch of the grant.
        epoch: Digits = Digits(holder.epoch.0),
        standing: Standing = Standing(holder.standing),
        ..value: Shown = Shown(value),
    }

    struct Finding(found: FoundLock) {
        ..lock: Lock = Lock::new(found.lock),
        /// How long the first waiter in the queue has waited, in milliseconds.
        waited_ms: Option<u64> = found.waited_ms,
    }
}

async fn description(reader: Reader, request: OfKey) -> Result<(Reader, Answer<Description>), Problem> {
    let reader = reader.at(request.consistency);
    let answer = reader.fetch(Query::Describe { key: request.key.0 }).await?;
    Ok((reader, answer))
}

async fn describe(reader: Reader, request: OfKey) -> Found<Described> {
    let (reader, Answer { value: key, read }) = description(reader, request).await?;
    let hint = Hint::for_read(&reader, hints::Sought::Lock, &key.key, key.class.is_some()).await;
    let holders = views::recent_holders(&reader, &key, PATIENCE).await;
    found(read, Described::new(key, &holders, hint))
}

async fn view(reader: Reader, request: OfKey) -> Found<Viewed> {
    let (reader, Answer { value: key, read }) = description(reader, request).await?;
    let view = KeyView::read(&reader, &key, SLOTS).await?;
    let holders = views::recent_holders(&reader, &key, PATIENCE).await;
    found(read, Viewed::new(key, KeyView { holders, ..view }))
}

async fn leader(reader: Reader, request: OfKey) -> Found<Election> {
    let (_, Answer { value: key, read }) = description(reader, request).await?;
    match key.class.filter(|class| *class != palisade_types::Class::Election) {
        Some(has) => Err(Refusal::ClassMismatch { has }.into()),
        None => found(read, Election::new(key)),
    }
}

async fn list(reader: Reader, request: ListLocks) -> Found<Page<Lock>> {
    let (reader, rows) = request.scope(reader);
    page(reader.fetch(Query::ListLocks { after: request.after.map(|key| key.0), rows }).await?, Lock::new)
}

async fn find(reader: Reader, request: FindLocks) -> Found<Page<Finding>> {
    let (reader, rows) = request.scope(reader);
    let state = match request.state {
        None => LockState::Any,
        Some(Sought::Awaited) => LockState::Awaited,
        Some(Sought::Quarantined) => LockState::Quarantined,
        Some(Sought::Led) => LockState::Led,
    };
    let prefix = request.prefix.and_then(|prefix| prefix.0);
    page(reader.fetch(Query::FindLocks { state, prefix, rows }).await?, Finding::new)
}

async fn list_pools(reader: Reader, request: ListPrefix) -> Found<Page<Pool>> {
    let (reader, (prefix, after, rows)) = request.range(reader);
    page(reader.fetch(Query::ListPools { prefix, after, rows }).await?, Pool::new)
}
