//! What a key stores beyond its holders, a note, the slots of a job, the places of a pool: how they are read and shown.

use std::collections::BTreeMap;

use palisade_client::{
    CallError, Class, Client, Description, Epoch, HolderInfo, LockRow, Note, NoteRow, OutOfService, Page,
    PoolRow, RunState, SessionId, SlotRun, Tenure, shard_of,
};
use palisade_types::limits::PAGE_ROWS_MAX;
use palisade_types::pool::{PLACE_MARK, place_of};

use crate::args::How;
use crate::commands::reads::ask;
use crate::exit::Failure;
use crate::output::jobs::{self, Job, JobStateJson};
use crate::output::row::rows;
use crate::output::time::TimeOfDay;
use crate::output::{BytesJson, bytes_text, span, word};

/// What a key is beside its class, which is all that the cluster lists.
#[derive(Clone, Copy, Default)]
pub(crate) enum Role {
    #[default]
    Lock,
    Job,
    Pool,
}

/// The note, the slots and the places of one key.
#[derive(Default)]
pub(crate) struct Stored {
    pub(crate) note: Option<Note>,
    /// Newest first. A job has at least one.
    pub(crate) runs: Vec<SlotRun>,
    pub(crate) pool: Option<PoolRow>,
    /// The grants among its transitions. `describe` fills them in.
    pub(crate) holders: Vec<Tenure>,
    job: Option<Job>,
    /// Of a place that is drained.
    drained: Option<OutOfService>,
    /// Of a pool: which grant holds which place.
    places: BTreeMap<(SessionId, Epoch), u16>,
}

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

    pub(crate) fn role(&self) -> Role {
        match self.pool {
            Some(_) => Role::Pool,
            None if self.is_job() => Role::Job,
            None => Role::Lock,
        }
    }

    /// Which place a holder of a pool has, unless it has left since.
    pub(crate) fn place_of(&self, holder: &HolderInfo) -> Option<u16> {
        self.places.get(&(holder.session, holder.epoch)).copied()
    }

    /// Whether the job is paused, or the pool has drained places.
    pub(crate) fn is_out_of_service(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.pause().is_some())
            || self.pool.as_ref().is_some_and(|pool| !pool.drained.is_empty())
    }

    pub(crate) fn is_job(&self) -> bool {
        !self.runs.is_empty()
    }

    /// What is drained or paused: that word, and then which place, by whom and why.
    pub(crate) fn out_of_service(&self) -> impl Iterator<Item = (&'static str, String)> {
        let of_pool = self.pool.iter().flat_map(|pool| &pool.drained);
        let drained = of_pool.map(|(place, out)| format!("place {place} {}", out_text(out)));
        let drained = drained.chain(self.drained.iter().map(out_text)).map(|how| ("drained", how));
        drained.chain(self.job.iter().filter_map(Job::pause).map(|out| ("paused", out_text(out))))
    }

    /// What there is to add to a description, for people.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let note = self
            .note
            .iter()
            .map(|note| format!("note      epoch {}: {}", note.epoch, bytes_text(&note.value)));
        let heading = self.is_job().then(|| "last slots, newest first".to_owned());
        let run = |run: &SlotRun| {
            format!("  {} {} {}", run.slot, run_text(run), TimeOfDay::ago(run.ago_ms).local())
        };
        let out = self.out_of_service().map(|(what, how)| format!("{what:<9} {how}"));
        out.chain(self.job.iter().flat_map(Job::lines))
            .chain(note)
            .chain(heading)
            .chain(self.runs.iter().map(run))
    }
}

rows! {
    /// What there is to add to a description.
    pub(crate) struct StoredJson(stored: &Stored) {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        drained: Vec<palisade_proxy::Drained> = stored.pool.iter().flat_map(|pool| pool_json(pool).drained).collect(),
        #[serde(rename = "drained", skip_serializing_if = "Option::is_none")]
        drained_place: Option<palisade_proxy::OutOfService> = stored.drained.clone().map(Into::into),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        slots: Vec<RunJson> = stored.runs.iter().map(RunJson::new).collect(),
        ?note: Option<NoteJson> = stored.note.is_some().then(|| NoteJson::new(stored.note.as_ref())),
        ?size: Option<u16> = stored.pool.as_ref().map(|pool| pool.size),
        ..job: Option<JobStateJson> = stored.job.as_ref().map(JobStateJson::new),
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

pub(crate) fn class_name(class: Class, role: Role) -> String {
    match role {
        Role::Lock => class.to_string(),
        Role::Job => "once".to_owned(),
        Role::Pool => "pool".to_owned(),
    }
}

rows! {
    pub(crate) struct NoteJson(note: Option<&Note>) {
        epoch: Option<u64> = note.map(|note| note.epoch.0),
        ..value: BytesJson = BytesJson::new(note.map(|note| &*note.value)),
    }

    pub(crate) struct KeyNoteJson(key: &str, note: Option<&Note>) {
        key: String = key.to_owned(),
        ..note: NoteJson = NoteJson::new(note),
    }
}

pub(crate) fn note_text(row: &NoteRow) -> String {
    format!("{:<32} epoch {:<16} {}", row.key.as_str(), row.note.epoch.0, bytes_text(&row.note.value))
}

/// Only the reason is free text, and it ends the line.
pub(crate) fn out_text(out: &OutOfService) -> String {
    format!("for {}, by {}: {}", span(out.ago_ms), word(&out.by), out.reason)
}

pub(crate) fn drained_places(pool: &PoolRow) -> String {
    pool.drained.iter().map(|(place, _)| format!("#{place}")).collect::<Vec<_>>().join(", ")
}

rows! {
    pub(crate) struct RunJson(run: &SlotRun) {
        tries: u16 = run.tries,
        epoch: u64 = run.epoch.0,
        owner: Option<String> = run.owner.as_deref().map(String::from),
        ago_ms: u64 = run.ago_ms,
        time: String = TimeOfDay::ago(run.ago_ms).utc(),
        ..slot: SlotJson = SlotJson::new(&run.slot, run.state),
    }

    pub(crate) struct SlotJson(slot: &str, state: RunState) {
        slot: String = slot.to_owned(),
        state: &'static str = state.word(),
        status: Option<u8> = state.status(),
    }
}

/// How, when and where a run went.
pub(crate) fn run_text(run: &SlotRun) -> String {
    let owner = run.owner.as_deref().map(|owner| format!("{}, ", word(owner))).unwrap_or_default();
    let when = match run.state {
        RunState::Running => format!("for {}", span(run.ago_ms)),
        _ => format!("{} ago", span(run.ago_ms)),
    };
    format!("{} ({when}, {owner}try {}, epoch {})", run.state, run.tries, run.epoch)
}

pub(crate) fn pool_text(pool: &PoolRow) -> String {
    let places = format!("{} of {} held", pool.held, pool.size);
    let drained = if pool.drained.is_empty() { "" } else { "  drained " };
    format!(
        "{:<32} {places:<21} waiting {}{drained}{}",
        pool.key.as_str(),
        pool.waiting,
        drained_places(pool)
    )
}

pub(crate) fn pool_json(pool: &PoolRow) -> palisade_proxy::Pool {
    pool.clone().into()
}
