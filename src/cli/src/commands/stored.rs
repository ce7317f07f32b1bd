//! Reads what a key stores beyond its holders: a note, the slots of a job, the places of a pool.

use std::collections::BTreeMap;

use palisade_client::{
    CallError, Class, Client, Description, Epoch, LockRow, OutOfService, Page, SessionId, shard_of,
};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::pool::{PLACE_MARK, place_of};

use super::jobs;
use super::reads::ask;
use crate::args::How;
use crate::exit::Failure;
use crate::output::stored::{Role, Stored};

impl Stored {
    /// Reads the note and at most so many slots.
    pub(crate) async fn read(
        client: &Client,
        how: How,
        of: &Description,
        slots: u32,
    ) -> Result<Stored, Failure> {
        let mut stored = Stored { drained: drain_of(client, how, &of.key).await?, ..Stored::default() };
        let Some(class) = of.class else {
            // A job can be expected before its first run.
            stored.job = jobs::find(client, how, &of.key).await?;
            return Ok(stored);
        };
        stored.note = ask!(how, client, note(&of.key))?.value;
        let mut left = if class == Class::Fenced { slots } else { 0 };
        while left > 0 {
            let before = stored.runs.last().map(|run| run.epoch);
            let page = ask!(how, client, runs(&of.key, before, left.min(PAGE_ROWS_MAX)))?;
            left = if page.more { left.saturating_sub(page.rows.len() as u32) } else { 0 };
            stored.runs.extend(page.rows);
        }
        if stored.is_job() {
            stored.job = jobs::find(client, how, &of.key).await?;
        }
        if class != Class::Election && !stored.is_job() {
            stored.pool = ask!(how, client, pool(&of.key))?.value;
        }
        if stored.pool.is_some() && !of.holders.is_empty() {
            stored.places = held_places(client, how, &of.key).await?;
        }
        Ok(stored)
    }
}

/// Who drained this key, if it is a drained place of a pool that the caller may read.
async fn drain_of(client: &Client, how: How, key: &str) -> Result<Option<OutOfService>, Failure> {
    let Some((pool, place)) = place_of(key).filter(|(pool, _)| palisade_types::name::check(pool).is_ok())
    else {
        return Ok(None);
    };
    let pool = match ask!(how, client, pool(pool)) {
        Err(error) if error.is_not_allowed() => None,
        answer => answer?.value,
    };
    Ok(pool.into_iter().flat_map(|pool| pool.drained).find(|(it, _)| *it == place).map(|(_, out)| out))
}

/// The grants that hold places of a pool. Places are keys, which stand together behind `POOL#`.
async fn held_places(
    client: &Client,
    how: How,
    pool: &str,
) -> Result<BTreeMap<(SessionId, Epoch), u16>, Failure> {
    let (prefix, mut places) = (format!("{pool}{PLACE_MARK}"), BTreeMap::new());
    let client = client.shard(shard_of(pool, client.shards().await?));
    let mut after = Some(prefix.clone());
    while let Some(key) = after {
        let page = ask!(how, client, locks(Some(&key), PAGE_ROWS_MAX))?;
        places.extend(page.rows.iter().filter_map(|row| {
            let (holder, (_, place)) =
                (row.holder.as_ref()?, place_of(&row.key).filter(|(of, _)| *of == pool)?);
            Some(((holder.session, holder.epoch), place))
        }));
        after = page
            .rows
            .last()
            .map(|row| row.key.to_string())
            .filter(|key| page.more && key.starts_with(&prefix));
    }
    Ok(places)
}

/// The jobs and pools among rows that follow the key `after`.
pub(crate) async fn roles_among(
    client: &Client,
    how: How,
    after: Option<String>,
    rows: &[LockRow],
) -> Result<BTreeMap<String, Role>, Failure> {
    let last = rows.iter().rfind(|row| row.class != Class::Election).map(|row| row.key.as_str());
    let jobs = async |after: Option<&str>| ask!(how, client, jobs("", after, PAGE_ROWS_MAX));
    let pools = async |after: Option<&str>| ask!(how, client, pools("", after, PAGE_ROWS_MAX));
    let jobs = keys_up_to(after.clone(), last, jobs, |run| &run.key).await?;
    let pools = keys_up_to(after, last, pools, |pool| &pool.key).await?;
    let jobs = jobs.into_iter().map(|key| (key, Role::Job));
    Ok(jobs.chain(pools.into_iter().map(|key| (key, Role::Pool))).collect())
}

/// The keys of a listing, from behind `after` up to `last` at least.
async fn keys_up_to<T>(
    mut after: Option<String>,
    last: Option<&str>,
    list: impl AsyncFn(Option<&str>) -> Result<Page<T>, CallError>,
    key: fn(&T) -> &str,
) -> Result<Vec<String>, Failure> {
    let mut keys = Vec::new();
    while after.as_deref() < last {
        let page = list(after.as_deref()).await?;
        keys.extend(page.rows.iter().map(|row| key(row).to_owned()));
        if !page.more {
            break;
        }
        after = keys.last().cloned();
    }
    Ok(keys)
}
