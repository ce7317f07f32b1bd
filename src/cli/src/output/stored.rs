//! What a key stores beyond its holders, a note, the slots of a job, the places of a pool: how they are shown.

use std::collections::BTreeMap;

use palisade_client::{
    Class, Epoch, HolderInfo, Note, NoteRow, OutOfService, PoolRow, RunState, SessionId, SlotRun, Tenure,
};

use crate::output::jobs::{Job, JobStateJson};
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
    pub(crate) job: Option<Job>,
    /// Of a place that is drained.
    pub(crate) drained: Option<OutOfService>,
    /// Of a pool: which grant holds which place.
    pub(crate) places: BTreeMap<(SessionId, Epoch), u16>,
}

impl Stored {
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
