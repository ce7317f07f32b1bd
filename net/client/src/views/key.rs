//! One key, with all that the cluster knows about it, and the roles of the keys in a list.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join;
use palisade_client_core::Query;
use palisade_types::history::{HistoryPage, Tenure};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::pool::{PLACE_MARK, PoolMember, place_of};
use palisade_types::{Actor, Class, Description, Key, LockRow, Note, PoolRow, SessionId, SlotRun, shard_of};

use super::answer::{Answer, Page};
use super::{Fault, FromReply, Job, Source, job};

/// What a key is used for. The cluster lists only its class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// A lock or an election.
    #[default]
    Lock,
    /// A job.
    Job,
    /// A pool.
    Pool,
}

/// What a key has beyond its [`Description`].
#[derive(Clone, Debug, Default)]
pub struct KeyView {
    /// Absent also if the caller may not see values.
    pub note: Option<Note>,
    /// The latest run of each slot, newest first.
    pub runs: Vec<SlotRun>,
    /// Set for a job, even before its first run.
    pub job: Option<Job>,
    /// Set for a pool.
    pub pool: Option<PoolRow>,
    /// The held places of that pool, by their numbers.
    pub places: BTreeMap<u16, LockRow>,
    /// The members that share that pool, in the order in which they joined.
    pub members: Vec<PoolMember>,
    /// For a place, its pool and its number, if the caller may read the pool.
    pub place_of: Option<(PoolRow, u16)>,
    /// The grants among the key's transitions. [`KeyView::with_people`] fills them in.
    pub holders: Vec<Tenure>,
    /// The authenticated names of the holders and waiters. [`KeyView::with_people`] fills them in.
    pub names: BTreeMap<SessionId, Actor>,
}

/// Nothing, if the caller may not read the answer.
fn if_allowed<T, E: Fault>(answer: Result<Option<T>, E>) -> Result<Option<T>, E> {
    answer.or_else(|error| if error.is_not_allowed() { Ok(None) } else { Err(error) })
}

async fn pool<S: Source>(source: &S, key: Key) -> Result<Option<PoolRow>, S::Error> {
    Ok(source.fetch::<Page<_>>(Query::Pool { key }).await?.rows.pop())
}

impl KeyView {
    /// Reads what the described key has, with at most so many runs.
    pub async fn read<S: Source>(source: &S, of: &Description, runs: u32) -> Result<KeyView, S::Error> {
        let (key, mut view) = (|| of.key.clone(), KeyView::default());
        if let Some((name, place)) =
            place_of(&of.key).and_then(|(pool, place)| Some((Key::new(pool).ok()?, place)))
        {
            view.place_of = if_allowed(pool(source, name).await)?.map(|pool| (pool, place));
        }
        let Some(class) = of.class else {
            return Ok(KeyView { job: job(source, &of.key).await?, ..view });
        };
        let note = source.fetch::<Answer<_>>(Query::GetNote { key: key() }).await;
        view.note = if_allowed(note.map(|it| it.value))?;
        let mut left = if class == Class::Fenced { runs } else { 0 };
        while left > 0 {
            let (before, rows) = (view.runs.last().map(|run| run.epoch), left.min(PAGE_ROWS_MAX));
            let page: Page<SlotRun> = source.fetch(Query::ListRuns { key: key(), before, rows }).await?;
            left = if page.more { left.saturating_sub(page.rows.len() as u32) } else { 0 };
            view.runs.extend(page.rows);
        }
        if !view.runs.is_empty() {
            view.job = job(source, &of.key).await?;
        } else if class != Class::Election {
            view.pool = pool(source, key()).await?;
        }
        if view.pool.is_some() && !of.holders.is_empty() {
            view.places = held_places(source, &of.key).await?;
        }
        if view.pool.as_ref().is_some_and(|pool| pool.members > 0) {
            view.members = source.fetch::<Page<_>>(Query::PoolMembers { key: key() }).await?.rows;
        }
        Ok(view)
    }

    /// Adds who has and had the key.
    pub async fn with_people<S: Source>(
        self,
        source: &S,
        of: &Description,
        patience: Duration,
    ) -> Result<KeyView, S::Error> {
        let names: Answer<Vec<_>> = source.fetch(Query::KeyActors { key: of.key.clone() }).await?;
        let holders = recent_holders(source, of, patience).await;
        Ok(KeyView { names: names.value.into_iter().collect(), holders, ..self })
    }

    /// What the key is used for.
    pub fn role(&self) -> Role {
        match self.pool {
            Some(_) => Role::Pool,
            None if self.job.is_some() => Role::Job,
            None => Role::Lock,
        }
    }
}

/// The grants among a key's transitions. They may come from a disk, so a description does without them if the node is
/// busy or slow.
pub async fn recent_holders(source: &impl Source, of: &Description, patience: Duration) -> Vec<Tenure> {
    if of.transitions.is_empty() {
        return Vec::new();
    }
    let page = source.fetch::<Answer<HistoryPage>>(Query::RecentHolders { key: of.key.clone() });
    let page = tokio::time::timeout(patience, page).await.ok().and_then(Result::ok);
    page.map(|page| page.value.tenures).unwrap_or_default()
}

/// Places are keys, which are listed together after `POOL#`.
async fn held_places<S: Source>(source: &S, pool: &Key) -> Result<BTreeMap<u16, LockRow>, S::Error> {
    let (prefix, home) = (format!("{pool}{PLACE_MARK}"), shard_of(pool, source.shards().await?));
    let (mut after, mut places) = (Key::new(&prefix).ok(), BTreeMap::new());
    while after.is_some() {
        let page: Page<LockRow> =
            source.fetch_in(Some(home), Query::ListLocks { after, rows: PAGE_ROWS_MAX }).await?;
        after =
            page.rows.last().map(|row| row.key.clone()).filter(|key| page.more && key.starts_with(&prefix));
        let held = page.rows.into_iter().filter(|row| row.holder.is_some());
        places.extend(
            held.filter_map(|row| Some((place_of(&row.key).filter(|it| it.0 == pool.as_str())?.1, row))),
        );
    }
    Ok(places)
}

/// The jobs and pools among rows that follow the key `after`.
pub async fn roles<S: Source>(
    source: &S,
    after: Option<Key>,
    rows: &[LockRow],
) -> Result<BTreeMap<Key, Role>, S::Error> {
    let last = rows.iter().filter(|row| row.class != Class::Election).map(|row| &row.key).max();
    let jobs = |after, rows| Query::ListJobs { prefix: None, after, rows };
    let pools = |after, rows| Query::ListPools { prefix: None, after, rows };
    let jobs = keys_between(source, (after.clone(), last), jobs, |run: SlotRun| run.key);
    let pools = keys_between(source, (after, last), pools, |pool: PoolRow| pool.key);
    let (mut jobs, pools) = try_join(jobs, pools).await?;
    // A search also finds the jobs that have never run.
    jobs.extend(rows.iter().filter(|row| row.epoch.0 == 0 && row.holding == 0).map(|row| row.key.clone()));
    let jobs = jobs.into_iter().map(|key| (key, Role::Job));
    Ok(jobs.chain(pools.into_iter().map(|key| (key, Role::Pool))).collect())
}

/// The keys of a list, from after the first key to at least the second.
async fn keys_between<S: Source, T>(
    source: &S,
    (mut after, last): (Option<Key>, Option<&Key>),
    query: fn(Option<Key>, u32) -> Query,
    key: fn(T) -> Key,
) -> Result<Vec<Key>, S::Error>
where
    Page<T>: FromReply,
{
    // Most pages of a long listing have no such key, and a full page of later keys would be read for each of them.
    const FIRST_ROWS: u32 = 16;
    let mut keys = Vec::new();
    while after.as_ref() < last {
        let rows = if keys.is_empty() { FIRST_ROWS } else { PAGE_ROWS_MAX };
        let page: Page<T> = source.fetch(query(after, rows)).await?;
        keys.extend(page.rows.into_iter().map(key));
        after = if page.more { keys.last() } else { last }.cloned();
    }
    Ok(keys)
}
